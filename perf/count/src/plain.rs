//! The plain prost codec as a contender.

use std::hint::black_box;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raftwire::raftpb::plain::Message;

use crate::contender::Codec;
use crate::load::{Load, Tally};
use crate::wire::{Decoder, Encoder, StreamKind};

/// The size of the buffer that is read into.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

/// A read into less room is not worth a system call.
const ROOM_BYTES_MIN: usize = BUFFER_BYTES / 4;

#[derive(Debug)]
pub struct Plain {
    kind: StreamKind,
    messages: Vec<Message>,
    /// The payload bytes before each message.
    payload_bytes: Vec<u64>,
    followers: Vec<(Encoder, BytesMut)>,
    received: Received,
    decoder: Decoder,
    copied_bytes: u64,
}

impl Plain {
    /// Creates a codec that encodes each message for so many followers.
    pub fn new(followers: usize) -> Self {
        Self {
            kind: StreamKind::Msgappv2,
            messages: Vec::new(),
            payload_bytes: Vec::new(),
            followers: vec![Default::default(); followers],
            received: Received::default(),
            decoder: Decoder::default(),
            copied_bytes: 0,
        }
    }
}

impl Codec for Plain {
    fn name(&self) -> &str {
        "plain prost"
    }

    fn load(&mut self, load: &Load) -> Result<(), String> {
        *self = Self::new(self.followers.len());
        self.kind = load.kind;
        self.messages.clone_from(&load.messages);
        let payload_bytes = |at| Tally::of(&load.messages[..at]).payload_bytes;
        self.payload_bytes = (0..=load.messages.len()).map(payload_bytes).collect();
        Ok(())
    }

    fn encode(&mut self, messages: Range<usize>) -> Result<(), String> {
        let payload_bytes = self.payload_bytes[messages.end] - self.payload_bytes[messages.start];
        self.copied_bytes += payload_bytes * self.followers.len() as u64;
        for message in &self.messages[messages] {
            for (encoder, out) in &mut self.followers {
                encoder.encode(self.kind, message, out);
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> usize {
        let flushed = self.followers.iter_mut().map(|(_, out)| {
            let bytes = black_box(out.chunk()).len();
            out.clear();
            bytes
        });
        flushed.sum()
    }

    fn take(&mut self) -> Vec<Bytes> {
        self.followers.iter_mut().map(|(_, out)| out.split().freeze()).collect()
    }

    fn make_room(&mut self) -> Result<(), String> {
        self.copied_bytes += self.received.make_room();
        Ok(())
    }

    fn read(&mut self, from: &mut Bytes) -> Result<(), String> {
        self.received.read(from);
        Ok(())
    }

    fn drain(&mut self, tally: &mut Tally) -> Result<(), String> {
        while let Some(message) = self.decoder.decode(self.kind, &mut self.received.bytes)? {
            tally.add(message.entries.iter().map(|entry| entry.data().len()));
            black_box(&message);
        }
        Ok(())
    }

    fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }
}

/// The buffer that a rival reads into.
#[derive(Debug, Default)]
pub struct Received {
    pub bytes: BytesMut,
}

impl Received {
    /// Makes room for the next read, and returns how many bytes that has copied.
    pub fn make_room(&mut self) -> u64 {
        let (rest, before) = (self.bytes.len(), self.bytes.as_ptr());
        self.bytes.reserve(BUFFER_BYTES.saturating_sub(rest).max(ROOM_BYTES_MIN));
        if self.bytes.as_ptr() == before { 0 } else { rest as u64 }
    }

    pub fn read(&mut self, from: &mut Bytes) {
        fill(&mut self.bytes, from);
    }
}

/// Moves as many bytes as `buffer` has room for.
pub(crate) fn fill(buffer: &mut BytesMut, from: &mut Bytes) {
    let bytes = (buffer.capacity() - buffer.len()).min(from.len());
    buffer.put_slice(&from.split_to(bytes));
}
