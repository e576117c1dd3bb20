//! Clusters whose members use TLS.

use crate::support::cluster::{Cluster, Options};
use crate::support::process::{Process, wait};
use crate::support::until;
use raftwire::tls::Tls;
use raftwire_etcd::messages::{AuthUserAddRequest, AuthUserGrantRoleRequest, UserAddOptions};
use raftwire_memberkit::client::Client;
use raftwire_testkit::authority::Authority;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Issues the members' certificates. Returns settings with which the members check them.
fn options(authority: &Authority) -> Options {
    for number in 1..=3 {
        authority.issue(&format!("member-{number}"), &["127.0.0.1"]);
    }
    let path = |file| authority.path(file).display().to_string();
    let options = Options::new()
        .flag("peer-cert-file", path("member-{id}.crt"))
        .flag("peer-key-file", path("member-{id}.key"))
        .flag("peer-trusted-ca-file", path("ca.crt"))
        .flag("peer-client-cert-auth", true);
    Options { scheme: "https", ..options }
}

#[test]
fn a_member_with_a_foreign_certificate_cannot_join_in() {
    let authority = Authority::new();
    let cluster = Cluster::start(options(&authority));
    let (leader, follower) = (cluster.leader(), cluster.follower());

    // The follower returns with a certificate that another CA has signed.
    cluster.kill(follower);
    let (stranger, name) = (Authority::new(), format!("member-{follower}"));
    stranger.issue(&name, &["127.0.0.1"]);
    for file in ["crt", "key"].map(|kind| format!("{name}.{kind}")) {
        std::fs::copy(stranger.path(&file), authority.path(&file)).unwrap();
    }
    cluster.start_member(follower);
    until("the leader refuses the certificate", || {
        let log = std::fs::read_to_string(cluster.log(leader)).unwrap();
        log.contains("the TLS handshake failed: invalid peer certificate").then_some(())
    });
    cluster.put(leader, "key", "value");
    // Without a leader it does not serve clients.
    assert!(cluster.process(follower).unwrap().client().is_none());

    // With a valid one it follows again, without a restart.
    authority.issue(&name, &["127.0.0.1"]);
    cluster.leader();
    cluster.assert_equal();
}

/// Starts a member whose clients need certificates. Also returns its address for them.
fn start_alone(authority: &Authority) -> (Process, String) {
    authority.issue("server", &["127.0.0.1"]);
    let path = |file| authority.path(file).display().to_string();
    let flags = [
        format!("--data-dir={}", path("data")),
        format!("--cert-file={}", path("server.crt")),
        format!("--key-file={}", path("server.key")),
        format!("--trusted-ca-file={}", path("ca.crt")),
        "--client-cert-auth".to_owned(),
        "--listen-peer-urls=http://127.0.0.1:0".to_owned(),
        "--listen-client-urls=https://127.0.0.1:0".to_owned(),
    ];
    let member = Process::start(&flags, &authority.path("log")).unwrap();
    let address = until("the member serves clients", || member.client_address());
    (member, address)
}

#[test]
fn a_call_from_a_gateway_lacks_the_user_of_the_certificate() {
    let authority = Authority::new();
    let (_member, address) = start_alone(&authority);
    let mut config = authority.issue("root", &[]);
    config.protocols = vec!["h2".to_owned()];
    let tls = Tls::new(config).unwrap();
    wait(async {
        // The client of the tests has no TLS, so this proxy adds it.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = Client::new(&listener.local_addr().unwrap().to_string());
        tokio::spawn(async move {
            let (mut near, _) = listener.accept().await?;
            let mut far = tls.connect(TcpStream::connect(address).await?, "127.0.0.1").await?;
            tokio::io::copy_bidirectional(&mut near, &mut far).await
        });
        let (root, options) = ("root".to_owned(), Some(UserAddOptions { no_password: true }));
        let add = AuthUserAddRequest { name: root.clone(), options, ..Default::default() };
        let grant = AuthUserGrantRoleRequest { user: root.clone(), role: root };
        client.call::<_, ()>("/etcdserverpb.Auth/UserAdd", add).await.unwrap();
        client.call::<_, ()>("/etcdserverpb.Auth/UserGrantRole", grant).await.unwrap();
        client.call::<_, ()>("/etcdserverpb.Auth/AuthEnable", ()).await.unwrap();
        client.range("key", false).await.unwrap();
        client.metadata.insert("grpcgateway-accept", "*/*".parse().unwrap());
        let refusal = client.range("key", false).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: user name is empty");
    });
}

#[test]
fn the_certificate_of_a_client_need_not_name_its_address() {
    let authority = Authority::new();
    let (_member, address) = start_alone(&authority);
    let tls = Tls::new(authority.issue("client", &["192.0.2.1"])).unwrap();
    wait(async {
        let socket = TcpStream::connect(address).await.unwrap();
        let mut socket = tls.connect(socket, "127.0.0.1").await.unwrap();
        socket.write_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
    });
}

/// Only Linux has the address 127.0.0.2. From 127.0.0.1, the strangers would look like members.
#[cfg(target_os = "linux")]
mod strangers {
    use super::*;
    use raftwire::tls::TlsConfig;
    use raftwire::transport::Driver;
    use rcgen::{CertificateParams, SerialNumber, date_time_ymd};
    use std::net::SocketAddr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::net::TcpSocket;

    /// Returns what the member answers to a request.
    async fn ask(address: SocketAddr, tls: &Tls) -> Vec<u8> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let socket = socket.connect(address).await.unwrap();
        let mut answer = Vec::new();
        // With TLS 1.3, a client learns only after its handshake that its certificate was refused.
        if let Ok(mut socket) = tls.connect(socket, "127.0.0.1").await {
            let request = b"GET /raft/probing HTTP/1.1\r\nConnection: close\r\n\r\n";
            let _ = socket.write_all(request).await;
            let _ = socket.read_to_end(&mut answer).await;
        }
        answer
    }

    #[test]
    fn strangers_get_no_answer_and_commits_go_on() {
        let [authority, other] = [Authority::new(), Authority::new()];
        let options = options(&authority).flag("peer-crl-file", authority.revoke(&[66]).display());
        // Use etcd's default election timeout, so that one slow fsync causes no election.
        let cluster = Cluster::start(options.flag("election-timeout", 1000));
        let leader = cluster.leader();
        let address = cluster.process(leader).unwrap().address;

        let (driver, answered) = (Driver::start().unwrap(), Arc::new(AtomicU32::new(0)));
        let repeat = |mut config: TlsConfig| {
            config.check_servers = false;
            let tls = Tls::new(config).unwrap();
            let (refused, answered) = (Arc::new(AtomicU32::new(0)), answered.clone());
            let count = refused.clone();
            driver.handle().spawn(async move {
                loop {
                    let is_refused = ask(address, &tls).await.is_empty();
                    let counter = if is_refused { &count } else { &answered };
                    counter.fetch_add(1, Ordering::Relaxed);
                }
            });
            refused
        };
        let expired = |it: &mut CertificateParams| it.not_after = date_time_ymd(2020, 1, 1);
        let revoked = |it: &mut CertificateParams| it.serial_number = Some(SerialNumber::from(66));
        let refused = [
            repeat(other.issue("foreign", &[])),
            repeat(authority.issue_with("expired", &[], expired)),
            repeat(authority.issue_with("revoked", &[], revoked)),
        ];
        let mut puts = 0;
        while puts < 100 || refused.iter().any(|count| count.load(Ordering::Relaxed) < 10) {
            cluster.put(leader, "key", &puts.to_string());
            puts += 1;
        }
        assert_eq!(answered.load(Ordering::Relaxed), 0);
        assert_eq!(cluster.leader(), leader);
        let valid = Tls::new(authority.issue("valid", &[])).unwrap();
        let answer = driver.handle().block_on(ask(address, &valid));
        assert!(answer.starts_with(b"HTTP/1.1 200 OK"));
    }
}
