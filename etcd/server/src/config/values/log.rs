//! The settings for the member's log lines.

use clap::{Args, ValueEnum};
use serde_json::{Map, Value};
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct LogConfig {
    /// Where log lines go: stderr, stdout, systemd/journal or a file. `default` is stderr
    #[arg(long = "log-outputs", alias = "log-output", value_name = "OUTPUT,...")]
    #[arg(value_delimiter = ',', default_value = "default", value_parser = output)]
    pub(crate) log_outputs: Vec<LogOutput>,
    /// Form of a log line
    #[arg(long, value_enum, value_name = "FORMAT", default_value = "json")]
    pub(crate) log_format: LogFormat,
    /// Start a new log file when the current one is full
    #[arg(long)]
    enable_log_rotation: bool,
    /// Megabytes of a log file, days and number of old files (0 keeps all), whether their names have the
    /// local time, and whether they are compressed
    #[arg(long, value_name = "JSON")]
    #[arg(
        default_value = r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#
    )]
    log_rotation_config_json: String,
    /// The same as --log-level=debug, as in etcd 3.4
    #[arg(long)]
    pub(crate) debug: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogOutput {
    Stderr,
    Stdout,
    Journal,
    File(PathBuf),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Json,
    Console,
}

/// When a log file is full, and what happens to full ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) bytes_max: u64,
    /// 0 means no limit.
    pub(crate) days_max: u32,
    /// 0 means no limit.
    pub(crate) backups_max: u32,
    pub(crate) has_local_time: bool,
    pub(crate) compresses: bool,
}

impl LogConfig {
    /// Returns the rotation, if it is turned on. As in etcd, only then must the JSON be valid.
    pub(crate) fn rotation(&self) -> Result<Option<Rotation>, String> {
        if !self.enable_log_rotation {
            return Ok(None);
        }
        let fields: Map<String, Value> = serde_json::from_str(&self.log_rotation_config_json)
            .map_err(|error| format!("is no JSON object: {error}. Check its quotes"))?;
        let (mut rotation, mut megabytes) = (Rotation::default(), 0);
        for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let number = || text.parse::<u32>().map_err(|_| format!("needs a number for {key:?}"));
            let switch = || text.parse().map_err(|_| format!("needs true or false for {key:?}"));
            match &*key.to_lowercase() {
                "maxsize" => megabytes = number()?,
                "maxage" => rotation.days_max = number()?,
                "maxbackups" => rotation.backups_max = number()?,
                "localtime" => rotation.has_local_time = switch()?,
                "compress" => rotation.compresses = switch()?,
                // etcd replaces it with the file in --log-outputs.
                "filename" => {}
                _ => {
                    let keys = "maxsize, maxage, maxbackups, localtime and compress";
                    return Err(format!("has the key {key:?}. Its keys are {keys}"));
                }
            }
        }
        rotation.bytes_max = u64::from(if megabytes == 0 { 100 } else { megabytes }) << 20;
        Ok(Some(rotation))
    }

    /// Returns a line for each setting without effect.
    pub(crate) fn warnings(&self) -> Option<String> {
        let has_file = self.log_outputs.iter().any(|it| matches!(it, LogOutput::File(_)));
        (self.enable_log_rotation && !has_file)
            .then(|| "ignored --enable-log-rotation: --log-outputs names no file".to_owned())
    }
}

fn output(text: &str) -> Result<LogOutput, &'static str> {
    Ok(match text {
        "default" | "stderr" => LogOutput::Stderr,
        "stdout" => LogOutput::Stdout,
        "systemd/journal" => LogOutput::Journal,
        _ => match text.split_once("://") {
            Some(("file", path)) => LogOutput::File(path.into()),
            Some(_) => return Err("write stderr, stdout, systemd/journal or the path of a file"),
            None => LogOutput::File(text.into()),
        },
    })
}
