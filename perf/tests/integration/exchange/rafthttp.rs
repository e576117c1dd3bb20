//! Runs etcd's own rafthttp: the program `transport` of `perf/peers/go`. Its README describes the operations.

use super::digest::Digested;
use super::member::{CLUSTER, ETCDS, OURS};
use raftwire::transport::{PeerUrl, StreamKind};
use raftwire_testkit::process::{self, Killed};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Stdio};

/// One end of a link.
pub(crate) struct Rafthttp {
    child: Killed,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    /// The address of its listener.
    pub(crate) url: PeerUrl,
    /// The version of etcd.
    pub(crate) version: String,
}

impl Rafthttp {
    /// Starts the program for the etcd release `3.5`, `3.6` or `3.7`, with these optional settings.
    pub(crate) fn start(mut settings: Value, release: &str) -> Self {
        let folder = std::env::var_os("RAFTWIRE_PEERS").expect(
            "set RAFTWIRE_PEERS to the output folder of perf/peers/go/build.sh, or use .ci/run interop",
        );
        let program = Path::new(&folder).join(format!("transport-{release}"));
        let mut child = process::command(&program)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
        let mut started = Self {
            stdin: child.stdin.take().unwrap(),
            stdout: BufReader::new(child.stdout.take().unwrap()),
            child: Killed(child),
            url: "http://127.0.0.1:1".parse().unwrap(),
            version: String::new(),
        };
        settings["op"] = "start".into();
        settings["id"] = ETCDS.0.into();
        settings["peer"] = OURS.0.into();
        settings["cluster"] = CLUSTER.to_string().into();
        let answer = started.ask(&settings);
        started.url = answer["url"].as_str().unwrap().parse().unwrap();
        started.version = answer["version"].as_str().unwrap().to_owned();
        started
    }

    /// Sends a line and returns the answer.
    pub(crate) fn try_ask(&mut self, line: &Value) -> Result<Value, String> {
        writeln!(self.stdin, "{line}").unwrap();
        let mut answer = String::new();
        self.stdout.read_line(&mut answer).unwrap();
        assert!(answer.ends_with('\n'), "{line}: the program ended");
        let answer: Value = serde_json::from_str(&answer).unwrap();
        match answer["error"].as_str() {
            Some(error) => Err(error.to_owned()),
            None => Ok(answer),
        }
    }

    /// Sends a line and returns the answer. Panics if that is an error.
    pub(crate) fn ask(&mut self, line: &Value) -> Value {
        self.try_ask(line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    /// Waits until its streams in both directions are open. The first call also adds the peer at `url`.
    pub(crate) fn connect(&mut self, url: &PeerUrl) {
        self.ask(&json!({"op": "connect", "url": url.to_string()}));
    }

    /// Adds the peer at `url`, with which it has no streams. It refuses those of a remote itself.
    pub(crate) fn connect_without_streams(&mut self, url: &PeerUrl, as_remote: bool) {
        let url = url.to_string();
        let line = json!({"op": "connect", "url": url, "posts": true, "by_requests": as_remote});
        self.ask(&line);
    }

    /// Makes it send the generated messages `from` to `from + count`.
    pub(crate) fn send(&mut self, kind: StreamKind, seed: u64, from: u64, count: u64) {
        self.ask(&json!({
            "op": "exchange", "stream": kind.name(), "seed": seed, "from": from, "count": count,
        }));
    }

    pub(crate) fn sent(&mut self, kind: StreamKind) -> Digested {
        self.digested("sent", kind)
    }

    pub(crate) fn received(&mut self, kind: StreamKind) -> Digested {
        self.digested("received", kind)
    }

    /// Returns the first 8 bytes of the digest of each message, for `op` `sent` or `received`.
    pub(crate) fn each(&mut self, op: &str, kind: StreamKind) -> Vec<u64> {
        let answer = self.ask(&json!({"op": op, "stream": kind.name(), "each": true}));
        answer["each"].as_array().unwrap().iter().map(|sum| sum.as_u64().unwrap()).collect()
    }

    fn digested(&mut self, op: &str, kind: StreamKind) -> Digested {
        let answer = self.ask(&json!({"op": op, "stream": kind.name()}));
        assert_eq!(answer["bad"], 0, "messages with a wrong sender or addressee");
        Digested {
            count: answer["count"].as_u64().unwrap(),
            sha256: answer["sha256"].as_str().unwrap().to_owned(),
        }
    }

    /// Returns how many messages it has dropped, including received ones.
    pub(crate) fn dropped(&mut self) -> u64 {
        self.ask(&json!({"op": "usage"}))["dropped"].as_u64().unwrap()
    }

    /// Closes the streams that it writes. [`connect`](Self::connect) waits for new ones.
    pub(crate) fn kill_connections(&mut self) {
        self.ask(&json!({"op": "kill_connections"}));
    }

    /// Stops the program.
    pub(crate) fn stop(&mut self) {
        self.ask(&json!({"op": "stop"}));
        assert!(self.child.0.wait().unwrap().success());
    }
}
