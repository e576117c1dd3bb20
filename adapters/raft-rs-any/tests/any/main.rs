//! The adapter with rust-protobuf, and with messages as prost generates them.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "a test")]

mod appends;
mod cluster;
mod codecs;
mod host;
mod network;
mod old_network;
mod outages;
mod proposals;
mod removal;
mod repeats;
mod samples;
mod stragglers;
mod with_prost;

use cluster::Host;
use raft::eraftpb::{Message, MessageType};
use raftwire_raft_rs_any::{Input, RaftCrate, declare_raft};
use raftwire_testkit::{CountingAllocator, until};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

declare_raft!(Build = raft, protobuf);
declare_raft!(Unmodified = raft, protobuf, unmodified);
declare_raft!(Prost = crate::with_prost, prost);

fn raw_node(id: u64, log: raft::storage::MemStorage) -> cluster::Raw {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    raft::RawNode::new(&raft::Config::new(id), log, &logger).unwrap()
}

fn message(msg_type: MessageType, from: u64, to: u64) -> Message {
    let mut message = Message { msg_type, from, to, term: 1, ..Message::default() };
    if msg_type == MessageType::MsgSnapshot {
        message.mut_snapshot().mut_metadata().index = 1;
    } else if matches!(msg_type, MessageType::MsgPropose | MessageType::MsgReadIndex) {
        message.entries.push_default();
    }
    message
}

impl<R: RaftCrate> Host<R> {
    async fn input(&self) -> Input<R> {
        until(|| self.inputs.try_recv().ok()).await
    }

    async fn message(&self) -> R::Message {
        match self.input().await {
            Input::Message(received) => received.into_message(),
            other => panic!("{other:?}"),
        }
    }
}
