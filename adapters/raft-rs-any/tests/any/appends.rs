//! The appends to a follower with an unmodified raft-rs.

use crate::{ALLOCATOR, Unmodified, raw_node, three_voters};
use bytes::{Buf, BufMut, Bytes};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, storage::MemStorage};
use raftwire::buf::{Pool, PoolConfig, ReceiveBuffer, WriteQueue};
use raftwire::codec::msgappv2::{Decoder, Encoder};
use raftwire::{ClusterId, MemberId};
use raftwire_raft_rs_any::{Drives, RaftCrate, WireMessage, config};
use raftwire_testkit::alone;
use std::time::Instant;

fn follower() -> RawNode<MemStorage> {
    raw_node(2, three_voters())
}

fn append(from: u64, term: u64, index: u64, count: u64) -> Message {
    let data = Bytes::from_static(&[7; 64]);
    let entry = |index| Entry { term, index, data: data.clone(), ..Entry::default() };
    let entries = (index + 1..=index + count).map(entry).collect();
    let (msg_type, log_term) = (MessageType::MsgAppend, if index == 0 { 0 } else { term });
    Message { msg_type, from, to: 2, term, log_term, index, entries, ..Message::default() }
}

/// Returns the allocations of the adapter and the codec for ten appends, in steady state.
fn allocations(count: u64) -> u64 {
    let mut config = config(MemberId(2), ClusterId(7)).codec;
    let (mut encoder, mut queue) = (Encoder::new(config.clone()), WriteQueue::new());
    (config.local, config.remote) = (MemberId(2), MemberId(1));
    let (mut decoder, mut node) = (Decoder::<WireMessage>::new(config), follower());
    let mut received = ReceiveBuffer::new(Pool::new(PoolConfig::default()));
    let mut allocations = 0;
    for round in 0..210 {
        let sent = append(1, 1, round * count, count);
        let copy = sent.clone();
        let before = ALLOCATOR.allocations();
        encoder.encode(&Unmodified::to_wire(copy), &mut queue).unwrap();
        let message = loop {
            let space = received.space(decoder.needed(), Instant::now()).unwrap();
            let mut room = space.room().unwrap();
            let len = room.remaining_mut();
            room.put((&mut queue).take(len));
            if let Some(frame) = decoder.decode(&mut received).unwrap() {
                break Unmodified::from_wire(frame.message);
            }
        };
        allocations += if round < 200 { 0 } else { ALLOCATOR.allocations() - before };
        assert_eq!(message, sent);
        Unmodified::step(&mut node, message).unwrap();
        // This drops the payloads, as a log on disk does.
        node.raft.raft_log.unstable.entries.iter_mut().for_each(|it| it.data = Bytes::new());
    }
    assert_eq!(node.raft.raft_log.last_index(), 210 * count);
    allocations
}

#[test]
fn applies_appends_as_step_does() {
    let (mut ours, mut theirs) = (follower(), follower());
    for (from, term, index) in [(1, 1, 0), (1, 1, 2), (1, 1, 9), (3, 2, 0), (1, 1, 4), (3, 2, 2)] {
        for node in [&mut ours, &mut theirs] {
            node.tick();
        }
        Unmodified::step(&mut ours, append(from, term, index, 2)).unwrap();
        theirs.step(append(from, term, index, 2)).unwrap();
        let state = |node: &RawNode<MemStorage>| {
            let raft = &node.raft;
            let entries = raft.raft_log.unstable_entries().to_vec();
            (raft.term, raft.leader_id, raft.election_elapsed, raft.msgs.clone(), entries)
        };
        assert_eq!(state(&ours), state(&theirs), "{from} in term {term} after {index}");
    }
}

#[test]
fn neither_side_allocates_for_an_append() {
    alone(|| assert_eq!([1, 64, 512].map(allocations), [0; 3]));
}
