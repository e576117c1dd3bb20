//! What `check` finds, and how a stopped member answers probes.

use super::*;
use crate::config::Settings;
use raftwire_testkit::authority::Authority;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Returns the fault, or the warnings after `works`.
fn checked(flags: &str) -> String {
    let free = "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0";
    let settings =
        Settings::parse(format!("etcd {free} {flags}").split_whitespace().map(Into::into));
    let scratch = tempfile::tempdir().unwrap();
    match check(&Config::new(&settings.unwrap()).unwrap(), Some(scratch.path()), false) {
        Ok(warnings) => format!("works: {}.", warnings.join("; ")),
        Err(error) => error.to_string(),
    }
}

#[test]
fn finds_the_faults_of_certificates() {
    let authority = Authority::new();
    let dir = authority.folder.path().display();
    let flags = format!(
        "--listen-peer-urls=https://127.0.0.1:0 --initial-advertise-peer-urls=https://a:1 \
        --listen-client-urls=https://127.0.0.1:0 --advertise-client-urls=https://b:2 \
        --cert-file={dir}/m.crt --key-file={dir}/m.key --peer-cert-file={dir}/m.crt \
        --peer-key-file={dir}/m.key --peer-trusted-ca-file={dir}/ca.crt"
    );
    let expect = |hosts: &[&str], set: fn(&mut CertificateParams), expected: &str| {
        authority.issue_with("m", hosts, set);
        let found = checked(&flags);
        assert!(found.contains(expected), "{expected}: {found}");
        found.starts_with("works")
    };
    let both = &["a", "b"];
    assert!(expect(both, |_| {}, "works: ."));
    assert!(expect(&["a"], |_| {}, "lacks b, so clients refuse https://b:2"));
    let soon = |it: &mut CertificateParams| {
        it.not_after = (SystemTime::try_from(jiff::Timestamp::now()).unwrap()
            + Duration::from_hours(1))
        .into();
    };
    assert!(expect(both, soon, "m.crt expires at"));
    assert!(!expect(&["b"], |_| {}, "not valid for name"));
    assert!(!expect(both, |it| it.not_after = date_time_ymd(2020, 1, 1), "expired at 2020-01-01"));
    assert!(!expect(both, |it| it.not_before = date_time_ymd(4000, 1, 1), "not valid before 4000"));
    let server = |it: &mut CertificateParams| {
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    };
    assert!(!expect(both, server, "usage clientAuth"));
    std::fs::copy(Authority::new().path("ca.crt"), authority.path("ca.crt")).unwrap();
    assert!(!expect(both, |_| {}, "members would refuse the certificate of https://a:1"));
}

#[test]
fn finds_the_faults_of_addresses_and_writes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display();
    let generated = format!(
        "--data-dir={dir} --auto-tls --peer-auto-tls --listen-client-urls=unixs://{dir}/socket \
        --listen-peer-urls=https://0.0.0.0:0"
    );
    let taken = "--listen-client-urls=http://localhost:2379";
    for (flags, expected) in [
        (generated, "works: ."),
        (format!("--listen-client-urls=unix://{dir}/missing/socket"), "No such file"),
        (format!("--listen-client-urls=unix://{dir}"), "no socket"),
        (format!("{taken} --listen-metrics-urls=http://localhost:2379"), "both have the address"),
        (
            format!("{taken} --listen-client-http-urls=http://localhost:2379"),
            "both have the address",
        ),
        (
            "--listen-metrics-urls=https://localhost:1".into(),
            "must be provided for metrics secure url",
        ),
    ] {
        let found = checked(&flags);
        assert!(found.contains(expected), "{flags}: {found}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_stopped_member_answers_probes_over_tls_and_refuses_http2() {
    let authority = Authority::new();
    let (mut client, dir) =
        (authority.issue("m", &["127.0.0.1"]), authority.folder.path().display());
    let line = format!(
        "etcd --listen-client-urls=https://127.0.0.1:0 --advertise-client-urls=https://127.0.0.1:1 \
        --listen-metrics-urls=https://127.0.0.1:0 --cert-file={dir}/m.crt --key-file={dir}/m.key"
    );
    let settings = Settings::parse(line.split_whitespace().map(Into::into)).unwrap();
    let ports = Ports::open_stopped(&Config::new(&settings).unwrap(), false).unwrap();
    assert_eq!(ports.waiting.len(), 1, "only the port for metrics is open");
    let _tasks = ports.answer_probes(Some(Sickness::FullDisk)).unwrap();
    let mut get = async |protocols: &str, path: &str| {
        client.protocols = protocols.split(' ').map(str::to_owned).collect();
        let socket = TcpStream::connect(&ports.waiting[0].bound.address).await.unwrap();
        let mut socket =
            Tls::new(client.clone()).unwrap().connect(socket, "127.0.0.1").await.ok()?;
        socket
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes())
            .await
            .unwrap();
        socket.flush().await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        Some(answer)
    };
    for (path, text) in [("/livez", " 200 "), ("/readyz", " 503 "), ("/metrics", "full_disk\"} 1")]
    {
        let answer = get("h2 http/1.1", path).await.unwrap();
        assert!(answer.contains(text), "{answer}");
    }
    assert_eq!(get("h2", "/livez").await, None);
}
