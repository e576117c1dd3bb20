//! The kinds of addresses that a member listens on.

use raftwire::tls::Tls;
use raftwire_etcd::messages::MemberUpdateRequest;
use raftwire_etcd::program::member_id;
use raftwire_memberkit::{FREE_PORTS, Process, call, http_status, our_program, until, wait};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::port::ReservedPort;

/// The flags with the files of `Authority::member`.
const CERTIFICATE: &str = "--cert-file=member.crt --key-file=member.key --trusted-ca-file=ca.crt";
const PEER_CERTIFICATE: &str =
    "--peer-cert-file=member.crt --peer-key-file=member.key --peer-trusted-ca-file=ca.crt";

/// Starts a member in the folder of an authority.
fn member(authority: &Authority, name: &str, flags: &str) -> Process {
    let mut command = our_program();
    command.current_dir(authority.folder.path()).args(FREE_PORTS);
    command.args(["--name", name, "--heartbeat-interval=30", "--election-timeout=300"]);
    Process::new(command.args(flags.split_whitespace()))
}

fn get(url: &str, tls: Option<&Tls>, path: &str) -> Option<u16> {
    http_status(url, tls, path, "")
}

/// Returns a CA, and the TLS of a member on this machine.
fn authority() -> (Authority, Tls) {
    let authority = Authority::new();
    let mut config = authority.issue("member", &["127.0.0.1", "localhost"]);
    config.handshake_timeout *= 10;
    (authority, Tls::new(config).unwrap())
}

#[test]
fn members_clients_and_probes_use_unix_sockets() {
    let (authority, tls) = authority();
    let start = |name: &str, peer: &str| {
        let flags = format!(
            "--initial-cluster=a=unix://a:1,b=unixs://./b.sock --initial-advertise-peer-urls={peer} \
            --listen-peer-urls={peer} --listen-client-urls=unixs://{name}.client \
            --listen-metrics-urls=unix://{name}.metrics {CERTIFICATE} {PEER_CERTIFICATE}"
        );
        member(&authority, name, &flags)
    };
    let url = |scheme, file| format!("{scheme}://{}", authority.path(file).display());
    let probe = |path| get(&url("unix", "a.metrics"), None, path);

    // The probes answer while the member waits for the other founder.
    let a = start("a", "unix://a:1");
    assert_eq!(until("the probe answers", || probe("/livez")), 200);
    assert_eq!(probe("/readyz"), Some(503));
    let b = start("b", "unixs://./b.sock");
    assert_eq!([a.address(), b.address()], ["a.client", "b.client"]);
    assert_eq!(get(&url("unixs", "a.client"), Some(&tls), "/version"), Some(200));
    assert_eq!(get(&url("unix", "a.client"), None, "/version"), None);
    assert_eq!(get(&url("unix", "b.sock"), None, "/members"), None);

    // A killed member leaves its files. Without a quorum it serves only metrics and probes.
    drop((a, b));
    let a = start("a", "unix://a:1");
    a.address_of("serving metrics");
    assert_eq!(probe("/metrics"), Some(200));
    assert!(!a.log().contains("serving client traffic"));
    a.stop();
    assert!(["a:1", "a.client", "a.metrics"].iter().all(|file| !authority.path(file).exists()));
}

#[test]
fn one_port_serves_clients_with_and_without_tls() {
    let (authority, tls) = authority();
    let flags = format!(
        "--listen-client-urls=http://127.0.0.1:0,https://127.0.0.1:0 {CERTIFICATE} \
        --listen-metrics-urls=https://127.0.0.1:0 --raft-read-timeout=1s --raft-write-timeout=1m \
        --cipher-suites=TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_GCM_SHA256"
    );
    let member = member(&authority, "a", &flags);
    let (clients, metrics) = (member.address(), member.address_of("serving metrics"));
    let stranger = Authority::new();
    let mut foreign = stranger.issue("foreign", &[]);
    foreign.check_servers = false;
    let foreign = Tls::new(foreign).unwrap();
    for (address, plain) in [(&clients, Some(200)), (&metrics, None)] {
        assert_eq!(get(&format!("http://{address}"), None, "/livez"), plain);
        assert_eq!(get(&format!("https://{address}"), Some(&tls), "/livez"), Some(200));
        assert_eq!(get(&format!("https://{address}"), Some(&foreign), "/livez"), None);
    }
    wait(member.client().unwrap().set("a", "")).unwrap();
    member.wait_for_log("rejected connection on client endpoint");
    assert!(member.log().contains("weak suites of --cipher-suites: TLS_RSA_WITH_AES_128_GCM"));
}

#[test]
fn members_move_from_http_to_https_one_by_one() {
    let ((authority, _), ports) = (authority(), [(); 2].map(|()| ReservedPort::new()));
    let url = |scheme, at: usize| format!("{scheme}://{}", ports[at].address());
    let start = |scheme, at| {
        let (own, a, b) = (url(scheme, at), url("http", 0), url("http", 1));
        let flags = format!(
            "--initial-cluster=0={a},1={b} --initial-advertise-peer-urls={own} \
            --listen-peer-urls={own} {PEER_CERTIFICATE}"
        );
        member(&authority, &at.to_string(), &flags)
    };
    let mut members = vec![start("http", 0), start("http", 1)];
    for at in 0..2 {
        let id = member_id(&[url("http", at).parse().unwrap()], "etcd-cluster").0;
        // The member has both URLs for a while, because two members have no quorum without it.
        let peer_urls = vec![url("http", at), url("https", at)];
        let (update, other) = (MemberUpdateRequest { id, peer_urls }, &members[1 - at]);
        until("the other member knows the new URL", || {
            call::<()>(&other.client()?, "Cluster/MemberUpdate", update.clone()).ok()
        });
        drop(members.remove(at));
        members.insert(at, start("https", at));
        members[at].address();
        assert_eq!(get(&url("http", at), None, "/members"), None);
    }
}

#[test]
fn http_does_not_open_a_port_that_is_advertised_only_with_tls() {
    let (authority, tls) = authority();
    let flags = format!("--initial-advertise-peer-urls=https://127.0.0.1:1 {PEER_CERTIFICATE}");
    let member = member(&authority, "a", &flags);
    member.address();
    let address = member.address_of("accepting members");
    assert_eq!(get(&format!("http://{address}"), None, "/members"), None);
    assert_eq!(get(&format!("https://{address}"), Some(&tls), "/members"), Some(200));
    member.wait_for_log("rejected connection on peer endpoint");
}
