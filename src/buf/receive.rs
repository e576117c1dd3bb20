//! The receive buffer of a stream: the current block, and its unparsed bytes.
//!
//! The caller reads the socket. `pool.rs` owns the blocks, and `payload_slicer.rs` cuts payloads out of them.

use super::{Block, Charge, OVERSIZE, PayloadSlicer, Pool};
use crate::error::{DecodeError, DecodeErrorKind};
use bytes::buf::Limit;
use bytes::{BufMut, BytesMut};
use std::time::{Duration, Instant};

/// Receives the bytes of one stream for a decoder.
///
/// Repeat these steps:
/// 1. Call [`space`](Self::space) with what the decoder needs, and read into the room that it
///    returns.
/// 2. Call the decoder's `decode` until it returns `None`.
///
/// Received bytes are not moved, except for the unparsed rest of a full block. Memory grows with
/// the bytes that arrived, not with the length that a peer announced: each time a payload has
/// filled a block, its next block is twice as large.
///
/// Small payloads are copied if they would keep a nearly unused block alive; see
/// [`COPY_OUT_FRACTION`](super::COPY_OUT_FRACTION).
#[derive(Debug)]
pub struct ReceiveBuffer {
    /// `block.bytes` holds the unparsed bytes. Its free capacity is the room for the next read.
    block: Block,
    pub(crate) slicer: PayloadSlicer,
    /// How many bytes were moved to a next block since the stream began.
    moved_bytes: u64,
    /// When the current wait for memory began.
    waiting: Option<Instant>,
}

/// How many bytes a [`ReceiveBuffer`] has copied since the stream began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceiveStats {
    /// Unparsed bytes moved from one block to the next.
    pub moved_bytes: u64,
    /// Small payloads copied to another block.
    pub copied_out_bytes: u64,
}

/// What a decoder needs before it can continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need {
    /// This many unparsed bytes, including those that have arrived.
    Bytes(usize),
    /// This many bytes of memory for lists of entries.
    Memory(usize),
}

/// What to do before the next `decode`.
#[derive(Debug)]
#[non_exhaustive]
pub enum Space<'a> {
    /// Read into this room. It has space for at least one byte, and never allocates.
    Room(Limit<&'a mut BytesMut>),
    /// Decode before reading on: memory for the received bytes is now available.
    Decode,
    /// Do not read from the socket, and ask again soon: the memory budget is exhausted.
    Wait {
        /// When [`space`](ReceiveBuffer::space) starts to return an error.
        until: Instant,
    },
}

impl<'a> Space<'a> {
    /// Returns the room, if this is [`Space::Room`].
    #[must_use]
    pub fn room(self) -> Option<Limit<&'a mut BytesMut>> {
        match self {
            Self::Room(room) => Some(room),
            _ => None,
        }
    }
}

/// The maximum number of bytes between two items: the end of one frame and the prefix of the next.
const BETWEEN_ITEMS: usize = 64;

/// How much is read of an item that is expected to be larger than the current block.
const PEEK_BYTES: usize = 4 << 10;

impl ReceiveBuffer {
    /// Creates a buffer. It takes its first block from `pool` when [`space`](Self::space) is
    /// called.
    #[must_use]
    pub fn new(pool: Pool) -> Self {
        Self {
            block: Block::default(),
            slicer: PayloadSlicer::new(pool),
            moved_bytes: 0,
            waiting: None,
        }
    }

    /// Returns the room to read into, so that the decoder gets what it needs.
    ///
    /// # Errors
    ///
    /// [`DecodeErrorKind::Budget`] if the budget had no memory for
    /// [`wait_max`](super::PoolConfig::wait_max). [`DecodeErrorKind::Limit`] if the lists of one
    /// frame need more than the whole budget.
    pub fn space(&mut self, needed: Need, now: Instant) -> Result<Space<'_>, DecodeError> {
        self.find_space(needed, Some(now))
    }

    /// Like [`space`](Self::space), but needs no clock and never returns [`Space::Wait`].
    ///
    /// Use this on `wasm32-unknown-unknown`, where `Instant::now` panics.
    ///
    /// # Errors
    ///
    /// As `space`, but [`DecodeErrorKind::Budget`] comes as soon as the budget has no memory.
    pub fn space_without_wait(&mut self, needed: Need) -> Result<Space<'_>, DecodeError> {
        self.find_space(needed, None)
    }

    #[inline]
    fn find_space(&mut self, needed: Need, now: Option<Instant>) -> Result<Space<'_>, DecodeError> {
        let needed = match needed {
            Need::Bytes(needed) => needed,
            Need::Memory(list_bytes) => return self.memory(list_bytes, now),
        };
        // Always leave room for a byte, even for a caller that reads on after an error.
        let needed = needed.max(self.block.bytes.len() + 1);
        if !self.fits(needed) && !self.next_block(needed) {
            return self.wait(now);
        }
        self.waiting = None;
        let room = self.room(needed);
        Ok(Space::Room((&mut self.block.bytes).limit(room)))
    }

    /// Checks whether the budget has room for lists of this size.
    fn memory(
        &mut self,
        list_bytes: usize,
        now: Option<Instant>,
    ) -> Result<Space<'_>, DecodeError> {
        let budget = self.slicer.pool.config().budget_bytes;
        if list_bytes > budget {
            let (announced, limit) = (list_bytes as u64, budget as u64);
            let kind = DecodeErrorKind::Limit { announced, limit };
            return Err(DecodeError::new(kind, "lists of a frame", self.slicer.position));
        }
        // The decoder charges the lists itself, and the wait continues until it has.
        if Charge::new(&self.slicer.pool, list_bytes).is_none() {
            return self.wait(now);
        }
        Ok(Space::Decode)
    }

    /// Returns how many bytes to read at most.
    ///
    /// If items are large, the room ends where an item probably ends. The beginning of another item
    /// would have to be moved to the next block.
    fn room(&self, needed: usize) -> usize {
        let have = self.block.bytes.len();
        let room = self.block.bytes.capacity() - have;
        let item = if self.slicer.is_large(needed) { needed } else { self.slicer.large_item_bytes };
        if item == 0 {
            return room;
        }
        let item = item.saturating_add(BETWEEN_ITEMS);
        match (have + room) / item * item {
            whole if whole > have => whole - have,
            // The next item probably needs a larger block. What is read before its length is known
            // has to be moved there.
            0 if !self.slicer.is_large(needed) => room.min(PEEK_BYTES.max(needed - have)),
            _ => room,
        }
    }

    /// Turns `buffer` into a part of a block, with room for `needed` unparsed bytes.
    ///
    /// This is for a reader that owns its buffer, such as `Framed`. The rest of the block stays
    /// here, even if it is empty, so that the pool keeps counting the block. Returns `false` if the
    /// budget has no memory.
    #[cfg(feature = "framed")]
    pub(crate) fn lend(&mut self, buffer: &mut BytesMut, needed: usize) -> bool {
        let needed = needed.max(buffer.len() + 1);
        let end = buffer.as_ptr() as usize + buffer.capacity();
        let is_lent = end == self.block.bytes.as_ptr() as usize;
        if is_lent {
            let rest = std::mem::take(&mut self.block.bytes);
            if buffer.len() == buffer.capacity() {
                buffer.unsplit(rest);
            } else if rest.capacity() > 0 && needed <= buffer.capacity() {
                self.block.bytes = rest;
                return true;
            }
            self.block.bytes = std::mem::take(buffer);
        } else {
            // The buffer is the reader's own memory. Move its bytes to a block.
            let own = Block { bytes: std::mem::take(buffer), capacity: 0 };
            let before = std::mem::replace(&mut self.block, own);
            self.slicer.pool.retire(before, self.slicer.shared_bytes);
        }
        let fits = (is_lent && self.fits(needed)) || self.next_block(needed);
        let room = self.room(needed);
        *buffer = std::mem::take(&mut self.block.bytes);
        self.block.bytes = buffer.split_off(buffer.len() + room);
        fits
    }

    /// Returns the received bytes that are not parsed.
    #[must_use]
    pub fn unparsed(&self) -> &[u8] {
        &self.block.bytes
    }

    /// Returns how much was copied.
    #[must_use]
    pub fn stats(&self) -> ReceiveStats {
        ReceiveStats { moved_bytes: self.moved_bytes, copied_out_bytes: self.slicer.copied_bytes }
    }

    /// Returns the pool of its blocks.
    #[must_use]
    pub fn pool(&self) -> &Pool {
        &self.slicer.pool
    }

    pub(crate) fn parts(&mut self) -> (&mut BytesMut, &mut PayloadSlicer) {
        (&mut self.block.bytes, &mut self.slicer)
    }

    /// Returns whether to keep reading into the current block.
    fn fits(&self, needed: usize) -> bool {
        let have = self.block.bytes.len();
        let room = self.block.bytes.capacity() - have;
        if self.is_oversize(needed) {
            return false;
        }
        // Reading less than this is not worth a system call.
        let room_min = self.slicer.pool.config().block_bytes / 8;
        // If a large item is probably next, it should begin in a block that has room for it.
        let likely = match self.slicer.large_item_bytes {
            0 => needed,
            _ if self.slicer.is_large(have) => needed,
            item => needed.max(have + item + BETWEEN_ITEMS),
        };
        if likely > have + room {
            // The item is larger than the block. If it is alone in the block, fill the block first.
            return room > 0 && self.block.at_start();
        }
        // A little room is enough if many bytes would have to be moved.
        room >= room_min || (room > 0 && have >= room_min)
    }

    /// Returns whether the block is much larger than needed now.
    ///
    /// A stream must not keep such a block, and small payloads must not pin it.
    fn is_oversize(&self, needed: usize) -> bool {
        let block_bytes = self.slicer.pool.config().block_bytes;
        self.block.capacity > needed.max(block_bytes).saturating_mul(OVERSIZE)
    }

    fn next_block(&mut self, needed: usize) -> bool {
        let have = self.block.bytes.len();
        // If no payload of the block is held, reuse the block and move the rest to its front.
        if needed <= self.block.capacity
            && !self.is_oversize(needed)
            && !self.block.at_start()
            && have < self.block.capacity
            && self.block.bytes.try_reclaim(self.block.capacity - have)
            && self.block.at_start()
        {
            self.moved_bytes += have as u64;
            self.slicer.next_block();
            return true;
        }
        let block_bytes = self.slicer.pool.config().block_bytes;
        let Some(mut block) = self.slicer.pool.block(needed.min(2 * have + block_bytes), needed)
        else {
            return false;
        };
        block.bytes.extend_from_slice(&self.block.bytes);
        self.moved_bytes += have as u64;
        let full = std::mem::replace(&mut self.block, block);
        self.slicer.pool.retire(full, self.slicer.shared_bytes);
        self.slicer.next_block();
        true
    }

    fn wait(&mut self, now: Option<Instant>) -> Result<Space<'_>, DecodeError> {
        let position = self.slicer.position;
        let error = |waited| {
            DecodeError::new(DecodeErrorKind::Budget { waited }, "memory budget", position)
        };
        let now = now.ok_or_else(|| error(Duration::ZERO))?;
        let since = *self.waiting.get_or_insert(now);
        let wait_max = self.slicer.pool.config().wait_max;
        let waited = now.saturating_duration_since(since);
        if waited >= wait_max {
            return Err(error(waited));
        }
        // The configured wait may be too long to add.
        let until = since.checked_add(wait_max).unwrap_or(now + Duration::from_secs(3600));
        Ok(Space::Wait { until })
    }
}

impl Drop for ReceiveBuffer {
    fn drop(&mut self) {
        self.slicer.pool.retire(std::mem::take(&mut self.block), self.slicer.shared_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buf::PoolConfig;

    const BLOCK_BYTES: usize = 4 << 10;

    fn received() -> ReceiveBuffer {
        ReceiveBuffer::new(Pool::new(PoolConfig {
            block_bytes: BLOCK_BYTES,
            ..PoolConfig::default()
        }))
    }

    #[test]
    fn keeps_a_block_with_much_room_or_with_many_bytes_to_move() {
        for (have, room, fits) in [(0, 512, true), (511, 511, false), (512, 1, true)] {
            let mut received = received();
            assert!(received.next_block(1));
            received.block.bytes.put_bytes(0, BLOCK_BYTES - room);
            let _parsed = received.block.bytes.split_to(BLOCK_BYTES - room - have);
            assert_eq!(received.fits(have + 1), fits, "{have} bytes, and room for {room}");
        }
    }

    #[test]
    fn leaves_a_block_that_is_far_too_large() {
        for excess in [0, 1] {
            let mut received = received();
            received.block = received.pool().block(OVERSIZE * BLOCK_BYTES + excess, 0).unwrap();
            assert_eq!(received.fits(1), excess == 0);
        }
    }

    #[cfg(feature = "framed")]
    #[test]
    fn a_lent_buffer_stays_in_its_block_while_the_item_fits() {
        let (mut received, mut buffer) = (received(), BytesMut::new());
        for _ in 0..3 {
            assert!(received.lend(&mut buffer, 3000));
            assert_eq!(buffer.capacity() + received.block.bytes.capacity(), BLOCK_BYTES);
            buffer.put_bytes(0, 100);
        }
        assert_eq!(received.stats().moved_bytes, 0);
    }
}
