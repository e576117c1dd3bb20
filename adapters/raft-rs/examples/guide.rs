//! Shows calls, groups and snapshots with raft-rs. The hosts here have no peers. For a whole cluster, see `raft_rs.rs`.

use raft::eraftpb::Message;
use raft::{RawNode, SnapshotStatus, storage::MemStorage};
use raftwire::transport::{Driver, GroupRouter, SentSnapshot, SnapshotBody, Transport};
use raftwire::{ClusterId, GroupId, MemberId};
use raftwire_raft_rs::Inbox;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::time::Duration;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    let (driver, peer) = (Driver::start()?, TcpListener::bind("127.0.0.1:0")?);
    let url = format!("http://{}", peer.local_addr()?);
    let transport = one_group(1, &driver, TcpListener::bind("127.0.0.1:0")?, &url)?;
    calls(&transport, &driver, MemberId(1))?;
    let transport = many_groups(1, &driver)?;
    let to_a_stranger = Message { to: 2, ..Message::default() };
    assert!(snapshot(&transport, GroupId(1), &mut node(1)?, &to_a_stranger).is_empty());
    Ok(())
}

fn node(id: u64) -> Result<RawNode<MemStorage>> {
    let log = MemStorage::new_with_conf_state((vec![id], vec![]));
    Ok(RawNode::new(&raft::Config::new(id), log, &slog::Logger::root(slog::Discard, slog::o!()))?)
}

fn one_group(
    id: u64,
    driver: &Driver,
    listener: TcpListener,
    url: &str,
) -> Result<Transport<Message>> {
    let mut node = node(id)?;
    let (sender, inputs) = mpsc::channel();
    let transport = Transport::new(raftwire_raft_rs::config(MemberId(id), ClusterId(7)))?;
    let inbox = Inbox::new(move |input| drop(sender.send(input)));
    transport.start(Arc::new(inbox), driver.handle())?;
    transport.serve(listener)?;
    transport.add_peer(MemberId(2), &[url.parse()?])?; // such as "http://10.0.0.2:2380"

    // In the loop of the node:
    for input in inputs.try_iter() {
        let _ = input.apply(&mut node);
    }
    let mut ready = node.ready();
    raftwire_raft_rs::send(&transport, &mut node, ready.take_messages());
    // Save and apply what `ready` has.
    raftwire_raft_rs::send(&transport, &mut node, ready.take_persisted_messages());
    let mut light = node.advance(ready);
    raftwire_raft_rs::send(&transport, &mut node, light.take_messages());
    Ok(transport)
}

fn calls(transport: &Transport<Message>, driver: &Driver, leader: MemberId) -> Result<()> {
    // On each node. The handler must not block, and any thread may send the reply later.
    raftwire_raft_rs::answer_calls(transport, "echo", |call, reply| reply.send(call.request));

    let call = transport.call(leader, "echo", "hello".into(), Duration::from_secs(30));
    let answer = driver.handle().block_on(call)?;
    assert_eq!(answer, "hello");
    Ok(())
}

fn many_groups(id: u64, driver: &Driver) -> Result<Transport<Message>> {
    let (sender, _inputs) = mpsc::channel();
    let mut nodes = BTreeMap::from([(GroupId(1), node(id)?)]);
    let mut config = raftwire_raft_rs::config(MemberId(id), ClusterId(7));
    config.has_groups = true;
    let (transport, router) = (Transport::new(config)?, Arc::new(GroupRouter::new()));
    transport.start(router.clone(), driver.handle())?;
    for group in (1..=1000).map(GroupId) {
        let sender = sender.clone();
        router.insert(group, Arc::new(Inbox::new(move |input| drop(sender.send((group, input))))));
    }

    // In the loop of the host, with one burst for all groups:
    let burst = transport.burst();
    for (group, node) in &mut nodes {
        let mut ready = node.ready();
        raftwire_raft_rs::send_in(&burst, *group, node, ready.take_messages());
        // Go on as with one group.
    }
    drop(burst);
    Ok(transport)
}

fn snapshot(
    transport: &Transport<Message>,
    group: GroupId,
    node: &mut RawNode<MemStorage>,
    message: &Message,
) -> Vec<SentSnapshot> {
    let mut on_their_way = Vec::new();
    match transport.send_snapshot_in(group, MemberId(message.to), message, SnapshotBody::empty()) {
        // The `Inbox` reports the outcome, also after `sent.cancel()`.
        Ok(sent) => on_their_way.push(sent),
        Err(_) => node.report_snapshot(message.to, SnapshotStatus::Failure),
    }
    on_their_way
}
