//! Finds the two programs that a member can run, and checks their versions.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{env, fmt, io};

use rustix::fs::{Access, access};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::time::timeout;

use super::error::{ReplaceError, printable, quoted};
use super::process::{self, Process};
use crate::member::COMMAND;

const HOW_TO_GET_ETCD: &str = "Name the program etcd, 3.4 to 3.7, with --etcd PATH, or put it on \
    the PATH.\nTo get it, unpack a release from https://github.com/etcd-io/etcd/releases, or run \
    `apt-get download etcd-server && dpkg -x etcd-server_*.deb .` for usr/bin/etcd.";

const ETCD_RELEASES: [&str; 4] = ["3.4.", "3.5.", "3.6.", "3.7."];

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

pub(crate) struct Program {
    pub(crate) kind: Kind,
    /// The name and the version.
    pub(crate) label: String,
    /// An absolute path.
    pub(crate) path: PathBuf,
    pub(crate) subcommand: Option<&'static str>,
}

pub(super) struct Programs {
    pub(super) etcd: Program,
    pub(super) raftwire: Program,
}

impl Programs {
    pub(super) async fn find(
        etcd: Option<&Path>,
        raftwire: Option<&Path>,
    ) -> Result<Self, ReplaceError> {
        let etcd = match etcd.map(Path::to_owned).or_else(etcd_on_path) {
            Some(path) => Program::at(&path, Kind::Etcd).await,
            None => Err("there is no etcd on the PATH".to_owned()),
        };
        let etcd = etcd.map_err(|why| ReplaceError::Setup(format!("{why}\n{HOW_TO_GET_ETCD}")))?;
        let raftwire = match raftwire {
            Some(path) => Program::at(path, Kind::Raftwire).await.map_err(|why| {
                ReplaceError::Setup(format!("{why}\n--raftwire needs the program raftwire-etcd."))
            })?,
            None => Program {
                kind: Kind::Raftwire,
                label: format!("raftwire {}", env!("CARGO_PKG_VERSION")),
                path: env::current_exe().map_err(ReplaceError::system)?,
                subcommand: Some(COMMAND),
            },
        };
        Ok(Self { etcd, raftwire })
    }
}

impl Program {
    async fn at(path: &Path, kind: Kind) -> Result<Self, String> {
        let name = quoted(path);
        let cannot_run = |error: io::Error| format!("cannot run {name}: {error}");
        let path = std::path::absolute(path).map_err(cannot_run)?;
        let answer = timeout(VERSION_TIME_MAX, ask_for_version(&path)).await;
        let answer = answer.map_err(|_| format!("{name} does not answer to --version"))?;
        let answer = answer.map_err(cannot_run)?;
        let version = version_in(&answer, kind).map_err(|why| format!("{name} {why}"))?;
        Ok(Self { kind, label: format!("{kind} {version}"), path, subcommand: None })
    }
}

fn etcd_on_path() -> Option<PathBuf> {
    let folders = env::var_os("PATH")?;
    let mut paths = env::split_paths(&folders).map(|folder| folder.join("etcd"));
    paths.find(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok())
}

async fn ask_for_version(path: &Path) -> io::Result<String> {
    let mut command = process::command(path);
    command.arg("--version").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut process = Process::start(&mut command)?;
    let stdout = process.take_stdout().ok_or(io::ErrorKind::BrokenPipe)?;
    let mut stdout = Receiver::from_owned_fd(OwnedFd::from(stdout))?.take(VERSION_BYTES_MAX);
    let mut answer = Vec::new();
    stdout.read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns the version in the answer to `--version`, or why the program does not fit.
fn version_in(answer: &str, kind: Kind) -> Result<String, String> {
    let first = answer.lines().next().unwrap_or_default();
    let ours = first.strip_prefix("raftwire-etcd ").map(printable);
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
