//! The codec that a Rust programmer would write with prost and `bytes`.
//!
//! It defines the bytes that every encoder must produce. Unlike raftwire it checks no terms or
//! indexes, and has no limits.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raftwire::raftpb::plain::{Entry, Message};

const LINK_HEARTBEAT: u8 = 0;
pub(crate) const APP_ENTRIES: u8 = 1;
const FULL_MESSAGE: u8 = 2;

pub(crate) const MSG_APP: i32 = 3;
const MSG_HEARTBEAT: i32 = 8;

/// An entry is at most this much longer than its data: four tags and four varints.
const ENTRY_OVERHEAD_MAX: usize = 4 + 4 * 10;
const MESSAGE_BYTES_MAX: u64 = 512 << 20;

/// One of the two streams of etcd's peer protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamKind {
    #[default]
    Msgappv2,
    Message,
}

/// Encodes a stream from its beginning.
pub(crate) fn encode_stream(kind: StreamKind, messages: &[Message]) -> Bytes {
    let mut out = BytesMut::new();
    let mut encoder = Encoder::default();
    for message in messages {
        encoder.encode(kind, message, &mut out);
    }
    out.freeze()
}

/// Decodes a complete stream from its beginning.
pub(crate) fn decode_stream(kind: StreamKind, stream: &Bytes) -> Result<Vec<Message>, String> {
    let mut rest = BytesMut::from(&stream[..]);
    let mut decoder = Decoder::default();
    let mut messages = Vec::new();
    while let Some(message) = decoder.decode(kind, &mut rest)? {
        messages.push(message);
    }
    if rest.is_empty() && decoder.partial.is_none() {
        return Ok(messages);
    }
    Err(format!("the stream ends inside a frame, {} bytes after its start", rest.len()))
}

/// The state that etcd's encoder shares with the reader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Encoder {
    term: u64,
    index: u64,
}

impl Encoder {
    pub(crate) fn encode(&mut self, kind: StreamKind, message: &Message, out: &mut BytesMut) {
        let (term, index) = (message.term(), message.index());
        let is_link_heartbeat =
            message.r#type() == MSG_HEARTBEAT && message.from() == 0 && message.to() == 0;
        if kind == StreamKind::Message {
            length_delimited(message, out);
        } else if is_link_heartbeat {
            out.put_u8(LINK_HEARTBEAT);
        } else if (self.index, self.term, term) == (index, message.log_term(), message.log_term()) {
            self.index += message.entries.len() as u64;
            app_entries(message, out);
        } else {
            self.term = term;
            self.index = message.entries.last().map_or(index, Entry::index);
            out.put_u8(FULL_MESSAGE);
            length_delimited(message, out);
        }
    }
}

fn app_entries(message: &Message, out: &mut BytesMut) {
    let data = message.entries.iter().map(|entry| entry.data.as_ref().map_or(0, Bytes::len));
    out.reserve(17 + message.entries.len() * (8 + ENTRY_OVERHEAD_MAX) + data.sum::<usize>());
    out.put_u8(APP_ENTRIES);
    out.put_u64(message.entries.len() as u64);
    for entry in &message.entries {
        length_delimited(entry, out);
    }
    out.put_u64(message.commit());
}

/// Writes the length of `message`, and `message`.
fn length_delimited(message: &impl prost::Message, out: &mut BytesMut) {
    let start = out.len();
    out.put_u64(0);
    // Encoding fails only for want of room, and a `BytesMut` grows.
    let _ = message.encode(out);
    let length = (out.len() - start - 8) as u64;
    out[start..start + 8].copy_from_slice(&length.to_be_bytes());
}

/// The state of etcd's decoder, and the message whose entries are still arriving.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    term: u64,
    index: u64,
    partial: Option<Partial>,
}

#[derive(Debug)]
struct Partial {
    entries_left: u64,
    entries: Vec<Entry>,
}

impl Decoder {
    /// Removes the next message from `bytes`. Returns nothing if the message is incomplete.
    pub(crate) fn decode(
        &mut self,
        kind: StreamKind,
        bytes: &mut BytesMut,
    ) -> Result<Option<Message>, String> {
        if kind == StreamKind::Message {
            return delimited(0, bytes)?.map(parse).transpose();
        }
        if self.partial.is_some() {
            return self.decode_entries(bytes);
        }
        match bytes.first() {
            None => Ok(None),
            Some(&LINK_HEARTBEAT) => {
                bytes.advance(1);
                Ok(Some(Message { r#type: Some(MSG_HEARTBEAT), ..Message::default() }))
            }
            Some(&APP_ENTRIES) => {
                let Some(entries_left) = u64_at(bytes, 1) else { return Ok(None) };
                bytes.advance(9);
                // The peer chose the count. Reserve no more than the bytes here can contain.
                let announced = usize::try_from(entries_left).unwrap_or(usize::MAX);
                let entries = Vec::with_capacity(announced.min(bytes.len() / 8 + 64));
                self.partial = Some(Partial { entries_left, entries });
                self.decode_entries(bytes)
            }
            Some(&FULL_MESSAGE) => {
                let Some(body) = delimited(1, bytes)? else { return Ok(None) };
                let message: Message = parse(body)?;
                self.term = message.term();
                let index = message.index();
                self.index = message.entries.last().map_or(index, Entry::index);
                Ok(Some(message))
            }
            Some(other) => Err(format!("unknown frame type {other}")),
        }
    }

    fn decode_entries(&mut self, bytes: &mut BytesMut) -> Result<Option<Message>, String> {
        let Some(partial) = &mut self.partial else { return Ok(None) };
        // All complete entries are split off at once, which takes one reference count.
        let (mut count, mut length) = (0, 0);
        while count < partial.entries_left
            && let Some(end) = delimited_end(length, bytes)?
        {
            (count, length) = (count + 1, end);
        }
        let mut complete = bytes.split_to(length).freeze();
        for _ in 0..count {
            let length = usize::try_from(complete.get_u64()).unwrap_or(usize::MAX);
            partial.entries.push(parse((&mut complete).take(length))?);
        }
        partial.entries_left -= count;
        if partial.entries_left > 0 {
            return Ok(None);
        }
        let Some(commit) = u64_at(bytes, 0) else { return Ok(None) };
        bytes.advance(8);
        let entries = std::mem::take(&mut partial.entries);
        self.partial = None;
        let index = self.index;
        self.index += entries.len() as u64;
        Ok(Some(Message {
            r#type: Some(MSG_APP),
            to: Some(2),
            from: Some(1),
            term: Some(self.term),
            log_term: Some(self.term),
            index: Some(index),
            entries,
            commit: Some(commit),
            ..Message::default()
        }))
    }
}

/// Removes `skipped` bytes, a length, and what has that length. Returns the last.
fn delimited(skipped: usize, bytes: &mut BytesMut) -> Result<Option<Bytes>, String> {
    let Some(end) = delimited_end(skipped, bytes)? else { return Ok(None) };
    bytes.advance(skipped + 8);
    Ok(Some(bytes.split_to(end - skipped - 8).freeze()))
}

/// Returns where a length-delimited item ends, if it is complete.
fn delimited_end(start: usize, bytes: &[u8]) -> Result<Option<usize>, String> {
    let Some(length) = u64_at(bytes, start) else { return Ok(None) };
    if length > MESSAGE_BYTES_MAX {
        return Err(format!("a length of {length} bytes"));
    }
    let end = start + 8 + usize::try_from(length).unwrap_or(usize::MAX);
    Ok((end <= bytes.len()).then_some(end))
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    bytes.get(offset..)?.first_chunk().map(|eight| u64::from_be_bytes(*eight))
}

fn parse<M: prost::Message + Default>(body: impl Buf) -> Result<M, String> {
    M::decode(body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{Load, Tally};

    fn load() -> Load {
        Load::steady("3x100".parse().unwrap(), 1)
    }

    #[test]
    fn decodes_what_it_encoded_however_it_is_split() {
        let load = load();
        let whole = decode_stream(load.kind, &load.stream).unwrap();
        assert_eq!(whole.len(), load.messages.len());
        assert_eq!(Tally::of(&whole[1..]), load.expected);

        let (mut decoder, mut received) = (Decoder::default(), BytesMut::new());
        let mut bytewise = Vec::new();
        for byte in &load.stream[..2000] {
            received.put_u8(*byte);
            bytewise.extend(decoder.decode(load.kind, &mut received).unwrap());
        }
        assert!(bytewise.len() > 3);
        assert_eq!(bytewise[..], whole[..bytewise.len()]);
    }

    #[test]
    fn payloads_are_slices_of_the_buffer() {
        let load = load();
        let mut received = BytesMut::from(&load.stream[..]);
        let range = received.as_ptr_range();
        let mut decoder = Decoder::default();
        while let Some(message) = decoder.decode(load.kind, &mut received).unwrap() {
            let mut entries = message.entries.iter();
            assert!(entries.all(|entry| range.contains(&entry.data.as_ref().unwrap().as_ptr())));
        }
    }

    #[test]
    fn reads_the_message_stream_too() {
        let messages = load().messages;
        let stream = encode_stream(StreamKind::Message, &messages);
        assert_eq!(decode_stream(StreamKind::Message, &stream).unwrap(), messages);
    }

    #[test]
    fn refuses_a_stream_that_ends_inside_a_frame() {
        let load = load();
        let cut = load.stream.slice(..load.stream.len() - 1);
        assert!(decode_stream(load.kind, &cut).is_err());
        assert!(decode_stream(load.kind, &Bytes::from_static(&[9])).is_err());
    }
}
