//! The member refuses what it cannot honour, and says what to do.

#![cfg(target_os = "linux")]

mod advice;
mod data;
mod entries;
mod founders;
mod log;
mod protection;
mod settings;
mod transactions;

use crate::support::until;
use raftwire_testkit::process;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command};
use tempfile::NamedTempFile;

/// An entry with an operation that no release of etcd has.
const UNKNOWN: &[u8] = b"\x62\x00";

/// Returns the command for a single member with the data directory `dir`.
fn member(dir: &Path) -> Command {
    let mut command = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"));
    command.env_clear().arg("--data-dir").arg(dir);
    command
        .args(["--listen-peer-urls=http://127.0.0.1:0", "--listen-client-urls=http://127.0.0.1:0"]);
    command.args(["--heartbeat-interval=10", "--election-timeout=100"]);
    command
}

/// A member that serves clients or has ended. Dropping it kills the process.
struct Started {
    child: Child,
    log: NamedTempFile,
}

impl Started {
    fn new(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        let child = command.stderr(File::create(log.path()).unwrap()).spawn().unwrap();
        let mut started = Self { child, log };
        until("the member serves or ends", || {
            let has_ended = started.child.try_wait().unwrap().is_some();
            (has_ended || started.logged_address("serving client traffic").is_some()).then_some(())
        });
        started
    }

    fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    fn logged_address(&self, message: &str) -> Option<String> {
        let log = self.log();
        let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Some(lines.find(|line| line["msg"] == message)?["address"].as_str()?.to_owned())
    }

    #[track_caller]
    fn address(&self) -> String {
        self.logged_address("serving client traffic").unwrap_or_else(|| panic!("{}", self.log()))
    }

    #[track_caller]
    fn stop(mut self) {
        self.address();
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        assert!(self.child.wait().unwrap().success(), "{}", self.log());
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        self.child.wait().unwrap();
    }
}

/// Asserts that a member ends with an error that has `reason`, and never serves. Returns its log.
#[track_caller]
fn refused(command: &mut Command, reason: &str) -> String {
    let mut started = Started::new(command);
    let (status, log) = (started.child.try_wait().unwrap(), started.log());
    assert!(status.is_some_and(|status| matches!(status.code(), Some(1 | 2))), "{reason}: {log}");
    assert!(log.contains(reason) && !log.contains("serving client traffic"), "{reason}: {log}");
    log
}
