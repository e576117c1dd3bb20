//! What a node of raft-rs needs with the codec prost.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{Message, MessageType};
use raftwire_services::grpc::Coding;
use tonic::codec::EncodeBuf;

use crate::node::Outcome;

raftwire_raft_rs_any::declare_raft!(pub(super) Build = raft, prost, unmodified);

pub(super) type Data = Vec<u8>;

pub(super) fn message_type(number: i32) -> Option<MessageType> {
    MessageType::from_i32(number)
}

impl Coding for Build {
    type Message = Message;

    fn put(message: &Message, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        Ok(message.encode(out)?)
    }

    fn get(bytes: Bytes) -> Outcome<Message> {
        Ok(Message::decode(bytes)?)
    }
}
