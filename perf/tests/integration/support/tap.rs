//! Runs `raftwire tap`.

use super::{command, json_lines, kill, spawn};
use raftwire_testkit::process::Killed;
use serde_json::Value;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Command;
use tempfile::TempDir;

/// A running `raftwire tap`.
pub(crate) struct Tap {
    child: Killed,
    pub(crate) address: SocketAddr,
    out: TempDir,
}

impl Tap {
    pub(crate) fn start(to: &str) -> Self {
        Self::start_with(command(), to, &[])
    }

    /// Starts the tap. `raftwire` is the prepared command, to which this function adds the arguments.
    pub(crate) fn start_with(mut raftwire: Command, to: &str, options: &[&str]) -> Self {
        let out = tempfile::tempdir().unwrap();
        raftwire.args(["tap", "--listen", "127.0.0.1:0", "--to", to, "--out"]).arg(out.path());
        let mut child = Killed(spawn(raftwire.args(options)));
        let mut line = String::new();
        BufReader::new(child.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim_end().strip_prefix("listening on ").unwrap().parse().unwrap();
        Self { child, address, out }
    }

    /// Stops the tap, and expects this exit code. Returns the index, the directory of the recording, and the standard error.
    pub(crate) fn stop(self, code: i32) -> (Vec<Value>, TempDir, String) {
        let Self { mut child, out, .. } = self;
        kill("-TERM", child.0.id());
        let complaints = io::read_to_string(child.0.stderr.take().unwrap()).unwrap();
        assert_eq!(child.0.wait().unwrap().code(), Some(code), "{complaints}");
        let index = std::fs::read_to_string(out.path().join("index.jsonl")).unwrap();
        for file in std::fs::read_dir(out.path()).unwrap().map(Result::unwrap) {
            let mode = std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap());
            assert_eq!(mode & 0o077, 0, "others may read {file:?}");
        }
        (json_lines(&index), out, complaints)
    }
}
