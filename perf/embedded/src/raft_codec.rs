//! What a node of raft-rs needs with the codec `protobuf`. `prost/raft_codec.rs` has the same for prost.

use std::net::TcpListener;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use protobuf::{Message as _, ProtobufEnum};
use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, storage::MemStorage};
use raftwire::transport::{Transport, TransportConfig};
use raftwire_raft_rs::Inbox;
use tokio::runtime::Handle;
use tonic::codec::EncodeBuf;

use crate::grpc::Coded;
use crate::node::Outcome;

pub(super) use raftwire_raft_rs::{Input, config};

pub(super) type Data = Bytes;

pub(super) fn message_type(number: i32) -> Option<MessageType> {
    MessageType::from_i32(number)
}

/// Passes a message from a rival network to raft. It uses the adapter's code, so that only the networks differ.
pub(super) fn step(node: &mut RawNode<MemStorage>, message: Message) -> raft::Result<()> {
    Input::Message(message).apply(node)
}

#[derive(Clone)]
pub(super) struct Ours(Transport<Message>);

impl Ours {
    pub(super) fn start(
        config: TransportConfig,
        listener: TcpListener,
        deliver: impl Fn(Input) + Send + Sync + 'static,
    ) -> Outcome<Self> {
        let transport = Transport::new(config)?;
        transport.start(Arc::new(Inbox::new(deliver)), &Handle::current())?;
        transport.serve(listener)?;
        Ok(Self(transport))
    }

    pub(super) const fn transport(&self) -> &Transport<Message> {
        &self.0
    }

    pub(super) fn send(&self, node: &mut RawNode<MemStorage>, messages: Vec<Message>) {
        raftwire_raft_rs::send(&self.0, node, messages);
    }
}

impl Coded for Message {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        thread_local!(static BYTES: std::cell::RefCell<Vec<u8>> = const { std::cell::RefCell::new(Vec::new()) });
        // `write_to_writer` would allocate 8 KiB for each message.
        BYTES.with_borrow_mut(|bytes| {
            bytes.clear();
            self.write_to_vec(bytes)?;
            out.put_slice(bytes);
            Ok(())
        })
    }

    fn get(bytes: Bytes) -> Outcome<Self> {
        Ok(Self::parse_from_carllerche_bytes(&bytes)?)
    }
}
