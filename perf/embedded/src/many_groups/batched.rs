//! The rival for many groups. As in TiKV, each pass over the groups sends one gRPC message to a node.
//! That message contains all raft messages of the pass.

use std::cell::{Cell, RefCell};

use bytes::{BufMut, Bytes};
use protobuf::{CodedInputStream, CodedOutputStream};
use raft::eraftpb::Message;
use raftwire::GroupId;
use raftwire_services::grpc::Coding;
use tonic::codec::EncodeBuf;

use crate::node::Outcome;

pub(super) type Messages = Vec<(GroupId, Message)>;

/// Protobuf with two repeated fields, which alternate: 1 is a group, and 2 is its message.
pub(super) struct Batched;

impl Coding for Batched {
    type Message = Messages;

    fn put(messages: &Messages, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        thread_local!(static BYTES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });
        BYTES.with_borrow_mut(|bytes| {
            bytes.clear();
            let mut stream = CodedOutputStream::vec(bytes);
            for (group, message) in messages {
                stream.write_uint64(1, group.0)?;
                stream.write_message(2, message)?;
            }
            stream.flush()?;
            drop(stream);
            out.put_slice(bytes);
            Ok(())
        })
    }

    fn get(bytes: Bytes) -> Outcome<Messages> {
        // The next batch is probably about as long as the last one.
        thread_local!(static LAST_LEN: Cell<usize> = const { Cell::new(0) });
        // Payloads are slices of `bytes`.
        let mut stream = CodedInputStream::from_carllerche_bytes(&bytes);
        let mut messages = Vec::with_capacity(LAST_LEN.get());
        while !stream.eof()? {
            stream.read_raw_varint32()?;
            let group = GroupId(stream.read_uint64()?);
            stream.read_raw_varint32()?;
            stream.merge_message(&mut messages.push_mut((group, Message::new())).1)?;
        }
        LAST_LEN.set(messages.len());
        Ok(messages)
    }
}
