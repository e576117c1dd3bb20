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

use raftwire_memberkit::{FREE_PORTS, Process, our_program};
use std::path::Path;
use std::process::Command;

/// An entry with an operation that no release of etcd has.
const UNKNOWN: &[u8] = b"\x62\x00";

/// Returns the command for a single member with the data directory `dir`.
fn member(dir: &Path) -> Command {
    let mut command = our_program();
    command.env_clear().arg("--data-dir").arg(dir).args(FREE_PORTS);
    command.args(["--heartbeat-interval=10", "--election-timeout=100"]);
    command
}

/// Asserts that a member ends with an error that has `reason`, and never serves. Returns its log.
#[track_caller]
fn refused(command: &mut Command, reason: &str) -> String {
    let started = Process::settled(command);
    let (status, log) = (started.status(), started.log());
    assert!(status.is_some_and(|status| matches!(status.code(), Some(1 | 2))), "{reason}: {log}");
    assert!(log.contains(reason) && !log.contains("serving client traffic"), "{reason}: {log}");
    log
}
