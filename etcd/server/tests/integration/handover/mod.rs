//! etcd and the member take turns on the same directories, and change the members of one cluster.
//!
//! | file | tests |
//! |---|---|
//! | `kills.rs` | kills at random moments, under load |
//! | `moments.rs` | directories that only a kill at a rare moment leaves |
//! | `members.rs` | changes of members that etcd refuses, or treats oddly |

#![cfg(unix)]
#![allow(clippy::disallowed_methods, reason = "tests use threads and sleep")]

mod kills;
mod members;
mod moments;

use crate::support::process::wait;
use crate::support::until;
use prost::Message;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use raftwire_testkit::client::Client;
use raftwire_testkit::port::ReservedPort;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::Status;

const WHY: &str = "set RAFTWIRE_PEERS to the output folder of perf/peers/go/build.sh";
/// How long a client waits for an answer.
const ANSWER: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Program {
    Etcd,
    Ours,
}

/// The directory and the ports of a member, on which either program can run.
struct Site {
    running: Option<(Program, Child)>,
    release: &'static str,
    flags: Vec<String>,
    /// The port for clients, and that for peers.
    ports: [ReservedPort; 2],
    dir: TempDir,
}

impl Site {
    /// Returns the three founders of a cluster. None of them runs yet.
    fn founders(release: &'static str, more: &[&str]) -> [Self; 3] {
        let mut sites = [(); 3].map(|()| {
            let (ports, dir) = (Default::default(), tempfile::tempdir().unwrap());
            Self { running: None, release, flags: Vec::new(), ports, dir }
        });
        // Go escapes the last character in JSON.
        let names = ["a", "b", "c&"];
        let all = names.iter().zip(&sites).map(|(name, site)| format!("{name}={}", site.url(1)));
        let all = all.collect::<Vec<_>>().join(",");
        for (name, site) in names.iter().zip(&mut sites) {
            site.flags = vec![
                format!("--name={name}"),
                format!("--data-dir={}", site.path("data").display()),
                format!("--initial-cluster={all}"),
                format!("--listen-client-urls={}", site.url(0)),
                format!("--advertise-client-urls={}", site.url(0)),
                format!("--listen-peer-urls={}", site.url(1)),
                format!("--initial-advertise-peer-urls={}", site.url(1)),
            ];
            let timing = ["--heartbeat-interval=50", "--election-timeout=500"];
            site.flags.extend(timing.iter().chain(more).map(ToString::to_string));
        }
        sites
    }

    fn url(&self, port: usize) -> String {
        format!("http://{}", self.ports[port].address())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn start(&mut self, program: Program) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raftwire-etcd"));
        if program == Program::Etcd {
            let folder = std::env::var_os("RAFTWIRE_PEERS").expect(WHY);
            command = Command::new(Path::new(&folder).join(format!("member-{}", self.release)));
            command.arg("etcd");
        }
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        self.running = Some((program, command.args(&self.flags).stderr(log).spawn().unwrap()));
    }

    /// Ends the process with a signal, and returns its program. It must not have ended by itself.
    fn end(&mut self, signal: Signal) -> Program {
        let (program, mut child) = self.running.take().unwrap();
        assert_eq!(child.try_wait().unwrap(), None, "{program:?} has ended");
        kill_process(Pid::from_child(&child), signal).unwrap();
        child.wait().unwrap();
        program
    }

    fn client(&self) -> Client {
        wait(async { Client::new(&self.ports[0].address().to_string()) })
    }

    /// Waits until the member serves clients, and its cluster has the version of the release.
    fn wait_for_version(&self) {
        let version = format!(r#""etcdcluster":"{}"#, self.release);
        until("the cluster has its version", || {
            let mut socket = TcpStream::connect(self.ports[0].address()).ok()?;
            socket.set_read_timeout(Some(ANSWER)).ok()?;
            socket.write_all(b"GET /version HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
            let mut response = String::new();
            socket.read_to_string(&mut response).ok()?;
            response.contains(&version).then_some(())
        });
    }

    /// Returns the revision of each key, once the member has all acknowledged writes.
    fn revisions(&self) -> BTreeMap<String, i64> {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let found: RangeResponse =
            until("a read", || call(&self.client(), "/etcdserverpb.KV/Range", all.clone()).ok());
        let pairs = found.kvs.into_iter().map(|pair| KeyValue::decode(pair).unwrap());
        pairs.map(|it| (String::from_utf8(it.key.into()).unwrap(), it.mod_revision)).collect()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some((_, child)) = &mut self.running {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = fs::read_to_string(self.path("log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(30)..].join("\n");
            eprintln!("{} with etcd {}:\n{end}", self.flags[0], self.release);
        }
    }
}

fn call<Q: Message + 'static, A: Message + Default + 'static>(
    client: &Client,
    path: &'static str,
    request: Q,
) -> Result<A, Status> {
    let answer = wait(async { timeout(ANSWER, client.call(path, request)).await });
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}

/// Puts a key. Returns the revision if the member acknowledges it.
fn put(client: &Client, key: &str) -> Option<i64> {
    let put =
        PutRequest { key: key.to_owned().into(), value: "value".into(), ..Default::default() };
    Some(call::<_, PutResponse>(client, "/etcdserverpb.KV/Put", put).ok()?.header?.revision)
}
