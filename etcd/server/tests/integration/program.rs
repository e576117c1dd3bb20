//! The program `raftwire-etcd` with etcd's flags.

#![cfg(unix)]

use crate::support::until;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process::{self, Killed};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a single member that has the data directory `dir`.
fn member(dir: &Path) -> Command {
    let mut command = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"));
    command.arg("--data-dir").arg(dir).arg("--listen-peer-urls=http://127.0.0.1:0");
    command.env("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:0").stderr(Stdio::piped());
    // An empty variable counts as none.
    command.env("ETCD_SNAPSHOT_COUNT", "");
    command
}

/// Reads the log until the member serves clients. Returns its address.
fn address(log: &mut impl BufRead) -> String {
    for line in log.lines() {
        let line: Value = serde_json::from_str(&line.unwrap()).unwrap();
        assert_ne!(line["level"], "error", "{line}");
        if line["msg"] == "serving client traffic" {
            return line["address"].as_str().unwrap().to_owned();
        }
    }
    panic!("the member has ended");
}

fn get(address: &str, path: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    write!(socket, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

fn stop(mut child: Killed) {
    kill_process(Pid::from_child(&child.0), Signal::TERM).unwrap();
    assert_eq!(until("the member ends", || child.0.try_wait().unwrap()).code(), Some(0));
}

#[test]
fn serves_http_and_continues_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let mut child = Killed(member(dir.path()).spawn().unwrap());
        let mut log = BufReader::new(child.0.stderr.take().unwrap());
        let address = address(&mut log);
        // The member may not lead yet, so the request for the health waits.
        let health = get(&address, "/health");
        assert!(health.ends_with(r#"{"health":"true","reason":""}"#), "{health}");
        assert!(get(&address, "/version").contains(r#""etcdserver":"3.7."#));
        let metrics = get(&address, "/metrics");
        for metric in [
            "etcd_server_has_leader 1",
            "etcd_server_is_learner 0",
            "etcd_server_leader_changes_seen_total 1",
            "etcd_disk_wal_fsync_duration_seconds_count",
            "etcd_disk_backend_commit_duration_seconds_count",
            "etcd_server_version{server_version=\"3.7.",
            "process_open_fds",
        ] {
            assert!(metrics.contains(metric), "{metric}: {metrics}");
        }
        assert!(get(&address, "/wings").starts_with("HTTP/1.1 404"));
        stop(child);
    }
}

#[test]
fn a_member_without_its_log_does_not_found_the_cluster_again() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [(); 3].map(|()| ReservedPort::new());
    let names = ["a", "b", "c"];
    let url = |at: usize| format!("http://{}", ports[at].address());
    let cluster = [0, 1, 2].map(|at| format!("{}={}", names[at], url(at))).join(",");
    let start = |at: usize| {
        let mut command = member(&dir.path().join(names[at]));
        command.args(["--name", names[at], "--initial-cluster", &cluster]);
        command.args(["--listen-peer-urls", &url(at), "--initial-advertise-peer-urls", &url(at)]);
        Killed(command.spawn().unwrap())
    };
    let founders = [0, 1, 2].map(|at| {
        let mut child = start(at);
        let log = BufReader::new(child.0.stderr.take().unwrap());
        (child, log)
    });
    let founders = founders.map(|(child, mut log)| {
        address(&mut log);
        (child, log)
    });
    // The first member must know that all have started.
    let peer = ports[0].address().to_string();
    until("all have published their URLs", || {
        (get(&peer, "/members").matches("clientURLs").count() == 3).then_some(())
    });
    for (child, _log) in founders {
        stop(child);
    }
    let first = start(0);
    for lost in ["c/member/wal", "c"] {
        std::fs::remove_dir_all(dir.path().join(lost)).unwrap();
        let mut third = start(2);
        let status = until("the member refuses to start", || third.0.try_wait().unwrap());
        let log = std::io::read_to_string(third.0.stderr.take().unwrap()).unwrap();
        assert!(status.code() == Some(1), "{log}");
        assert!(log.contains("has already been bootstrapped"), "{log}");
    }
    stop(first);
}

#[test]
fn says_why_it_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    for (flag, code, reason) in [
        ("--wings", 2, "unexpected argument '--wings'"),
        ("--election-timeout=400", 1, "at least 5 times"),
        ("--initial-cluster=other=http://127.0.0.1:9", 1, "--initial-cluster has no member"),
        ("--listen-client-urls=https://127.0.0.1:0", 1, "without --cert-file or --auto-tls"),
    ] {
        let output = member(dir.path()).arg(flag).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && error.contains(reason), "{flag}: {error}");
    }
}
