//! A child process that speaks lines of JSON.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use raftwire_launcher::log::{self, quoted};
use raftwire_launcher::process::Process;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe::Receiver;

use super::error::RunError;

pub(crate) struct Helper {
    process: Process,
    output: BufReader<Receiver>,
    log: PathBuf,
}

impl Helper {
    pub(crate) fn start(command: &mut Command, log: &Path) -> Result<Self, RunError> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log::append_to(log)?);
        let mut process = Process::start(command)
            .map_err(|error| RunError::Setup(format!("cannot run {command:?}: {error}")))?;
        let output = process
            .child
            .stdout
            .take()
            .ok_or_else(|| io::Error::from(io::ErrorKind::BrokenPipe))?;
        let output = BufReader::new(Receiver::from_owned_fd(output.into())?);
        Ok(Self { process, output, log: log.to_owned() })
    }

    pub(crate) async fn ask(&mut self, order: &Value) -> Result<Value, RunError> {
        self.send(order);
        self.receive().await
    }

    /// Sends a line. The pipe has room for it, because each line is answered before the next.
    pub(crate) fn send(&mut self, order: &Value) {
        if let Some(input) = &mut self.process.child.stdin {
            // If the process has ended, `receive` tells why.
            let _ = input.write_all(format!("{order}\n").as_bytes());
        }
    }

    /// Reads a line. If the process has ended, the error has the end of its log.
    pub(crate) async fn receive(&mut self) -> Result<Value, RunError> {
        let mut line = String::new();
        if self.output.read_line(&mut line).await? == 0 {
            let (path, tail) = (quoted(&self.log), log::tail(&self.log));
            return Err(RunError::Setup(format!("a process has ended. {path} says:{tail}")));
        }
        Ok(serde_json::from_str(&line).map_err(io::Error::from)?)
    }

    /// Waits until the process has ended.
    pub(crate) async fn finish(mut self) {
        while self.process.status().is_none() {
            tokio::time::sleep(super::POLL).await;
        }
    }
}
