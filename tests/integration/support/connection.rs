//! A decoder with its buffer, fed from memory, and frames for it.

use bytes::{Buf, BufMut};
use raftwire::buf::{Pool, PoolConfig, ReceiveBuffer, Space, WriteQueue};
use raftwire::codec::{CodecConfig, Deviations, Frame, message};
use raftwire::error::DecodeError;
use raftwire::fuzzing::{Decoder, Stream};
use raftwire::raftpb::Message;
use std::time::Instant;

/// A connection that decodes all received bytes at once.
pub(crate) struct Connection {
    pub(crate) decoder: Decoder<Message>,
    pub(crate) received: ReceiveBuffer,
    pub(crate) frames: Vec<Frame<Message>>,
    /// The start of the test. Tests add to it instead of reading the clock.
    pub(crate) now: Instant,
}

impl Connection {
    pub(crate) fn new(stream: Stream, config: &CodecConfig) -> Self {
        Self::with_pool(stream, config, Pool::new(PoolConfig::default()))
    }

    #[allow(clippy::disallowed_methods, reason = "a test may ask the clock")]
    pub(crate) fn with_pool(stream: Stream, config: &CodecConfig, pool: Pool) -> Self {
        let (decoder, received) = (Decoder::new(stream, config.clone()), ReceiveBuffer::new(pool));
        Self { decoder, received, frames: Vec::new(), now: Instant::now() }
    }

    /// Receives `bytes`, and decodes all complete frames.
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        assert!(self.receive_what_fits(bytes)?.is_empty(), "the bytes exceed the budget");
        Ok(())
    }

    /// Receives as many of `bytes` as there is room for, and returns the rest.
    pub(crate) fn receive_what_fits<'a>(
        &mut self,
        mut bytes: &'a [u8],
    ) -> Result<&'a [u8], DecodeError> {
        while !bytes.is_empty() {
            let Space::Room(room) = self.received.space(self.decoder.needed(), self.now)? else {
                break;
            };
            fill(room, &mut bytes);
            self.decode()?;
        }
        Ok(bytes)
    }

    pub(crate) fn decode(&mut self) -> Result<(), DecodeError> {
        while let Some(frame) = self.decoder.decode(&mut self.received)? {
            self.frames.push(frame);
            assert!(self.frames.len() < 1 << 20, "the decoder does not run out of frames");
        }
        Ok(())
    }

    pub(crate) fn finish(&self) -> Result<Deviations, DecodeError> {
        self.decoder.finish(&self.received)
    }

    pub(crate) fn offset(&self) -> u64 {
        match &self.decoder {
            Decoder::MsgAppV2(decoder) => decoder.offset(),
            Decoder::Message(decoder) => decoder.offset(),
        }
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        self.received.pool().stats().allocated_bytes
    }
}

/// Moves as many of `bytes` as fit into `room`.
pub(crate) fn fill(mut room: impl BufMut, bytes: &mut &[u8]) {
    let count = room.remaining_mut().min(bytes.len());
    room.put_slice(&bytes[..count]);
    bytes.advance(count);
}

/// Returns `body` prefixed with its length.
pub(crate) fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u64).to_be_bytes(), body].concat()
}

/// Returns `message` as a frame of the message stream.
pub(crate) fn encoded(message: &Message, config: CodecConfig) -> Vec<u8> {
    let mut queue = WriteQueue::new();
    message::Encoder::new(config).encode(message, &mut queue).unwrap();
    queue.copy_to_bytes(queue.len()).to_vec()
}
