//! What a node of raft-rs needs with the codec prost.

use std::net::TcpListener;

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, storage::MemStorage};
use raftwire::transport::{Transport, TransportConfig};
use raftwire_raft_rs_any::{Network, WireMessage, declare_raft};
use tokio::runtime::Handle;
use tonic::codec::EncodeBuf;

use crate::grpc::Coded;
use crate::node::Outcome;

pub(super) use raftwire_raft_rs_any::config;

declare_raft!(pub(super) WithProst = raft, prost);

pub(super) type Input = raftwire_raft_rs_any::Input<WithProst>;
pub(super) type Data = Vec<u8>;

pub(super) fn message_type(number: i32) -> Option<MessageType> {
    MessageType::from_i32(number)
}

pub(super) fn step(node: &mut RawNode<MemStorage>, message: Message) -> raft::Result<()> {
    node.step(message)
}

#[derive(Clone)]
pub(super) struct Ours(Network<WithProst>);

impl Ours {
    pub(super) fn start(
        config: TransportConfig,
        listener: TcpListener,
        deliver: impl Fn(Input) + Send + Sync + 'static,
    ) -> Outcome<Self> {
        let network = Network::start(config, &Handle::current(), deliver)?;
        network.transport().serve(listener)?;
        Ok(Self(network))
    }

    pub(super) fn transport(&self) -> &Transport<WireMessage> {
        self.0.transport()
    }

    pub(super) fn send(&self, node: &mut RawNode<MemStorage>, messages: Vec<Message>) {
        self.0.send_from(node, messages);
    }
}

impl Coded for Message {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        Ok(self.encode(out)?)
    }

    fn get(bytes: Bytes) -> Outcome<Self> {
        Ok(Self::decode(bytes)?)
    }
}
