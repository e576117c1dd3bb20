//! A flag that asks for protection takes effect, or stops the start.

use super::{member, refused};
use raftwire::tls::{Tls, TlsConfig};
use raftwire_memberkit::{Process, http_status, tunnel, wait};
use raftwire_testkit::authority::Authority;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Command;

/// Returns a member whose two ports use TLS, without a CA.
fn with_certificates(dir: &Path, authority: &Authority) -> Command {
    let files = authority.issue("server", &["127.0.0.1"]).certificate;
    let mut command = member(dir);
    for prefix in ["--", "--peer-"] {
        command.arg(format!("{prefix}cert-file")).arg(&files.certificate);
        command.arg(format!("{prefix}key-file")).arg(&files.key);
    }
    command.args([
        "--listen-client-urls=https://127.0.0.1:0",
        "--listen-peer-urls=https://127.0.0.1:0",
    ]);
    command.arg("--initial-advertise-peer-urls=https://127.0.0.1:2380");
    command
}

/// Returns whether a client with this certificate gets an answer.
fn is_served(address: &str, mut client: TlsConfig) -> bool {
    client.check_servers = false;
    client.handshake_timeout *= 10;
    let tls = Tls::new(client).unwrap();
    http_status(&format!("https://{address}"), Some(&tls), "/version", "") == Some(200)
}

#[test]
fn without_a_ca_file_certificates_must_come_from_the_system() {
    let (dir, system, stranger) =
        (tempfile::tempdir().unwrap(), Authority::new(), Authority::new());
    let mut command = with_certificates(dir.path(), &stranger);
    command.args(["--client-cert-auth", "--peer-client-cert-auth"]);
    let started = Process::settled(command.env("SSL_CERT_FILE", system.path("ca.crt")));
    for address in [started.address(), started.address_of("accepting members")] {
        assert!(is_served(&address, system.issue("known", &["127.0.0.1"])));
        assert!(!is_served(&address, stranger.issue("unknown", &["127.0.0.1"])));
    }
    assert!(started.log().contains("trusts all CAs in"));
}

#[test]
fn a_client_needs_an_allowed_host_name() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let mut command = with_certificates(dir.path(), &authority);
    command.arg("--trusted-ca-file").arg(authority.path("ca.crt"));
    let started = Process::settled(command.env("ETCD_CLIENT_CERT_ALLOWED_HOSTNAME", "a"));
    assert!(is_served(&started.address(), authority.issue("first", &["a"])));
    assert!(!is_served(&started.address(), authority.issue("second", &["b"])));
}

#[test]
fn every_ca_of_joined_files_counts() {
    let (dir, authorities) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| Authority::new()));
    let [a, b, c] =
        authorities.each_ref().map(|it| std::fs::read_to_string(it.path("ca.crt")).unwrap());
    let bundle = authorities[0].path("bundle");
    std::fs::write(&bundle, format!("\u{feff}{}\u{feff}{}{c}", a.replace('\n', "\r\n"), b.trim()))
        .unwrap();
    let mut command = with_certificates(dir.path(), &authorities[0]);
    let started = Process::settled(command.arg("--trusted-ca-file").arg(bundle));
    for authority in &authorities {
        assert!(is_served(&started.address(), authority.issue("client", &["a"])));
    }
}

#[test]
fn protection_that_cannot_take_effect_stops_the_start() {
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let (plain, secure) = (|| member(dir.path()), || with_certificates(dir.path(), &authority));
    refused(plain().arg("--listen-peer-urls=https://127.0.0.1:0"), "without --peer-cert-file");
    let checks = ["client-crl-file=a", "client-cert-allowed-hostname=a"];
    let peer_checks = ["peer-crl-file=a", "peer-cert-allowed-cn=a", "peer-cert-allowed-hostname=a"];
    let cas = [
        "client-cert-auth",
        "trusted-ca-file=a",
        "peer-client-cert-auth",
        "peer-trusted-ca-file=a",
    ];
    let reason = |flag: &str| format!("cannot honour --{} without", flag.trim_end_matches("=a"));
    for flag in checks.iter().chain(&peer_checks).chain(&cas) {
        refused(plain().arg(format!("--{flag}")), &reason(flag));
    }
    for flag in checks.iter().chain(&peer_checks) {
        let log = refused(secure().arg(format!("--{flag}")), &reason(flag));
        assert!(log.contains("trusted-ca-file"), "{log}");
    }
    let generated = ["--peer-auto-tls", "--peer-client-cert-auth"];
    refused(plain().args(generated), "without --peer-trusted-ca-file");
    let both = ["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=a"];
    refused(secure().args(both), "use only one of");
}

#[test]
fn with_client_cert_auth_an_entry_names_the_user_of_the_certificate() {
    let authority = Authority::new();
    for names_users in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = with_certificates(dir.path(), &authority);
        command.arg("--trusted-ca-file").arg(authority.path("ca.crt"));
        let started = Process::settled(command.arg(format!("--client-cert-auth={names_users}")));
        let mut config = authority.issue("margarete", &["a"]);
        config.handshake_timeout *= 10;
        let client = tunnel(started.address(), Tls::new(config).unwrap());
        wait(client.set("a", "")).unwrap();
        started.stop();
        let log = File::open(dir.path().join("member/wal/0000000000000000-0000000000000000.wal"));
        let mut begin = Vec::new();
        log.unwrap().take(1 << 16).read_to_end(&mut begin).unwrap();
        assert_eq!(begin.windows(11).any(|field| field == b"\x12\x09margarete"), names_users);
    }
}
