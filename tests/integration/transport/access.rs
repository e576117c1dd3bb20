//! Each way into a transport needs a secret, a CA or a trusted network, unless only this machine can take it.

use super::support::*;
use raftwire::tls::Tls;
use raftwire::transport::{Cleartext, Listener, Secret};
use raftwire_testkit::authority::Authority;
use std::assert_matches;
use tokio::net::TcpListener;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// Starts a transport with the default settings, except for those that `set` changes.
fn start(set: impl FnOnce(&mut TransportConfig)) -> Member {
    let mut config = TransportConfig::new(MemberId(1), ClusterId(7));
    set(&mut config);
    Member::of(config)
}

/// Returns whether a way has opened. A refusal must name the three remedies.
#[track_caller]
fn is_open<T>(result: Result<T, impl ToString>) -> bool {
    let Some(text) = result.err().map(|error| error.to_string()) else { return true };
    let remedies = ["TransportConfig::secret", "TlsConfig::ca", "TransportConfig::trusts_network"];
    assert!(remedies.iter().all(|remedy| text.contains(remedy)), "{text}");
    false
}

/// Tries `serve` on loopback and beyond it, `share` and `acceptor`.
async fn open_ways(set: impl FnOnce(&mut TransportConfig)) -> [bool; 4] {
    let Member { transport, .. } = &start(set);
    let serve = |address| is_open(transport.serve(std::net::TcpListener::bind(address).unwrap()));
    let shared = transport.share(TcpListener::bind("127.0.0.1:0").await.unwrap());
    [serve("127.0.0.1:0"), serve("0.0.0.0:0"), is_open(shared), is_open(transport.acceptor())]
}

fn without_ca(authority: &Authority) -> Tls {
    let mut config = authority.member().config().clone();
    config.server_ca = config.ca.take();
    Tls::new(config).unwrap()
}

fn from_rustls() -> Tls {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let provider = Arc::new(aws_lc_rs::default_provider());
    let server = ServerConfig::builder_with_provider(provider.clone());
    let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let client =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client = client.unwrap().with_root_certificates(RootCertStore::empty());
    let server = server.with_single_cert(vec![own.cert.into()], key.into()).unwrap();
    Tls::from_rustls(server, client.with_no_client_auth())
}

#[tokio::test]
async fn only_loopback_opens_without_a_guard() {
    const LOOPBACK: [bool; 4] = [true, false, false, false];
    let authority = Authority::new();
    assert_eq!(open_ways(|_| ()).await, LOOPBACK);
    assert_eq!(open_ways(|it| it.secret = Some(Secret::new("x").optional())).await, LOOPBACK);
    assert_eq!(open_ways(|it| it.tls = Some(without_ca(&authority))).await, LOOPBACK);
    assert_eq!(open_ways(|it| it.tls = Some(from_rustls())).await, LOOPBACK);
}

#[tokio::test]
async fn each_guard_opens_all_ways() {
    let authority = Authority::new();
    assert_eq!(open_ways(|it| it.secret = Some(Secret::new("x"))).await, [true; 4]);
    assert_eq!(open_ways(|it| it.tls = Some(authority.member())).await, [true; 4]);
    assert_eq!(open_ways(|it| it.trusts_network = true).await, [true; 4]);
}

#[tokio::test]
async fn a_ca_guards_no_way_that_admits_clients_without_tls() {
    let authority = Authority::new();
    let set = |it: &mut TransportConfig| {
        (it.tls, it.cleartext) = (Some(authority.member()), Cleartext::Allow);
    };
    assert_eq!(open_ways(set).await, [true, true, false, false]);
    let (member, listener) = (start(set), TcpListener::bind("0.0.0.0:0").await.unwrap());
    assert!(!is_open(member.transport.listen(Listener::Tcp(listener), false)));
    assert!(!is_open(member.transport.accept(Box::new(tokio::io::duplex(1).0), None)));
}

#[tokio::test]
async fn accept_needs_a_guard_and_counts_a_ca_only_with_one_of_its_certificates() {
    let accepts = |member: Member| {
        let from = Some(([127, 0, 0, 1], 1).into());
        is_open(member.transport.accept(Box::new(tokio::io::duplex(1).0), from))
    };
    assert!(!accepts(start(|_| ())));
    assert!(accepts(start(|it| it.secret = Some(Secret::new("x")))));
    assert!(accepts(start(|it| it.trusts_network = true)));

    let authority = Authority::new();
    let (tls, member) = (authority.member(), start(|it| it.tls = Some(authority.member())));
    let of_users = Authority::new().member();
    let handshakes = [
        (tls.clone(), &tls, true),
        (without_ca(&authority), &tls, false),
        (of_users.clone(), &of_users, false),
    ];
    for (server, client, is_member) in handshakes {
        let (near, far) = tokio::io::duplex(64 << 10);
        let accepting = server.accept(Box::new(far) as BoxSocket, None);
        let (accepted, _client) = tokio::join!(accepting, client.connect(near, "127.0.0.1"));
        let accepted = member.transport.accept(Box::new(accepted.unwrap()), None);
        assert_eq!(is_open(accepted), is_member);
    }
}

#[tokio::test]
async fn with_tls_a_url_without_it_is_an_error_by_default() {
    let authority = Authority::new();
    let member = start(|it| it.tls = Some(authority.member()));
    let added = member.transport.add_peer(MemberId(2), &[url("two")]);
    assert_matches!(added, Err(TransportError::Cleartext(_)));
}

#[tokio::test]
async fn accept_sees_a_new_list_of_revoked_certificates() {
    let authority = Authority::new();
    let mut own = authority.issue("own", &["127.0.0.1"]);
    own.crl = Some(authority.revoke(&[]));
    let member = start(|it| it.tls = Some(Tls::new(own).unwrap()));
    let peer = authority.issue_with("peer", &["127.0.0.1"], |it| it.serial_number = Some(7.into()));
    let (of_application, peer) = (authority.member(), Tls::new(peer).unwrap());
    for (revoked, is_member) in [(&[][..], true), (&[7], false)] {
        authority.revoke(revoked);
        let (near, far) = tokio::io::duplex(64 << 10);
        let accepting = of_application.accept(Box::new(far) as BoxSocket, None);
        let (accepted, _client) = tokio::join!(accepting, peer.connect(near, "127.0.0.1"));
        let accepted = member.transport.accept(Box::new(accepted.unwrap()), None);
        assert_eq!(is_open(accepted), is_member);
    }
}
