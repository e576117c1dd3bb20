//! The program `raftwire-etcd` with a test's own command line, and its log.

use super::until;
use raftwire_testkit::process::Killed;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::process::{Command, ExitStatus};
use tempfile::NamedTempFile;

const SERVING: &str = "serving client traffic";

/// The process of a member. Dropping it kills the process, and prints the log of a failed test.
pub(crate) struct Launched {
    child: Killed,
    log: NamedTempFile,
}

impl Launched {
    pub(crate) fn new(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        let child = command.stderr(File::create(log.path()).unwrap()).spawn().unwrap();
        Self { child: Killed(child), log }
    }

    /// Starts a member, and waits until it serves clients or has ended.
    pub(crate) fn settled(command: &mut Command) -> Self {
        let mut member = Self::new(command);
        until("the member serves or ends", || {
            (member.status().is_some() || member.logged_address(SERVING).is_some()).then_some(())
        });
        member
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.0.id()
    }

    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.child.0.try_wait().unwrap()
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap()
    }

    fn logged_address(&self, message: &str) -> Option<String> {
        let log = self.log();
        let mut lines = log.lines().flat_map(serde_json::from_str::<Value>);
        Some(lines.find(|line| line["msg"] == message)?["address"].as_str()?.to_owned())
    }

    /// Waits for the line with this message, and returns its address.
    #[track_caller]
    pub(crate) fn address_of(&self, message: &str) -> String {
        until(message, || self.logged_address(message))
    }

    /// Waits until the member serves clients, which needs a quorum. Returns where it does.
    #[track_caller]
    pub(crate) fn address(&self) -> String {
        self.address_of(SERVING)
    }

    /// Waits until the member logs `text`.
    #[track_caller]
    pub(crate) fn logs(mut self, text: &str) -> Self {
        until(text, || {
            let (has_ended, has_logged) = (self.status().is_some(), self.log().contains(text));
            assert!(has_logged || !has_ended, "the member has ended without {text:?}");
            has_logged.then_some(())
        });
        self
    }

    #[track_caller]
    pub(crate) fn ready(self) -> Self {
        self.logs(SERVING)
    }

    /// Asserts that the member ends with the status 1, and logs `reason`. Returns the log.
    #[track_caller]
    pub(crate) fn fails(mut self, reason: &str) -> String {
        let (status, log) = (until("the member ends", || self.status()), self.log());
        assert!(status.code() == Some(1) && log.contains(reason), "{status}, {reason}");
        log
    }

    /// Asserts that the member runs, and that SIGTERM ends it without an error.
    #[track_caller]
    pub(crate) fn stop(mut self) {
        assert_eq!(self.status(), None);
        kill_process(Pid::from_child(&self.child.0), Signal::TERM).unwrap();
        assert!(self.child.0.wait().unwrap().success());
    }
}

impl Drop for Launched {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}
