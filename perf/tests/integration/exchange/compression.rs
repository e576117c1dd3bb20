//! The bytes of the `msgapp` stream, recorded by `raftwire tap`.

use super::link::Link;
use super::member::{ETCDS, OURS};
use super::secure::Security;
use raftwire::MemberId;
use raftwire::raftpb::Dialect;
use raftwire::transport::PeerUrl;
use raftwire_testkit::process;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// `raftwire tap` in front of one end.
struct Tap {
    child: Child,
    url: PeerUrl,
    out: TempDir,
}

impl Tap {
    fn start(to: &PeerUrl) -> Self {
        let out = tempfile::tempdir().unwrap();
        let mut child = process::command(env!("CARGO_BIN_EXE_raftwire"))
            .args(["tap", "--listen", "127.0.0.1:0", "--to", to.authority(), "--out"])
            .arg(out.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim_end().strip_prefix("listening on ").unwrap();
        Self { child, url: format!("http://{address}").parse().unwrap(), out }
    }

    /// Stops the tap, and returns the frames of the recorded `msgapp` stream.
    fn msgapps(mut self, reader: MemberId, writer: MemberId, dialect: &str) -> Vec<Value> {
        let id = self.child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().unwrap().success());
        assert!(self.child.wait().unwrap().success());
        let index = std::fs::read_to_string(self.out.path().join("index.jsonl")).unwrap();
        let lines = index.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let streams: Vec<_> = lines
            .filter(|line| {
                let request = line["request"].as_str().unwrap_or_default();
                // The remaining member dials again, and gets no response.
                let is_answered =
                    line["to_client"]["bytes"].as_u64().is_some_and(|bytes| bytes > 0);
                request.starts_with("GET /raft/stream/msgapp/") && is_answered
            })
            .collect();
        assert_eq!(streams.len(), 1, "{index}");
        let file = self.out.path().join(streams[0]["to_client"]["file"].as_str().unwrap());
        frames(&file, &reader.to_string(), &writer.to_string(), dialect)
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        // The tap still runs only if the test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the frames that `raftwire inspect` prints for a recorded `msgapp` stream, without link heartbeats.
///
/// A member that stops closes the streams that it reads. So the end of the recording may be missing.
fn frames(file: &Path, reader: &str, writer: &str, dialect: &str) -> Vec<Value> {
    let output = process::command(env!("CARGO_BIN_EXE_raftwire"))
        .args(["inspect", "--strict", "--format", "json", "--stream", "msgappv2"])
        .args(["--local", reader, "--remote", writer, "--dialect", dialect])
        .arg(file)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let frames = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    frames.filter(|frame| frame["kind"] != "linkHeartbeat").collect()
}

/// Both ends compress the same messages, and write the same bytes for them.
#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn both_ends_compress_msgapps() {
    const COUNT: u64 = 1000;
    for (release, dialect) in [("3.6", Dialect::V3_6), ("3.7", Dialect::V3_7)] {
        let (mut ours, mut etcd) = Security::default().start(release, dialect);
        let (before_us, before_etcd) = (Tap::start(ours.url()), Tap::start(&etcd.url));
        ours.start(&before_etcd.url);
        etcd.connect(&before_us.url);
        ours.wait_open();
        let mut link = Link { ours, etcd, exchanged: 0 };
        link.exchange(COUNT);
        link.ours.stop();
        link.etcd.stop();
        for (from, frames) in [
            ("etcd", before_etcd.msgapps(OURS, ETCDS, release)),
            ("us", before_us.msgapps(ETCDS, OURS, release)),
        ] {
            assert_eq!(frames.len() as u64, COUNT, "from {from}");
            let inexact = frames.iter().find(|frame| frame["exact"] == false);
            assert!(inexact.is_none(), "from {from}: {}", inexact.unwrap());
            let compressed = frames.iter().filter(|frame| frame["kind"] == "AppEntries").count();
            println!("etcd {release}, from {from}: {compressed} of {COUNT} MsgApps compressed");
            assert!(compressed as u64 > COUNT / 2, "from {from}: {compressed}");
        }
    }
}
