//! Which peers count as nodes of an old network. `shared_port.rs` has those with real servers.

use super::support::*;
use raftwire::tls::Tls;
use raftwire::transport::Secret;
use raftwire_testkit::authority::Authority;

const TWO: MemberId = MemberId(2);

fn detecting(endpoint: Endpoint, secret: Option<&str>) -> (Network, Member) {
    let (network, member) = dialing_with(endpoint, |it| it.secret = secret.map(Secret::new));
    member.transport.detect_old_peers();
    (network, member)
}

/// Returns the next verdict on member 2, or `None` if the `known` one stays for a minute.
async fn change(member: &Member, known: Option<bool>) -> Option<bool> {
    timeout(ms(60_000), member.transport.presumed_old_changed(TWO, known)).await.ok().flatten()
}

#[tokio::test(start_paused = true)]
async fn any_other_server_is_old_and_gets_only_probes() {
    let pages = ["200 OK", "204 No Content", "401 Unauthorized", "403 Forbidden", "404 Not Found"];
    let pages = pages.map(|status| responds(response(status, "", "")));
    let closes = Endpoint::Responds(Vec::new(), Some(ms(0)));
    // The last three begin like an alert of TLS.
    let raw =
        [&b"\0\0\0\x04\0\0\0\0\0"[..], b"\x15\0\0\0bad", b"\x15\x03ok", b"\x15"].map(responds);
    for server in pages.into_iter().chain(raw).chain([closes, Endpoint::Silent]) {
        for secret in [None, Some("a")] {
            let (network, member) = detecting(server.clone(), secret);
            member.send_all(&[heartbeat(1)]);
            assert_eq!(change(&member, None).await, Some(true));
            assert_eq!(change(&member, Some(true)).await, None);
            assert_eq!(member.recorder.events("Removed"), [""; 0]);
            assert!(network.requests().iter().all(|it| it.1.starts_with("GET /raft/probing")));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_verdict_follows_a_peer_to_raftwire_and_back() {
    let old = responds(response("404 Not Found", "", ""));
    let (network, one) = detecting(old.clone(), None);
    assert_eq!(change(&one, None).await, Some(true));
    let members = [one, Member::start(2, &network)];
    introduce(&network, &members);
    let [one, two] = &members;
    assert_eq!(change(one, Some(true)).await, Some(false));
    wait_until("all streams", || all_open(&one.peer(2))).await;

    // A process that ends may still accept a connection.
    network.set(&url("two"), Endpoint::Responds(Vec::new(), Some(ms(0))));
    two.transport.stop().await;
    sleep(ms(150)).await;
    network.set(&url("two"), Endpoint::Refuses);
    assert_eq!(change(one, Some(false)).await, None);
    network.set(&url("two"), old);
    sleep(ms(101)).await;
    assert_eq!(one.transport.is_old_peer(TWO), Some(true));
}

#[tokio::test(start_paused = true)]
async fn a_closed_port_is_old_for_a_member_with_a_port_of_its_own() {
    let (_, member) = detecting(Endpoint::Refuses, None);
    member.transport.serve(std::net::TcpListener::bind("127.0.0.1:0").unwrap()).unwrap();
    assert_eq!(change(&member, None).await, Some(true));
}

#[tokio::test(start_paused = true)]
async fn a_release_without_greetings_is_not_old() {
    let time = r#"{"OK":true,"Now":"2026-11-21T02:36:44Z"}"#;
    let (network, member) = detecting(responds(response("200 OK", "", time)), None);
    assert_eq!(change(&member, None).await, Some(false));
    wait_until("a stream", || network.requests().iter().any(|it| it.1.contains("stream"))).await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_secret_or_cluster_makes_no_peer_old() {
    let cases =
        [(Some("a"), Some("b"), 7), (Some("a"), None, 7), (None, Some("b"), 7), (None, None, 8)];
    for (own, other, cluster) in cases {
        let two = Member::of(config_with(2, |config| {
            (config.secret, config.cluster) = (other.map(Secret::new), ClusterId(cluster));
        }));
        let (_, one) = detecting(Endpoint::Member(two.transport.clone()), own);
        assert_eq!(change(&one, None).await, Some(false));
        assert_eq!(change(&one, Some(false)).await, None);
    }
}

#[tokio::test]
async fn a_refused_certificate_makes_no_peer_old() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (_two, url) = Member::listening(config_with(2, |it| it.tls = Some(authority.member())));
    let mut untrusted = other.issue("untrusted", &["127.0.0.1"]);
    untrusted.check_servers = false;
    let distrusting = other.issue("distrusting", &["127.0.0.1"]);
    for tls in [untrusted, distrusting, authority.issue("elsewhere", &["127.0.0.9"])] {
        let (one, _) = Member::listening(config_with(1, |it| it.tls = Tls::new(tls).ok()));
        one.transport.detect_old_peers();
        one.transport.add_peer(TWO, std::slice::from_ref(&url)).unwrap();
        assert_eq!(change(&one, None).await, Some(false));
        assert!(timeout(ms(700), change(&one, Some(false))).await.is_err());
        assert_eq!(one.recorder.events("opened"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_with_open_streams_stays_new_whatever_a_dial_finds() {
    let closes = Endpoint::Responds(Vec::new(), Some(ms(0)));
    for bad in [closes, Endpoint::Silent, responds(response("503 Busy", "", ""))] {
        let (network, [one, _two]) = network_and_pair().await;
        one.transport.detect_old_peers();
        network.set(&url("two"), bad);
        for _ in 0..100 {
            one.send_errors(&[proposal(100_000)]);
            sleep(ms(100)).await;
            assert_ne!(one.transport.is_old_peer(TWO), Some(true));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_closes_after_the_handshake_keeps_the_verdict() {
    let (network, secure) = (Network::default(), "https://two:2380".parse().unwrap());
    network.set(&secure, responds(response("404 Not Found", "", "")));
    let one = Member::start(1, &network);
    one.transport.detect_old_peers();
    one.transport.add_peer(TWO, std::slice::from_ref(&secure)).unwrap();
    assert_eq!(change(&one, None).await, Some(true));
    for bad in [Endpoint::Responds(Vec::new(), Some(ms(0))), Endpoint::Silent] {
        network.set(&secure, bad);
        assert_eq!(change(&one, Some(true)).await, None);
    }
}
