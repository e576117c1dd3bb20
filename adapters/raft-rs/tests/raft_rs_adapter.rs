//! The adapter against raft-rs itself. One test, because the allocator counts for the whole process.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test")]

use bytes::{Buf, BufMut, Bytes};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, storage::MemStorage};
use raftwire::buf::{Pool, PoolConfig, ReceiveBuffer, WriteQueue};
use raftwire::codec::msgappv2::{Decoder, Encoder};
use raftwire::{ClusterId, MemberId};
use raftwire_raft_rs::Input;
use raftwire_testkit::CountingAllocator;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

fn follower() -> RawNode<MemStorage> {
    let log = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    RawNode::new(&raft::Config::new(2), log, &logger).unwrap()
}

fn append(from: u64, term: u64, index: u64, count: u64) -> Message {
    let data = Bytes::from_static(&[7; 64]);
    let entry = |index| Entry { term, index, data: data.clone(), ..Entry::default() };
    let entries = (index + 1..=index + count).map(entry).collect();
    let (msg_type, log_term) = (MessageType::MsgAppend, if index == 0 { 0 } else { term });
    Message { msg_type, from, to: 2, term, log_term, index, entries, ..Message::default() }
}

/// Returns the allocations of the codec for ten appends, after ten others.
fn allocations(count: u64) -> u64 {
    let mut config = raftwire_raft_rs::config(MemberId(2), ClusterId(7)).codec;
    let (mut encoder, mut queue) = (Encoder::new(config.clone()), WriteQueue::new());
    (config.local, config.remote) = (MemberId(2), MemberId(1));
    let (mut decoder, mut node) = (Decoder::<Message>::new(config), follower());
    let mut received = ReceiveBuffer::new(Pool::new(PoolConfig::default()));
    let mut allocations = 0;
    for round in 0..210 {
        let sent = append(1, 1, round * count, count);
        let before = ALLOCATOR.allocations();
        encoder.encode(&sent, &mut queue).unwrap();
        let message = loop {
            let space = received.space(decoder.needed(), Instant::now()).unwrap();
            let mut room = space.room().unwrap();
            let len = room.remaining_mut();
            room.put((&mut queue).take(len));
            if let Some(frame) = decoder.decode(&mut received).unwrap() {
                break frame.message;
            }
        };
        allocations += if round < 200 { 0 } else { ALLOCATOR.allocations() - before };
        assert_eq!(message, sent);
        Input::Message(message).apply(&mut node).unwrap();
        // This drops the payloads, as a log on disk does.
        node.raft.raft_log.unstable.entries.iter_mut().for_each(|it| it.data = Bytes::new());
    }
    assert_eq!(node.raft.raft_log.last_index(), 210 * count);
    allocations
}

#[test]
fn applies_appends_as_step_does_and_returns_their_lists() {
    let (mut ours, mut theirs) = (follower(), follower());
    for (from, term, index) in [(1, 1, 0), (1, 1, 2), (1, 1, 9), (3, 2, 0), (1, 1, 4), (3, 2, 2)] {
        for node in [&mut ours, &mut theirs] {
            node.tick();
        }
        Input::Message(append(from, term, index, 2)).apply(&mut ours).unwrap();
        theirs.step(append(from, term, index, 2)).unwrap();
        let state = |node: &RawNode<MemStorage>| {
            let raft = &node.raft;
            let entries = raft.raft_log.unstable_entries().to_vec();
            (raft.term, raft.leader_id, raft.election_elapsed, raft.msgs.clone(), entries)
        };
        assert_eq!(state(&ours), state(&theirs), "{from} in term {term} after {index}");
    }
    assert_eq!([1, 64, 512].map(allocations), [0; 3]);
}
