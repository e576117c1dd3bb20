//! The program `raftwire-etcd` with etcd's flags.

#![cfg(unix)]

use raftwire_etcd::messages::MemberIdRequest;
use raftwire_memberkit::{
    Cluster, ETCD_TIMING, Process, Program, Site, http_get, our_program, until, until_true,
};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Returns a single member that has the data directory `dir`.
fn member(dir: &Path) -> Command {
    let mut command = our_program();
    command.arg("--data-dir").arg(dir).arg("--listen-peer-urls=http://127.0.0.1:0");
    command.env("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:0");
    // An empty variable counts as none.
    command.env("ETCD_SNAPSHOT_COUNT", "");
    command
}

/// Waits until the member serves clients, and asserts that it has logged no error. Returns its address.
fn address(member: &Process) -> String {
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
        let running = Process::new(&mut member(dir.path()));
        let address = address(&running);
        // The member may not lead yet, so the request for the health waits.
        let health = http_get(&address, "/health").1;
        assert!(health.ends_with(r#"{"health":"true","reason":""}"#), "{health}");
        assert!(http_get(&address, "/version").1.contains(r#""etcdserver":"3.7."#));
        let metrics = http_get(&address, "/metrics").1;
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
        assert_eq!(http_get(&address, "/wings").0, 404);
        running.stop();
    }
}

#[test]
fn a_member_without_its_log_does_not_found_the_cluster_again() {
    let cluster = Cluster::new(3, &ETCD_TIMING).run([Program::Raftwire; 3]);
    let process = |number| cluster[number].process().unwrap();
    (1..=3).for_each(|number| drop(address(&process(number))));
    // The first member must know that all have started.
    until_true("all have published their URLs", || {
        let (_, members) = http_get(&cluster[1].peer_address, "/members");
        members.matches("clientURLs").count() == 3
    });
    cluster.members.iter().for_each(Site::stop);
    cluster[1].start(Program::Raftwire);
    for lost in ["data/member/wal", "data"] {
        std::fs::remove_dir_all(cluster[3].path(lost)).unwrap();
        cluster[3].start(Program::Raftwire);
        cluster[3].fails("has already been bootstrapped");
    }
    cluster[1].stop();
}

/// After any other status, systemd would start the member again.
#[test]
fn a_removed_member_ends_with_the_status_0() {
    for leads in [false, true] {
        let cluster = Cluster::start(&["--strict-reconfig-check=false"]);
        let id = cluster[3].ready().id();
        cluster.lead(if leads { 3 } else { 1 });
        let status = until("the removed member ends", || {
            // A leader that is removed may end before it answers.
            let _ = cluster[1].call::<()>("Cluster/MemberRemove", MemberIdRequest { id });
            cluster[3].exit_status()
        });
        assert!(status.success(), "{status}, leads: {leads}");
    }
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
