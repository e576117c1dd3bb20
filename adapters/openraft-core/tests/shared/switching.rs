//! A node that switches between an old network and raftwire. `adapters/switch-tests` does so with processes.
//!
//! The tests of each release implement openraft's trait of a client for [`Stuck`].

use super::cluster::{MINUTE, Node, URL, WAIT, address, bind, config, put, settings, until};
use super::lines::Lines;
use super::outages::{refused_write, status, until_reachable_is};
use super::tls::trusting_itself;
use crate::adapter::tls::Tls;
use crate::adapter::transport::Secret;
use crate::adapter::{ClusterId, ErrorKind, GroupId, Host, HostConfig, Method, Serde, member_of};
use crate::store::Store;
use crate::{Network, Raft, RaftNetwork, Types, log};
use openraft::network::RPCOption;
use openraft::raft::VoteRequest;
use openraft::{BasicNode, RaftNetworkFactory, Vote};
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{self, AsyncWriteExt};
use tokio::net::TcpListener;

/// An old network that counts its requests, and never answers.
#[derive(Clone, Default)]
pub(crate) struct Stuck(Arc<AtomicUsize>);

impl Stuck {
    pub(crate) async fn request<T>(&self) -> T {
        self.0.fetch_add(1, SeqCst);
        pending().await
    }

    async fn is_asked(&self) {
        raftwire_testkit::until(|| (self.0.load(SeqCst) > 0).then_some(())).await;
    }
}

impl RaftNetworkFactory<Types> for Stuck {
    type Network = Self;

    /// Takes longer than openraft waits for an append.
    async fn new_client(&mut self, _: u64, _: &BasicNode) -> Self {
        tokio::time::sleep(Duration::from_millis(config().heartbeat_interval + 50)).await;
        self.clone()
    }
}

/// The port of node 1. Without a host, it is an HTTP server that has no route.
struct Port {
    node: BasicNode,
    host: Arc<Mutex<Option<Host>>>,
}

impl Port {
    async fn open() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = BasicNode::new(listener.local_addr().unwrap());
        let port = Self { node, host: Arc::default() };
        let host = port.host.clone();
        tokio::spawn(async move {
            while let Ok((mut socket, from)) = listener.accept().await {
                if let Some(host) = &*host.lock().unwrap() {
                    host.transport().accept(Box::new(socket), Some(from)).unwrap();
                    continue;
                }
                tokio::spawn(async move {
                    socket
                        .write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
                        .await?;
                    io::copy(&mut socket, &mut io::sink()).await
                });
            }
        });
        port
    }

    async fn switch(&self) -> Node {
        let host = Host::unbound(settings(1).address(&self.node.addr).trusts_network()).unwrap();
        let node = Node::start(1, &host, 0, log()).await;
        *self.host.lock().unwrap() = Some(host);
        node
    }

    async fn go_back(&self, node: Node) {
        *self.host.lock().unwrap() = None;
        node.stop().await;
    }
}

/// Starts node 0.
async fn with_old(settings: HostConfig, old: &Stuck) -> Node {
    raftwire_testkit::deadline();
    let (host, log, store) = (bind(settings), log(), Store::default());
    let network: Network = host.network_with(GroupId(0), Serde);
    let both = network.with_old(old.clone());
    let raft = Raft::new(0, Arc::new(config()), both, log.clone(), store.clone()).await.unwrap();
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde).with_timeout(MINUTE);
    Node { id: 0, host, raft, network, log, store, forwarder }
}

/// Returns settings with a secret, and with TLS that trusts only its own new certificate.
fn guarded(settings: HostConfig, folder: &tempfile::TempDir, secret: &str) -> HostConfig {
    with_secret(settings.tls(Tls::new(trusting_itself(folder)).unwrap()), secret)
}

fn with_secret(settings: HostConfig, secret: &str) -> HostConfig {
    settings.secret(Secret::new(secret.repeat(8)))
}

#[tokio::test]
async fn open_appends_follow_a_node_both_ways() {
    Lines::collect();
    let (old, port) = (Stuck::default(), Port::open().await);
    let leader = with_old(settings(0), &old).await;
    leader.found([(0, address(&leader.host))]).await;
    until(async || leader.raft.add_learner(1, port.node.clone(), false).await).await;
    // A heartbeat and an append.
    raftwire_testkit::until(|| (old.0.load(SeqCst) >= 2).then_some(())).await;
    let before = until_reachable_is(&leader.host, 1, true).await;
    assert_eq!((before.is_old, before.carried), (true, 0));
    leader.host.transport().cut_to(member_of(&1));
    assert!(!leader.host.call(&1u64, URL, &(), MINUTE).await.unwrap_err().is_old_peer());
    leader.host.transport().mend_peer(member_of(&1));

    let learner = port.switch().await;
    learner.applied(leader.put("color", "blue").await).await;
    old.0.store(0, SeqCst);
    learner.applied(learner.put("color", "red").await).await;
    assert_eq!(old.0.load(SeqCst), 0);
    let after = status(&leader.host, 1);
    assert!(!after.is_old && after.carried > 0, "{after:?}");
    assert_eq!(Lines::count("refused a", ""), 0, "{}", Lines::text());

    port.go_back(learner).await;
    leader.put("color", "green").await;
    old.is_asked().await;
}

#[tokio::test]
async fn an_open_snapshot_begins_again_on_the_other_network() {
    let (old, port) = (Stuck::default(), Port::open().await);
    let leader = with_old(settings(0), &old).await;
    leader.found([(0, address(&leader.host))]).await;
    let written = leader.forwarder.write(put("color", "blue")).await.unwrap().log_id;
    leader.raft.trigger().snapshot().await.unwrap();
    let vote = leader.raft.wait(WAIT).snapshot(written, "a snapshot").await.unwrap().vote;
    let mut client = leader.network.with_old(old.clone()).new_client(1, &port.node).await;
    let mut send = async || {
        let snapshot = leader.raft.get_snapshot().await.unwrap().unwrap();
        let sent = client.full_snapshot(vote, snapshot, pending(), RPCOption::new(MINUTE));
        tokio::time::timeout(MINUTE, sent).await.unwrap().map_err(|error| error.to_string())
    };
    let (sent, learner) = tokio::join!(send(), async {
        old.is_asked().await;
        port.switch().await
    });
    assert!(sent.unwrap_err().contains("node 1: it has left the old network"));
    until(send).await;
    learner.applied(written.index).await;
    assert_eq!(old.0.load(SeqCst), 1);
}

#[tokio::test]
async fn a_slow_factory_does_not_use_up_the_time_of_a_vote() {
    let (old, port) = (Stuck::default(), Port::open().await);
    let node = with_old(settings(0), &old).await;
    let mut both = node.network.with_old(old.clone());
    let url = BasicNode::new(format!("http://{}/", port.node.addr));
    both.new_client(1, &url).await;
    raftwire_testkit::until(|| node.host.transport().is_old_peer(member_of(&1))?.then_some(()))
        .await;
    let (mut client, option) =
        (both.new_client(1, &url).await, RPCOption::new(Duration::from_millis(10)));
    tokio::select! {
        answer = client.vote(VoteRequest::new(Vote::new(4, 0), None), option) => panic!("{answer:?}"),
        () = old.is_asked() => {}
    }
}

#[tokio::test]
async fn a_forwarder_tells_that_the_leader_is_old() {
    let (learner, port) = (with_old(settings(0), &Stuck::default()).await, Port::open().await);
    let leader = port.switch().await;
    leader.found([(1, port.node.clone())]).await;
    until(async || leader.raft.add_learner(0, address(&learner.host), false).await).await;
    learner.applied(learner.put("color", "blue").await).await;

    port.go_back(leader).await;
    let read = learner.forwarder.ensure_linearizable().await.unwrap_err();
    let write = learner.forwarder.write(put("color", "red")).await.unwrap_err();
    let call = learner.host.call(&1u64, URL, &(), MINUTE).await.unwrap_err();
    for error in [read, write, call] {
        assert!(error.is_old_peer() && !error.may_have_run(), "{error}");
        assert_eq!(error.kind(), ErrorKind::Unsupported);
    }
}

#[tokio::test]
async fn a_node_that_refuses_the_secret_or_the_certificate_is_not_old() {
    let folders = [0, 1].map(|_| tempfile::tempdir().unwrap());
    let secrets = [(0, "right"), (1, "wrong")].map(|(id, it)| with_secret(settings(id), it));
    let certificates = [0, 1].map(|id| guarded(settings(id), &folders[id], "right"));
    for ([own, other], cause) in [(secrets, "secret"), (certificates, "certificate")] {
        let (old, other) = (Stuck::default(), bind(other));
        let node = with_old(own, &old).await;
        let mut client = node.network.with_old(old.clone()).new_client(1, &address(&other)).await;
        let vote = client.vote(VoteRequest::new(Vote::new(4, 0), None), RPCOption::new(MINUTE));
        tokio::select! {
            answer = vote => drop(answer.unwrap_err()),
            () = old.is_asked() => panic!("a fallback at a refused {cause}"),
        }
        let error = node.host.call(&1u64, URL, &(), MINUTE).await.unwrap_err();
        assert!(!error.is_old_peer() && error.to_string().contains(cause), "{error}");
        assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    }
}

#[tokio::test]
async fn a_forwarder_tells_a_wrong_secret_from_a_timeout() {
    Lines::collect();
    let other = bind(with_secret(settings(12), "wrong"));
    let error = refused_write(with_secret(settings(0), "right"), &other).await;
    assert!(error.contains("node 12: the peer has another secret"), "{error}");
    // The proof of a secret does not name its sender.
    let refusals = |part| Lines::count("refused a request", part);
    assert_eq!((refusals("secret") > 0, refusals("peer=")), (true, 0), "{}", Lines::text());
}

#[tokio::test]
async fn a_forwarder_tells_that_its_leader_refuses_it() {
    let port = raftwire_testkit::port::ReservedPort::new();
    let first = |secret| Host::bind(with_secret(settings(0), secret), port.address()).unwrap();
    let [second, third] = [1, 2].map(|id| bind(with_secret(settings(id), "right")));
    let hosts = [first("right"), second, third];
    let nodes = super::cluster::group(&hosts, 0, 0).await;
    nodes[0].stop().await;
    let _other = first("wrong");
    until(async || {
        let error = nodes[1].failed_write(100).await;
        (error.kind() == ErrorKind::Refused).ok_or(error)
    })
    .await;
}

#[tokio::test]
async fn a_node_learns_its_id_when_it_joins() -> Result<(), crate::adapter::BoxError> {
    const NEW_ID: Method<(), u64> = Method::new("new id", Serde);
    let folder = tempfile::tempdir()?;
    let settings = guarded(HostConfig::without_id(ClusterId(7)), &folder, "right");
    let leader = Node::start(0, &bind(settings.clone().id(&0)), 0, log()).await;
    leader.found([(0, address(&leader.host))]).await;
    leader.host.answer(NEW_ID, async |()| Ok(5));
    let seed = &address(&leader.host).addr;

    let error = Host::bind(settings.clone(), "127.0.0.1:0").unwrap_err();
    assert!(error.to_string().contains("HostConfig::id"), "{error}");
    let stranger = with_secret(settings.clone(), "wrong");
    let foreigner = guarded(HostConfig::without_id(ClusterId(8)), &folder, "right");
    for (settings, address, kind) in [
        (&stranger, seed, ErrorKind::Refused),
        (&foreigner, seed, ErrorKind::Refused),
        (&settings, &format!("http://{seed}"), ErrorKind::Address),
    ] {
        let error = settings.call(address, NEW_ID, &(), MINUTE).await.unwrap_err();
        assert!(error.to_string().contains(seed) && !error.may_have_run(), "{error}");
        assert_eq!(error.kind(), kind, "{error}");
    }

    let id = settings.call(seed, NEW_ID, &(), MINUTE).await?;
    let host = Host::bind(settings.id(&id), "127.0.0.1:0")?;
    let node = Node::start(id, &host, 0, log()).await;
    until(async || leader.raft.add_learner(5, address(&host), false).await).await;
    node.applied(node.put("color", "blue").await).await;
    Ok(())
}
