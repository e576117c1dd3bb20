//! Builds the `MsgApp` messages that the allocation tests send.

use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, Message, MessageType};

/// The size of the messages, and their number.
pub(crate) struct Shape {
    pub(crate) entries: usize,
    pub(crate) entry_bytes: usize,
    pub(crate) messages: u64,
    /// How many received messages the consumer keeps in memory at a time.
    pub(crate) held: usize,
}

pub(crate) const fn shape(entries: usize, entry_bytes: usize, messages: u64, held: usize) -> Shape {
    Shape { entries, entry_bytes, messages, held }
}

/// Creates a leader's messages. They share the payloads, like the entries of a log.
pub(crate) struct Appends(Message);

impl Appends {
    pub(crate) fn new(shape: &Shape, from: MemberId, to: MemberId) -> Self {
        let data = || Some(Bytes::from(vec![7; shape.entry_bytes]));
        let entry = |index| Entry { term: 5, index, data: data(), ..Entry::default() };
        let entries = (1..=shape.entries as u64).map(entry).collect();
        let append = Message { message_type: MessageType::APP, from, to, ..Message::default() };
        Self(Message { term: 5, log_term: 5, entries, ..append })
    }

    pub(crate) fn next(&mut self) -> &Message {
        let message = &mut self.0;
        let count = message.entries.len() as u64;
        message.index += count;
        message.commit = message.index;
        for entry in message.entries.iter_mut() {
            entry.index += count;
        }
        message
    }
}
