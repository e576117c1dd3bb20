//! The program `raftwire-etcd` with etcd's flags.

#![cfg(unix)]

use crate::support::launched::Launched;
use crate::support::process::http_get;
use crate::support::until;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Returns a single member that has the data directory `dir`.
fn member(dir: &Path) -> Command {
    let mut command = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"));
    command.arg("--data-dir").arg(dir).arg("--listen-peer-urls=http://127.0.0.1:0");
    command.env("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:0");
    // An empty variable counts as none.
    command.env("ETCD_SNAPSHOT_COUNT", "");
    command
}

/// Waits until the member serves clients, and asserts that it has logged no error. Returns its address.
fn address(member: &Launched) -> String {
    let address = member.address();
    for line in member.log().lines().take_while(|line| !line.contains("serving client traffic")) {
        assert_ne!(serde_json::from_str::<Value>(line).unwrap()["level"], "error");
    }
    address
}

#[test]
fn serves_http_and_continues_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let running = Launched::new(&mut member(dir.path()));
        let address = address(&running);
        // The member may not lead yet, so the request for the health waits.
        let health = http_get(&address, "/health");
        assert!(health.ends_with(r#"{"health":"true","reason":""}"#), "{health}");
        assert!(http_get(&address, "/version").contains(r#""etcdserver":"3.7."#));
        let metrics = http_get(&address, "/metrics");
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
        assert!(http_get(&address, "/wings").starts_with("HTTP/1.1 404"));
        running.stop();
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
        Launched::new(&mut command)
    };
    let founders = [0, 1, 2].map(start);
    founders.iter().for_each(|founder| drop(address(founder)));
    // The first member must know that all have started.
    let peer = ports[0].address().to_string();
    until("all have published their URLs", || {
        (http_get(&peer, "/members").matches("clientURLs").count() == 3).then_some(())
    });
    founders.into_iter().for_each(Launched::stop);
    let first = start(0);
    for lost in ["c/member/wal", "c"] {
        std::fs::remove_dir_all(dir.path().join(lost)).unwrap();
        start(2).fails("has already been bootstrapped");
    }
    first.stop();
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
