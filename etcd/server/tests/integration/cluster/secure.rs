//! Clusters whose members use TLS.

use raftwire::tls::Tls;
use raftwire_etcd::messages::{AuthUserAddRequest, AuthUserGrantRoleRequest, UserAddOptions};
use raftwire_memberkit::{Cluster, Site, http_status, tls_flags, tunnel, wait};
use raftwire_testkit::authority::Authority;

/// Issues the members' certificates, and starts members that check them.
fn start(authority: &Authority, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::linked(3, "https", &[flags, &["--peer-client-cert-auth"]].concat());
    for site in &mut cluster.members {
        authority.issue(&site.name, &["127.0.0.1"]);
        site.flags.extend(tls_flags(authority, "peer-", &site.name));
    }
    cluster.run_ours()
}

#[test]
fn a_member_with_a_foreign_certificate_cannot_join_in() {
    let authority = Authority::new();
    let cluster = start(&authority, &[]);
    let (leader, follower) = (cluster.leader(), cluster.follower());

    // The follower returns with a certificate that another CA has signed.
    cluster.kill(follower);
    let (stranger, name) = (Authority::new(), &cluster[follower].name);
    stranger.issue(name, &["127.0.0.1"]);
    for file in ["crt", "key"].map(|kind| format!("{name}.{kind}")) {
        std::fs::copy(stranger.path(&file), authority.path(&file)).unwrap();
    }
    cluster.start_member(follower);
    cluster[leader].wait_for_log("the TLS handshake failed: invalid peer certificate");
    cluster[leader].put("key", "value");
    // Without a leader it does not serve clients.
    assert!(cluster[follower].process().unwrap().client().is_none());

    // With a valid one it follows again, without a restart.
    authority.issue(name, &["127.0.0.1"]);
    cluster.leader();
    cluster.assert_equal();
}

/// Starts a member whose clients need certificates.
fn start_alone(authority: &Authority) -> Site {
    authority.issue("server", &["127.0.0.1"]);
    Site::alone_with(&["--client-cert-auth"], |site| {
        site.flags.extend(tls_flags(authority, "", "server"));
        site.flags.push(format!("--listen-client-urls=https://{}", site.client_address));
    })
}

#[test]
fn a_call_from_a_gateway_lacks_the_user_of_the_certificate() {
    let authority = Authority::new();
    let site = start_alone(&authority);
    let mut config = authority.issue("root", &[]);
    config.protocols = vec!["h2".to_owned()];
    let client = tunnel(site.client_address.clone(), Tls::new(config).unwrap());
    wait(async {
        let (root, options) = ("root".to_owned(), Some(UserAddOptions { no_password: true }));
        let add = AuthUserAddRequest { name: root.clone(), options, ..Default::default() };
        let grant = AuthUserGrantRoleRequest { user: root.clone(), role: root };
        client.call::<_, ()>("Auth/UserAdd", add).await.unwrap();
        client.call::<_, ()>("Auth/UserGrantRole", grant).await.unwrap();
        client.call::<_, ()>("Auth/AuthEnable", ()).await.unwrap();
        client.range("key", false).await.unwrap();
        let refusal =
            client.with("grpcgateway-accept", "*/*").range("key", false).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: user name is empty");
    });
}

#[test]
fn a_watch_lasts_as_long_as_the_user_of_its_certificate_has_the_right() {
    let authority = Authority::new();
    let site = start_alone(&authority);
    let [root, ann] = ["root", "ann"].map(|name| {
        let mut config = authority.issue(name, &[]);
        config.protocols = vec!["h2".to_owned()];
        tunnel(site.client_address.clone(), Tls::new(config).unwrap())
    });
    wait(async {
        for name in ["root", "ann"] {
            let options = Some(UserAddOptions { no_password: true });
            let add = AuthUserAddRequest { name: name.into(), options, ..Default::default() };
            let grant = AuthUserGrantRoleRequest { user: name.into(), role: "root".into() };
            root.call::<_, ()>("Auth/UserAdd", add).await.unwrap();
            root.call::<_, ()>("Auth/UserGrantRole", grant).await.unwrap();
        }
        let mut watch = ann.watch("key").await;
        root.call::<_, ()>("Auth/AuthEnable", ()).await.unwrap();
        root.set("key", "shown").await.unwrap();
        assert_eq!(watch.message().await.unwrap().unwrap().events.len(), 1);
        let delete = raftwire_etcd::messages::AuthUserDeleteRequest { name: "ann".into() };
        root.call::<_, ()>("Auth/UserDelete", delete).await.unwrap();
        root.set("key", "secret").await.unwrap();
        assert_eq!(watch.message().await.unwrap_err().message(), "etcdserver: permission denied");
    });
}

#[test]
fn the_certificate_of_a_client_need_not_name_its_address() {
    let authority = Authority::new();
    let site = start_alone(&authority);
    let tls = Tls::new(authority.issue("client", &["192.0.2.1"])).unwrap();
    let url = format!("https://{}", site.client_address);
    assert_eq!(http_status(&url, Some(&tls), "/livez", ""), Some(200));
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
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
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
        let list = format!("--peer-crl-file={}", authority.revoke(&[66]).display());
        // Use etcd's default election timeout, so that one slow fsync causes no election.
        let cluster = start(&authority, &[&list, "--election-timeout=1000"]);
        let leader = cluster.leader();
        let address: SocketAddr = cluster[leader].peer_address.parse().unwrap();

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
            cluster[leader].put("key", puts.to_string());
            puts += 1;
            assert_eq!(answered.load(Ordering::Relaxed), 0);
        }
        assert_eq!(cluster.leader(), leader);
        let valid = Tls::new(authority.issue("valid", &[])).unwrap();
        let answer = driver.handle().block_on(ask(address, &valid));
        assert!(answer.starts_with(b"HTTP/1.1 200 OK"));
    }
}
