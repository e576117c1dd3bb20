//! The parts of a raft-rs node that depend on the codec `protobuf`. `with_prost.rs` has the same parts for prost.

use bytes::{BufMut, Bytes};
use protobuf::{Message as _, ProtobufEnum};
use raft::eraftpb::{Message, MessageType};
use raftwire_services::grpc::Coding;
use tonic::codec::EncodeBuf;

use crate::node::Outcome;

raftwire_raft_rs_any::declare_raft!(pub(super) Build = raft, protobuf, unmodified);

pub(super) type Data = Bytes;

pub(super) fn message_type(number: i32) -> Option<MessageType> {
    MessageType::from_i32(number)
}

impl Coding for Build {
    type Message = Message;

    fn put(message: &Message, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        thread_local!(static BYTES: std::cell::RefCell<Vec<u8>> = const { std::cell::RefCell::new(Vec::new()) });
        // `write_to_writer` would allocate 8 KiB for each message.
        BYTES.with_borrow_mut(|bytes| {
            bytes.clear();
            message.write_to_vec(bytes)?;
            out.put_slice(bytes);
            Ok(())
        })
    }

    fn get(bytes: Bytes) -> Outcome<Message> {
        Ok(Message::parse_from_carllerche_bytes(&bytes)?)
    }
}
