//! What an application sees of an outage.

use crate::cluster::Host;
use crate::old_network::{http_server, old_server};
use crate::{Build, message};
use raft::eraftpb::MessageType::MsgHeartbeat;
use raftwire::transport::{
    Fault, GroupRouter, Metrics, PeerStatus, Secret, Transport, TransportConfig,
};
use raftwire_raft_rs_any::{ClusterId, GroupId, MemberId, Network, config};
use raftwire_testkit::links::Links;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::until;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;

async fn until_status(
    network: &Network<Build>,
    wanted: impl Fn(&PeerStatus) -> bool,
) -> PeerStatus {
    until(|| Some(network.transport().status(MemberId(26))).filter(&wanted)).await
}

fn without_port(change: impl FnOnce(&mut TransportConfig)) -> Network<Build> {
    let mut config = config(MemberId(1), ClusterId(7));
    change(&mut config);
    Network::start(config, &Handle::current(), drop).unwrap()
}

const fn is_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
const _: () = is_unwind_safe::<Metrics>();

/// The lines of all tests. This program has no subscriber of `tracing`.
struct Lines(Mutex<Vec<String>>);

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.lock().unwrap().push(record.args().to_string());
    }

    fn flush(&self) {}
}

#[tokio::test]
async fn a_wrong_cluster_shows_in_the_status_the_log_the_metrics_and_a_call() {
    static LINES: Lines = Lines(Mutex::new(Vec::new()));
    log::set_logger(&LINES).unwrap();
    log::set_max_level(log::LevelFilter::Warn);
    let host = Host::<Build>::start(1, |_| ());
    let Host { url, network: _other, .. } =
        Host::<Build>::start(26, |it| it.cluster = ClusterId(17));
    host.network.set_peer(26, &url).unwrap();

    let status = until_status(&host.network, |it| it.is_reachable == Some(false)).await;
    let difference = "its cluster id is 17, and ours is 7";
    let reason = format!("the peer belongs to another cluster (dialed {url}: {difference})");
    assert_eq!((status.fault, status.reason.as_ref()), (Some(Fault::Settings), Some(&reason)));
    assert!(!Fault::Settings.is_transient());

    let parts = ["peer=26 ", &format!("address={url} "), difference];
    let is_it = |line: &String| parts.iter().all(|part| line.contains(part));
    until(|| LINES.0.lock().unwrap().iter().any(is_it).then_some(())).await;

    let error = host.network.set_peer(5, "a\nb").unwrap_err().to_string();
    let line = format!("cannot add a peer peer=5 error={error:?}");
    assert!(LINES.0.lock().unwrap().iter().any(|it| it.contains(&line)), "{line}");

    let text = host.network.transport().metrics().to_text();
    for line in [
        r#"raftwire_peer_reachable{Remote="1a",Node="26"} 0"#,
        r#"raftwire_peer_misconfigured{Remote="1a",Node="26"} 1"#,
        r#"raftwire_queued_bytes{To="1a",Class="append",Node="26"} 0"#,
    ] {
        assert!(text.contains(line), "{line} is missing in {text}");
    }

    let call = host.network.transport().call(MemberId(26), "ask", "".into(), Duration::MAX);
    let error = call.await.unwrap_err().to_string();
    assert_eq!(error, format!("call \"ask\" to member 26 failed: {reason}"));
}

#[tokio::test]
async fn a_wrong_address_shows_in_the_metrics_although_the_peer_dials() {
    let [one, two, three] = [1, 2, 3].map(|id| Host::<Build>::start(id, |_| ()));
    one.network.set_peer(2, &three.url).unwrap();
    two.network.set_peer(1, &one.url).unwrap();
    let shows = async |is_misconfigured: u8| {
        let lines = [("reachable", 1 - is_misconfigured), ("misconfigured", is_misconfigured)]
            .map(|(name, value)| format!(r#"raftwire_peer_{name}{{Remote="2",Node="2"}} {value}"#));
        let text = || Some(one.network.transport().metrics().to_text());
        until(|| text().filter(|text| lines.iter().all(|line| text.contains(line)))).await;
    };
    shows(1).await;
    one.network.set_peer(2, &two.url).unwrap();
    shows(0).await;
}

#[tokio::test]
async fn another_dialect_is_named() {
    let host = Host::<Build>::start(1, |_| ());
    let other = Host::<Build>::start(26, |it| it.has_groups = true);
    other.network.set_peer(1, &host.url).unwrap();
    host.network.set_peer(26, &other.url).unwrap();
    let reason = until_status(&host.network, |it| it.reason.is_some()).await.reason.unwrap();
    assert!(
        reason.contains(r#"its dialect is "raft-rs, groups", and ours is "raft-rs""#),
        "{reason}"
    );
}

#[tokio::test]
async fn a_node_on_the_old_network_is_reachable_while_its_server_answers() {
    let (port, (sender, old)) = (ReservedPort::new(), mpsc::channel());
    let network = without_port(|_| ()).with_old(move |message| drop(sender.send(message)));
    let server = old_server(&TcpListener::bind(port.address()).unwrap());
    network.set_peer(26, port.address()).unwrap();
    assert!(until_status(&network, |it| it.is_reachable == Some(true)).await.is_old);

    network.transport().cut_to(MemberId(26));
    network.send([message(MsgHeartbeat, 1, 26)]);
    assert!(old.try_recv().is_err());
    network.transport().mend_peer(MemberId(26));
    network.send([message(MsgHeartbeat, 1, 26)]);
    assert!(old.try_recv().is_ok());

    server.abort();
    let is_dead = |it: &PeerStatus| it.is_reachable == Some(false);
    let dead = until_status(&network, is_dead).await;
    assert_eq!((dead.is_old, dead.fault, dead.carried), (true, Some(Fault::Network), 0));
}

#[tokio::test]
async fn a_closed_port_of_its_own_says_nothing_about_an_old_node() {
    let (host, port) = (Host::<Build>::start(1, |_| ()), ReservedPort::new());
    let network = host.network.with_old(drop);
    network.set_peer(26, port.address()).unwrap();
    assert_eq!(until_status(&network, |it| it.is_old).await.is_reachable, None);
}

#[tokio::test]
async fn a_node_that_has_run_raftwire_is_unreachable_once_its_own_port_closes() {
    let (host, port) = (Host::<Build>::start(1, |_| ()), ReservedPort::new());
    let network = host.network.with_old(drop);
    let peer = Host::<Build>::on(TcpListener::bind(port.address()).unwrap(), 26, |_| ());
    network.set_peer(26, port.address()).unwrap();
    until_status(&network, |it| it.is_reachable == Some(true)).await;
    peer.network.transport().abort();
    let dead = until_status(&network, |it| it.is_old && it.reason.is_some()).await;
    assert_eq!((dead.is_reachable, dead.fault), (Some(false), Some(Fault::Network)));
}

#[tokio::test]
async fn a_proxy_without_its_server_is_neither_reachable_nor_misconfigured() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let _proxy = http_server(&listener, b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n");
    for network in [
        without_port(|_| ()),
        without_port(|_| ()).with_old(drop),
        without_port(|it| it.secret = Some(Secret::new("right".repeat(8)))),
    ] {
        network.set_peer(26, listener.local_addr().unwrap()).unwrap();
        let status = until_status(&network, |it| it.is_reachable.is_some()).await;
        assert_eq!((status.is_reachable, status.fault), (Some(false), Some(Fault::Peer)));
    }
}

#[tokio::test]
async fn another_server_at_the_address_is_a_wrong_setting() {
    let (network, listener) = (without_port(|_| ()), TcpListener::bind("127.0.0.1:0").unwrap());
    let _server = old_server(&listener);
    network.set_peer(26, listener.local_addr().unwrap()).unwrap();
    let status = until_status(&network, |it| it.reason.is_some()).await;
    assert_eq!(status.fault, Some(Fault::Settings), "{status:?}");
}

#[tokio::test]
async fn an_old_node_stays_reachable_while_its_second_address_is_closed() {
    let (listener, closed) = (TcpListener::bind("127.0.0.1:0").unwrap(), ReservedPort::new());
    let (network, _server) = (without_port(|_| ()).with_old(drop), old_server(&listener));
    let urls = [listener.local_addr().unwrap(), closed.address()];
    let urls = urls.map(|it| format!("http://{it}").parse().unwrap());
    network.transport().set_peer(MemberId(26), &urls).unwrap();
    until_status(&network, |it| it.is_reachable == Some(true)).await;
    // Each call dials both addresses.
    for _ in 0..3 {
        let call = network.transport().call(MemberId(26), "ask", "".into(), Duration::MAX);
        let error = call.await.unwrap_err().to_string();
        assert!(urls.iter().all(|url| error.contains(&url.to_string())), "{error}");
        assert_eq!(network.transport().status(MemberId(26)).is_reachable, Some(true));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_groups_that_send_to_a_dead_host_hear_of_it() {
    let mut config = config(MemberId(1), ClusterId(7));
    config.has_groups = true;
    Links::new(100, Duration::from_millis(1)).configure(&mut config);
    let (transport, router) = (Transport::new(config).unwrap(), Arc::new(GroupRouter::new()));
    transport.start(router.clone(), &Handle::current()).unwrap();
    let (sender, reports) = mpsc::channel();
    let networks = Vec::from_iter((0..2000).map(|group| {
        let sender = sender.clone();
        let deliver = move |_| sender.send(group).unwrap();
        let network =
            Network::<Build>::new(&transport, GroupId(group), &Handle::current(), deliver);
        router.insert(GroupId(group), network.handler());
        network
    }));
    networks[0].set_peer(2, Links::address(2)).unwrap();
    for network in &networks[..200] {
        network.send([message(MsgHeartbeat, 1, 2)]);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    let mut reports = Vec::from_iter(reports.try_iter());
    reports.sort_unstable();
    assert!(reports == Vec::from_iter(0..200), "{} reports", reports.len());
}
