//! A program that a member can run, and the check of its version.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{fmt, io};

use raftwire_launcher::log::{printable, quoted};
use raftwire_launcher::process::{self, Process};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::time::timeout;

use super::COMMAND;

const ETCD_RELEASES: [&str; 4] = ["3.4.", "3.5.", "3.6.", "3.7."];

/// The answer of the command `raftwire` to `--version` begins with this.
const COMMAND_VERSION: &str = "raftwire-perf ";

/// The limits for the answer to `--version`.
const VERSION_TIME_MAX: Duration = Duration::from_secs(10);
const VERSION_BYTES_MAX: u64 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Etcd,
    Raftwire,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(if *self == Self::Etcd { "etcd" } else { "raftwire" })
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) kind: Kind,
    /// The name and the version.
    pub(crate) label: String,
    /// An absolute path.
    pub(crate) path: PathBuf,
    pub(crate) subcommand: Option<&'static str>,
}

impl Program {
    /// Checks that the program at `path` is of this kind.
    pub(crate) async fn at(path: &Path, kind: Kind) -> Result<Self, String> {
        let name = quoted(path);
        let cannot_run = |error: io::Error| format!("cannot run {name}: {error}");
        let path = std::path::absolute(path).map_err(cannot_run)?;
        let answer = timeout(VERSION_TIME_MAX, ask_for_version(&path)).await;
        let answer = answer.map_err(|_| format!("{name} does not answer to --version"))?;
        let answer = answer.map_err(cannot_run)?;
        let version = version_in(&answer, kind).map_err(|why| format!("{name} {why}"))?;
        let subcommand = answer.starts_with(COMMAND_VERSION).then_some(COMMAND);
        Ok(Self { kind, label: format!("{kind} {version}"), path, subcommand })
    }
}

async fn ask_for_version(path: &Path) -> io::Result<String> {
    let mut command = process::command(path);
    command.arg("--version").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut process = Process::start(&mut command)?;
    let stdout = process.child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let mut stdout = Receiver::from_owned_fd(OwnedFd::from(stdout))?.take(VERSION_BYTES_MAX);
    let mut answer = Vec::new();
    stdout.read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy_owned(answer))
}

/// Returns the version in the answer to `--version`, or why the program does not fit.
fn version_in(answer: &str, kind: Kind) -> Result<String, String> {
    let first = answer.lines().next().unwrap_or_default();
    let ours = answer
        .lines()
        .find_map(|line| line.strip_prefix("raftwire-etcd "))
        .or_else(|| first.strip_prefix(COMMAND_VERSION))
        .map(printable);
    let theirs = answer.lines().find_map(|line| line.strip_prefix("etcd Version: ")).map(printable);
    match (kind, ours, theirs) {
        (Kind::Raftwire, Some(version), _) => Ok(version),
        (Kind::Etcd, Some(_), _) => Err("is raftwire, not the real etcd".to_owned()),
        (Kind::Etcd, None, Some(version)) => {
            if ETCD_RELEASES.iter().any(|release| version.starts_with(release)) {
                return Ok(version);
            }
            Err(format!("is etcd {version}, which this command does not support"))
        }
        _ => Err(format!("is not {kind}: its answer to --version is \"{}\"", printable(first))),
    }
}
