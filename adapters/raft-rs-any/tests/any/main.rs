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
use raft::storage::MemStorage;
use raftwire_raft_rs_any::{Input, RaftCrate, declare_raft};
use raftwire_testkit::links::Links;
use raftwire_testkit::{CountingAllocator, until};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

declare_raft!(Build = raft, protobuf);
declare_raft!(Unmodified = raft, protobuf, unmodified);
declare_raft!(Prost = crate::with_prost, prost);

fn raw_node(id: u64, log: MemStorage) -> cluster::Raw {
    raw_node_with(&raft::Config::new(id), log)
}

fn raw_node_with(config: &raft::Config, log: MemStorage) -> cluster::Raw {
    raft::RawNode::new(config, log, &slog::Logger::root(slog::Discard, slog::o!())).unwrap()
}

fn three_voters() -> MemStorage {
    MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]))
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

impl Host {
    /// Starts a host on a simulated network. It knows the hosts 1 to `peers`.
    fn linked(links: &Links, id: u64, peers: u64) -> Self {
        let host = Self::start(id, |it| links.configure(it));
        links.plug(id, host.network.transport());
        (1..=peers).for_each(|peer| host.network.set_peer(peer, Links::address(peer)).unwrap());
        host
    }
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
