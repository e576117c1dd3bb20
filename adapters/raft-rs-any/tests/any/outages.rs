//! What an application sees of an outage.

use crate::cluster::Host;
use crate::old_network::old_server;
use crate::{Build, message};
use raft::eraftpb::MessageType::MsgHeartbeat;
use raftwire::transport::{Fault, PeerStatus, Transport};
use raftwire_raft_rs_any::{ClusterId, MemberId, Network, config};
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::until;
use std::net::TcpListener;
use std::sync::{Mutex, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;

async fn until_status(
    network: &Network<Build>,
    wanted: impl Fn(&PeerStatus) -> bool,
) -> PeerStatus {
    until(|| Some(network.transport().status(MemberId(26))).filter(&wanted)).await
}

fn metrics<M: raftwire::transport::TransportMessage>(transport: &Transport<M>) -> String {
    let registry = prometheus::Registry::new();
    registry.register(Box::new(transport.metrics())).unwrap();
    prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap()
}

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

    let text = metrics(host.network.transport());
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
    let network = Network::start(config(MemberId(1), ClusterId(7)), &Handle::current(), drop);
    let network = network.unwrap().with_old_network(move |message| drop(sender.send(message)));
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
    let network = host.network.with_old_network(drop);
    network.set_peer(26, port.address()).unwrap();
    assert_eq!(until_status(&network, |it| it.is_old).await.is_reachable, None);
}
