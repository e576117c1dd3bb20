//! The bytes of both codecs, and what they cost.

use crate::cluster::Host;
use crate::samples::{check, decode, encode};
use crate::with_prost::{self, eraftpb};
use crate::{ALLOCATOR, Build, Prost, message, raw_node};
use bytes::Buf;
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use raft::storage::MemStorage;
use raftwire::buf::{Pool, PoolConfig, WriteQueue};
use raftwire::codec::msgappv2::Encoder;
use raftwire::raftpb::RaftMessage;
use raftwire::transport::TransportConfig;
use raftwire_raft_rs_any::{ClusterId, MemberId, RaftCrate, config};
use raftwire_testkit::{alone, until};
use std::time::Duration;

#[test]
fn both_codecs_keep_all_fields_and_write_the_bytes_of_the_library() {
    check::<Prost>(|bytes| prost::Message::decode(bytes).unwrap());
    check::<Build>(|bytes| {
        let message = Message::parse_from_bytes(bytes).unwrap();
        assert_eq!(encode(&message), bytes);
        message
    });
}

#[test]
fn refuses_types_that_raft_rs_lacks() {
    assert!(decode(&[0x08, 18]).is_ok() && decode(&[0x08, 19]).is_err());
    let proposal = |entry_type| decode(&[0x08, 2, 0x3a, 2, 0x08, entry_type]);
    assert!(proposal(2).is_ok() && proposal(3).is_err());
}

#[tokio::test]
async fn a_node_with_prost_follows_one_with_protobuf() {
    let (leader, follower) = (Host::<Build>::start(1, |_| ()), Host::<Prost>::start(2, |_| ()));
    let mut node = with_prost::RawNode(raw_node(2, MemStorage::new()));
    leader.network.set_peer(2, &follower.url).unwrap();
    leader.network.send([message(MessageType::MsgHeartbeat, 1, 2)]);
    follower.input().await.apply(&mut node).unwrap();
    assert_eq!(node.raft.leader_id, 1);
}

fn append(count: u64, data_bytes: usize) -> eraftpb::Message {
    let entry =
        |index| eraftpb::Entry { term: 1, index, data: vec![7; data_bytes], ..Default::default() };
    let entries = (1..=count).map(entry).collect();
    eraftpb::Message { msg_type: 3, from: 1, to: 2, term: 1, entries, ..Default::default() }
}

/// Returns the allocations to convert and encode a message, and to convert it back, in steady state.
fn allocations<R: RaftCrate<Message: Clone>>(message: &R::Message) -> [u64; 2] {
    let mut encoder = Encoder::new(config(MemberId(1), ClusterId(7)).codec);
    let (mut queue, mut counts) = (WriteQueue::new(), [u64::MAX; 2]);
    for _ in 0..20 {
        let message = message.clone();
        let before = ALLOCATOR.allocations();
        let wire = R::to_wire(message);
        encoder.encode(&wire, &mut queue).unwrap();
        queue.advance(queue.remaining());
        let sent = ALLOCATOR.allocations();
        drop(R::from_wire(wire));
        counts = [counts[0].min(sent - before), counts[1].min(ALLOCATOR.allocations() - sent)];
    }
    counts
}

#[test]
fn prost_costs_the_receiver_one_allocation_for_each_payload() {
    alone(|| {
        for (count, data_bytes, prost) in
            [(0, 0, [0, 0]), (1, 256, [0, 2]), (64, 256, [0, 65]), (8, 8192, [8, 9])]
        {
            let message = append(count, data_bytes);
            assert_eq!(allocations::<Prost>(&message), prost, "{count} x {data_bytes}");
            let message = Build::from_wire(Prost::to_wire(message));
            assert_eq!(allocations::<Build>(&message), [0, count.min(1)], "{count} x {data_bytes}");
        }
    });
}

#[test]
fn prost_costs_the_sender_no_copy() {
    let message = append(1, 8192);
    let address = message.entries[0].data.as_ptr();
    assert_eq!(Prost::to_wire(message).entries()[0].data.as_ref().unwrap().as_ptr(), address);
}

const BUDGET: usize = 4 << 20;

/// Returns a leader with open streams, and a follower whose pool has [`BUDGET`].
async fn pair_with_budget<R: RaftCrate>() -> [Host<R>; 2] {
    let mut pool = PoolConfig::default();
    pool.budget_bytes = BUDGET;
    let patient = |it: &mut TransportConfig| {
        (it.timeouts.read, it.timeouts.write) = (Duration::from_secs(60), Duration::from_secs(60));
    };
    let leader = Host::start(1, patient);
    let follower = Host::start(2, |it| {
        patient(it);
        it.pool = Pool::new(pool);
    });
    leader.network.set_peer(2, &follower.url).unwrap();
    follower.network.set_peer(1, &leader.url).unwrap();
    let streams = || leader.network.transport().peer(MemberId(2)).unwrap().streams;
    until(|| streams().iter().all(|it| it.is_outgoing_open).then_some(())).await;
    [leader, follower]
}

#[tokio::test]
async fn inputs_with_prost_count_against_the_pool_until_they_are_converted() {
    const DATA_BYTES: usize = 64 << 10;
    let [leader, follower] = pair_with_budget::<Prost>().await;
    let count = 4 * BUDGET / DATA_BYTES;
    leader.network.send(vec![append(1, DATA_BYTES); count]);
    let mut waiting = vec![follower.input().await];
    // Without a limit, all the rest would arrive in this time.
    tokio::time::sleep(Duration::from_millis(300)).await;
    waiting.extend(follower.inputs.try_iter());
    assert!(waiting.len() * DATA_BYTES <= BUDGET, "{} messages wait", waiting.len());
    let (mut kept, left) = (Vec::new(), count - waiting.len());
    drop(waiting);
    for _ in 0..left {
        kept.push(follower.message().await);
    }
    assert!(kept.iter().all(|it| it.entries[0].data.capacity() == DATA_BYTES));
}

#[tokio::test]
async fn a_log_with_protobuf_may_keep_more_than_the_pool() {
    let [leader, follower] = pair_with_budget::<Build>().await;
    let entry = raft::eraftpb::Entry { index: 1, data: vec![7; 64 << 10].into(), ..<_>::default() };
    let (msg_type, entries) = (MessageType::MsgAppend, vec![entry].into());
    let append = Message { msg_type, from: 1, to: 2, entries, ..Message::default() };
    leader.network.send(vec![append; 256]);
    let mut kept = Vec::new();
    for _ in 0..256 {
        kept.push(follower.message().await);
    }
    assert!(kept.iter().all(|it| it.entries[0].data.len() == 64 << 10));
}
