//! A member: its directory, its ports, and the process of either program.

use crate::support::process::wait;
use crate::support::until;
use raftwire_testkit::client::Client;
use raftwire_testkit::port::ReservedPort;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The limit for a request. It is small, so that the databases stay small.
pub(super) const REQUEST_BYTES_MAX: usize = 8 << 10;
/// A member takes a snapshot after so many entries.
pub(super) const SNAPSHOT_ENTRIES: usize = 20;
/// How many log lines of each member a failed test prints.
const LOG_LINES_SHOWN: usize = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Etcd,
    Raftwire,
}

impl Program {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Etcd => Self::Raftwire,
            Self::Raftwire => Self::Etcd,
        }
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Etcd { "etcd" } else { "raftwire" })
    }
}

pub(super) struct Member {
    pub(super) name: String,
    pub(super) program: Program,
    pub(super) peer_port: ReservedPort,
    pub(super) client_port: ReservedPort,
    /// The client of each user who has logged in. The empty name has no token.
    pub(super) clients: BTreeMap<&'static str, Client>,
    process: Option<Child>,
    dir: TempDir,
}

impl Member {
    pub(super) fn new(number: u64, program: Program) -> Self {
        Self {
            name: format!("m{number}"),
            program,
            peer_port: ReservedPort::new(),
            client_port: ReservedPort::new(),
            clients: BTreeMap::new(),
            process: None,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn peer_url(&self) -> String {
        format!("http://{}", self.peer_port.address())
    }

    pub(super) fn snap_dir(&self) -> PathBuf {
        self.dir.path().join("data/member/snap")
    }

    pub(super) const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the program with the flags that name the cluster. Both programs get the same flags.
    pub(super) fn start(&mut self, release: &str, cluster_flags: &[String]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftwire-etcd"));
        if self.program == Program::Etcd {
            let folder = std::env::var_os("RAFTWIRE_PEERS");
            let folder =
                folder.expect("set RAFTWIRE_PEERS to the output of perf/peers/go/build.sh");
            command = Command::new(Path::new(&folder).join(format!("member-{release}")));
            command.arg("etcd");
        }
        let (peer, client) = (self.peer_url(), self.client_port.address());
        let flags = format!(
            "--name={} --data-dir=data --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} \
            --listen-client-urls=http://{client} --advertise-client-urls=http://{client} --logger=zap \
            --heartbeat-interval=30 --election-timeout=600 --pre-vote=true --strict-reconfig-check=false \
            --bcrypt-cost=4 --max-request-bytes={REQUEST_BYTES_MAX} --snapshot-count={SNAPSHOT_ENTRIES}",
            self.name
        );
        command.args(flags.split(' ')).args(cluster_flags).arg(match release {
            "3.4" | "3.5" => "--experimental-enable-lease-checkpoint",
            _ => "--feature-gates=LeaseCheckpoint=true",
        });
        let log = File::create(self.dir.path().join("log")).unwrap();
        command.current_dir(&self.dir).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.process = Some(command.spawn().unwrap());
        self.clients.insert("", wait(async { Client::new(&client.to_string()) }));
    }

    /// Ends the process with SIGTERM or SIGKILL.
    pub(super) fn end(&mut self, signal: Signal) {
        self.assert_alive();
        self.clients.clear();
        let process = self.process.as_mut().unwrap();
        kill_process(Pid::from_child(process), signal).unwrap();
        until("a member ends", || process.try_wait().unwrap());
        self.process = None;
    }

    pub(super) fn assert_alive(&mut self) {
        let status = self.process.as_mut().and_then(|process| process.try_wait().unwrap());
        assert_eq!(status, None, "{} ({}) has ended", self.name, self.program);
    }

    /// Returns the log since the last start.
    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).unwrap_or_default()).into()
    }

    pub(super) fn log_end(&self) -> String {
        let log = self.log();
        let lines = log.lines().skip(log.lines().count().saturating_sub(LOG_LINES_SHOWN));
        let lines: Vec<_> = lines.map(|line| format!("{}: {line:.600}\n", self.name)).collect();
        lines.concat()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
