//! An encoder and a decoder of any stream, with the buffers between them.

use crate::Failure;
use bytes::{Buf, BufMut};
use raftwire::buf::{Need, Pool, PoolConfig, ReceiveBuffer, WriteQueue};
use raftwire::codec::{CodecConfig, Frame, FrameKind, groups, message, msgappv2};
use raftwire::error::DecodeError;
use raftwire::raftpb::{Dialect, RaftMessage};
use raftwire::{GroupId, MemberId};
use std::fmt;
use std::time::Instant;

/// The size of the blocks that a link receives into.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    MsgAppV2,
    Message,
    Groups,
}

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MsgAppV2 => "the msgappv2 stream",
            Self::Message => "the message stream",
            Self::Groups => "the groups stream",
        })
    }
}

#[allow(clippy::large_enum_variant, reason = "a link has only one")]
enum Codec<M: RaftMessage> {
    MsgAppV2(msgappv2::Encoder, msgappv2::Decoder<M>),
    Message(message::Encoder, message::Decoder<M>),
    Groups(groups::Encoder, Box<groups::Decoder<M>>),
}

pub(crate) struct Link<M: RaftMessage> {
    stream: Stream,
    codec: Codec<M>,
    queue: WriteQueue,
    pub(crate) received: ReceiveBuffer,
    now: Instant,
}

impl<M: RaftMessage> Link<M> {
    pub(crate) fn new(stream: Stream, dialect: Dialect, from: MemberId, to: MemberId) -> Self {
        let [sender, receiver] = [(from, to), (to, from)].map(|(local, remote)| {
            let mut config = CodecConfig::new(local, remote);
            config.dialect = dialect;
            config
        });
        let codec = match stream {
            Stream::MsgAppV2 => {
                Codec::MsgAppV2(msgappv2::Encoder::new(sender), msgappv2::Decoder::new(receiver))
            }
            Stream::Message => {
                Codec::Message(message::Encoder::new(sender), message::Decoder::new(receiver))
            }
            Stream::Groups => {
                Codec::Groups(groups::Encoder::new(sender), groups::Decoder::new(receiver).into())
            }
        };
        let mut pool = PoolConfig::default();
        pool.block_bytes = BLOCK_BYTES;
        #[expect(clippy::disallowed_methods, reason = "the library leaves the clock to its user")]
        let now = Instant::now();
        let received = ReceiveBuffer::new(Pool::new(pool));
        Self { stream, codec, queue: WriteQueue::new(), received, now }
    }

    pub(crate) fn send(&mut self, group: GroupId, message: &M) -> Result<FrameKind, Failure> {
        let sent = match &mut self.codec {
            Codec::MsgAppV2(encoder, _) => encoder.encode(message, &mut self.queue),
            Codec::Message(encoder, _) => encoder.encode(message, &mut self.queue),
            Codec::Groups(encoder, _) => encoder.encode(group, message, &mut self.queue),
        };
        sent.map_err(|error| self.failure(error))
    }

    /// Returns the next message that was sent. Its bytes arrive in pieces of these `sizes`.
    pub(crate) fn receive(
        &mut self,
        sizes: &mut impl Iterator<Item = usize>,
    ) -> Result<M, Failure> {
        loop {
            if let Some(frame) = self.decode().map_err(|error| self.failure(error))? {
                return Ok(frame.message);
            }
            self.transmit(sizes.next().unwrap_or(usize::MAX))?;
        }
    }

    /// Moves up to `bytes_max` from the sender to the receiver.
    pub(crate) fn transmit(&mut self, bytes_max: usize) -> Result<(), Failure> {
        let needed = self.needed();
        let moved = self.received.space(needed, self.now).map(|space| {
            let mut room = space.room()?;
            let count = bytes_max.min(room.remaining_mut()).min(self.queue.len());
            room.put((&mut self.queue).take(count));
            (count > 0).then_some(())
        });
        let moved = moved.map_err(|error| self.failure(error))?;
        moved.ok_or_else(|| self.failure("the frame is incomplete"))
    }

    fn decode(&mut self) -> Result<Option<Frame<M>>, DecodeError> {
        match &mut self.codec {
            Codec::MsgAppV2(_, decoder) => decoder.decode(&mut self.received),
            Codec::Message(_, decoder) => decoder.decode(&mut self.received),
            Codec::Groups(_, decoder) => decoder.decode(&mut self.received),
        }
    }

    fn needed(&self) -> Need {
        match &self.codec {
            Codec::MsgAppV2(_, decoder) => decoder.needed(),
            Codec::Message(_, decoder) => decoder.needed(),
            Codec::Groups(_, decoder) => decoder.needed(),
        }
    }

    fn failure(&self, cause: impl fmt::Display) -> Failure {
        Failure(format!(
            "{} refuses a valid message: {cause}. Make each method of `RaftMessage` return the same \
            value each time, and let `knows_entry_type` accept `EntryType::NORMAL`",
            self.stream
        ))
    }
}
