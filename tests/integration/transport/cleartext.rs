//! Each way to a connection without TLS, under each value of `TransportConfig::cleartext`.

use super::support::*;
use raftwire::transport::{Cleartext, Listener};
use raftwire_testkit::authority::Authority;
use tokio::net::{TcpListener, TcpStream};

const WARNING: &str = "traffic is not encrypted";

fn https(host: &str) -> PeerUrl {
    format!("https://{host}:2380").parse().unwrap()
}

fn with_tls(authority: &Authority, cleartext: Cleartext) -> TransportConfig {
    config_with(1, |it| (it.tls, it.cleartext) = (Some(authority.member()), cleartext))
}

fn without_tls(cleartext: Cleartext) -> TransportConfig {
    config_with(1, |config| config.cleartext = cleartext)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, TransportError>, expected: &str) {
    let Err(TransportError::Cleartext(text)) = result else { panic!("not refused: {expected}") };
    assert!(text.contains(expected), "{text}");
}

async fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn refuses_each_url_without_tls() {
    let (authority, network) = (Authority::new(), Network::default());
    let mut config = with_tls(&authority, Cleartext::Refuse);
    let member = Member::dialing(config.clone(), Arc::new(network.clone()));
    member.add_undialed_peer(2);
    let urls = [https("two"), url("two")];
    for set in
        [Transport::add_peer, Transport::add_remote, Transport::set_peer, Transport::update_peer]
    {
        let expected = "member 2 has the URL http://two:2380 without TLS, although this member has a certificate. \
            Use https, or set TransportConfig::cleartext to Cleartext::Allow";
        assert_refused(set(&member.transport, MemberId(2), &urls), expected);
    }
    sleep(ms(5000)).await;
    assert_eq!(network.dials(), []);
    config.urls = vec![url("one")];
    assert_refused(Transport::<Message>::new(config), "member 1 has the URL http://one:2380");
}

#[tokio::test(start_paused = true)]
async fn does_not_dial_an_announced_url_without_tls() {
    let (authority, network) = (Authority::new(), Network::default());
    let config = with_tls(&authority, Cleartext::Refuse);
    let (member, tls) = (Member::dialing(config, Arc::new(network.clone())), authority.member());
    let (near, far) = tokio::io::duplex(64 << 10);
    let (accepted, client) =
        tokio::join!(tls.accept(Box::new(far) as BoxSocket, None), tls.connect(near, "127.0.0.1"));
    member.transport.accept(Box::new(accepted.unwrap()), None).unwrap();
    let mut client = client.unwrap();
    client.write_all(announcing(9, "http://nine:2380").as_bytes()).await.unwrap();
    read_head(&mut client).await;
    member.send_and_settle(&[control(MessageType::HEARTBEAT_RESP, 1, 9, 0)]).await;
    assert_eq!(member.recorder.events("http://nine:2380 without TLS").len(), 1);
    assert_eq!(network.dials(), []);
    assert_refused(member.transport.adopt_remote(MemberId(9)), "http://nine:2380");
}

#[tokio::test(start_paused = true)]
async fn writes_to_a_dialed_socket_without_tls_only_if_the_setting_allows_it() {
    let authority = Authority::new();
    for (cleartext, url, expected) in [
        (
            Cleartext::Refuse,
            https("two"),
            "dial returned no TlsStream for member 2 at https://two:2380. Pass",
        ),
        (Cleartext::Warn, https("two"), "traffic is not encrypted: TransportConfig::dial returned"),
        (
            Cleartext::Warn,
            url("two"),
            "traffic is not encrypted: member 2 has the URL http://two:2380",
        ),
        (Cleartext::Allow, url("two"), WARNING),
    ] {
        let (near, far) = tokio::io::duplex(64 << 10);
        let member = Member::on_sockets(with_tls(&authority, cleartext), vec![Box::new(near)]);
        member.transport.add_remote(MemberId(2), &[url]).unwrap();
        member.send_all(&[heartbeat(0)]);
        let (written, _) = Client(far).read_for(ms(10)).await;
        assert_eq!(written.is_empty(), cleartext == Cleartext::Refuse, "{expected}");
        let events = member.recorder.events(expected).len();
        assert_eq!(events, usize::from(cleartext != Cleartext::Allow), "{expected}");
    }
}

#[tokio::test]
async fn accepts_without_tls_only_if_the_setting_allows_it() {
    let authority = Authority::new();
    for cleartext in [Cleartext::Refuse, Cleartext::Warn, Cleartext::Allow] {
        let mut announces_tls = without_tls(cleartext);
        announces_tls.urls = vec![https("one")];
        for config in [with_tls(&authority, cleartext), announces_tls] {
            let (member, listener) = (Member::of(config), listener().await);
            let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let accepted =
                member.transport.accept(Box::new(listener.accept().await.unwrap().0), None);
            let listened = member.transport.listen(Listener::Tcp(listener), false);
            if cleartext == Cleartext::Refuse {
                assert_refused(accepted, "Transport::accept got a socket that is no TlsStream");
                assert_refused(listened, "a listener has no TLS");
            } else {
                accepted.and(listened).unwrap();
            }
            settle().await;
            let warnings = member.recorder.events(WARNING).len();
            assert_eq!(warnings, if cleartext == Cleartext::Warn { 2 } else { 0 });
        }
    }
}

#[tokio::test]
async fn refuses_nothing_in_a_cluster_that_agrees() {
    let authority = Authority::new();
    for tls in [None, Some(authority.member())] {
        for cleartext in [Cleartext::Refuse, Cleartext::Warn] {
            let set = |it: &mut TransportConfig| (it.tls, it.cleartext) = (tls.clone(), cleartext);
            for member in super::tcp::pair_over_tcp(set).await.0 {
                assert_eq!(member.recorder.events(WARNING), [""; 0]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_with_its_own_tls_refuses_a_url_without_it() {
    let member = Member::with(1, &Network::default(), |config| {
        (config.urls, config.cleartext) = (vec![https("one")], Cleartext::Refuse);
    });
    let expected = "http://two:2380 without TLS, although this member has a URL with TLS";
    assert_refused(member.transport.add_peer(MemberId(2), &[url("two")]), expected);
    member.transport.add_peer(MemberId(2), &[https("two")]).unwrap();
}

#[test]
fn refuses_a_url_with_tls_that_it_cannot_dial() {
    let transport = Transport::<Message>::new(without_tls(Cleartext::Refuse)).unwrap();
    let expected = "member 2 has the URL https://two:2380, which needs TransportConfig::tls";
    assert_refused(transport.add_peer(MemberId(2), &[https("two")]), expected);
}
