//! What balancers, test containers and scripts expect of etcd.

#![cfg(unix)]

use crate::gateway::web::{Web, start};
use raftwire_memberkit::{Cluster, FREE_PORTS, Program, our_program, until_true};
use raftwire_testkit::port::ReservedPort;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;

#[test]
fn a_balancer_may_check_with_head() {
    let (_site, webs) = start(&[]);
    for web in webs {
        for (line, status) in [("HEAD /metrics", 200), ("HEAD /health", 405), ("HEAD /", 404)] {
            let response = web.ask(line, &[], "");
            assert_eq!((response.status().as_u16(), &**response.body()), (status, ""), "{line}");
        }
        assert_eq!(web.ask("GET //health?a=b", &[], "").headers()["location"], "/health?a=b");
        assert_eq!(web.ask("POST /v3//kv/range", &[], "").headers()["location"], "/v3/kv/range");
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn each_route_takes_the_methods_that_etcd_takes() {
    const PATHS: &str = "/ /metrics /metrics/ /health /health/ /livez /livez/serializable_read /readyz \
        /readyz/non_learner /readyz/other /version /debug/vars /v2/keys /v3/other /v3/kv/range \
        /v3/maintenance/status /v3beta/kv/range /members /members/hashkv /members/promote/1 /leases \
        /downgrade/enabled /raft /raft/probing /raft/snapshot /raft/stream/message/1";
    let [theirs, ours] = [Program::Etcd("3.7"), Program::Raftwire].map(|program| {
        let port = ReservedPort::new();
        let metrics = port.address().to_string();
        let cluster =
            Cluster::new(1, &[&format!("--listen-metrics-urls=http://{metrics}")]).run([program]);
        cluster.wait_for_version("3.7");
        let (site, mut answers) = (&cluster[1], Vec::new());
        for (name, address) in
            [("client", &site.client_address), ("metrics", &metrics), ("peer", &site.peer_address)]
        {
            let web = Web { address: address.clone(), is_http2: false };
            for path in PATHS.split(' ') {
                for method in ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"] {
                    let response = web.ask(&format!("{method} {path}"), &[], "");
                    let allowed = response.headers().get("allow").cloned();
                    answers.push((name, method, path, response.status(), allowed));
                }
            }
        }
        answers
    });
    ours.iter().zip(&theirs).for_each(|(ours, theirs)| assert_eq!(ours, theirs));
}

#[test]
fn the_log_has_the_lines_that_test_containers_wait_for() {
    let (site, _) = start(&[]);
    for text in [
        "ready to serve client requests",
        r#""status":"SERVING""#,
        "serving client traffic insecurely; this is strongly discouraged!",
    ] {
        site.wait_for_log(text);
    }
}

#[test]
fn under_the_name_etcd_the_version_of_etcd_comes_first() {
    let (own, etcd) = (concat!("raftwire-etcd ", env!("CARGO_PKG_VERSION")), "etcd Version: 3.7.4");
    for (name, lines) in [
        ("/usr/bin/etcd", [etcd, own]),
        ("etcd-3.7", [etcd, own]),
        ("etcd/raftwire-etcd", [own, etcd]),
    ] {
        let output = our_program().arg0(name).arg("--version").output().unwrap();
        assert_eq!(str::from_utf8(&output.stdout).unwrap().lines().collect::<Vec<_>>(), lines);
    }
}

#[test]
fn a_blocked_log_output_holds_up_no_other() {
    let (dir, (mut full, _unread)) = (tempfile::tempdir().unwrap(), UnixStream::pair().unwrap());
    full.set_nonblocking(true).unwrap();
    while full.write(&[0; 100]).is_ok() {}
    full.set_nonblocking(false).unwrap();
    let mut command = our_program();
    command.current_dir(&dir).args(FREE_PORTS).arg("--log-outputs=stderr,lines");
    let _member =
        raftwire_testkit::process::Killed(command.stderr(OwnedFd::from(full)).spawn().unwrap());
    until_true("the file gets the lines", || {
        std::fs::read_to_string(dir.path().join("lines"))
            .is_ok_and(|it| it.contains("ready to serve"))
    });
}
