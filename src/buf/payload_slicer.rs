//! Decides for each payload whether to share its block or to copy the payload.
//!
//! A shared payload keeps its whole block from being reused. That is fine if the block consists
//! mostly of payload. It is a waste if one 8-byte context keeps a block of heartbeats alive. So the
//! rule is, for each block:
//!
//! > Copy a payload of at most [`COPY_OUT_BYTES_MAX`] bytes if less than 1/[`COPY_OUT_FRACTION`] of the
//! > parsed bytes are shared payload.
//!
//! Copies lie next to each other in a separate block, which therefore consists only of payload.
//!
//! A consumer that keeps one message in a thousand still keeps the whole block of that message. It
//! should copy the payloads that it keeps for long.
//!
//! The decoders find the payloads, and `pool.rs` owns the blocks.

use super::{Block, Pool, Reader, Span};
use bytes::{Buf, Bytes, BytesMut};

/// The size of the largest payload that is copied, in bytes.
///
/// A larger payload may pin 256 times its size in a block of 256 KiB. In a block that was allocated
/// for a larger item, it may pin four times as much.
pub const COPY_OUT_BYTES_MAX: usize = 1 << 10;

/// Small payloads are copied while less than 1/4 of their block is shared payload.
///
/// So a consumer that keeps all small payloads pins about 4 times their size at most.
/// A payload above [`COPY_OUT_BYTES_MAX`] is always shared, and may pin far more.
///
/// Measured on 16 MiB of heartbeats whose contexts are all kept: contexts of 8 bytes are a sixth of
/// the stream. They pin 2.6 MB of copies. Sharing would pin all 16.8 MB. Contexts of 64 bytes are
/// shared, and pin 1.6 times their size.
pub const COPY_OUT_FRACTION: usize = 4;

/// An item is large if it takes at least 1/16 of a block.
///
/// The end of a block may divide a smaller item. Moving the first part to the next block costs less
/// than leaving the room unused.
const LARGE_ITEMS_PER_BLOCK: usize = 16;

/// Returns the payloads of one stream, and counts how much of the current block is payload.
#[derive(Debug)]
pub(crate) struct PayloadSlicer {
    pub(crate) pool: Pool,
    large_bytes_min: usize,
    /// The block that holds the copies.
    copies: Block,
    /// How many bytes of `copies` were returned as payload.
    copies_live: usize,
    /// How much of the current block was parsed before the current run.
    pub(crate) parsed_bytes: usize,
    /// How much of the current block was returned as shared payload.
    pub(crate) shared_bytes: usize,
    /// The size of the last large entry or message, or 0. The next one is probably as large.
    pub(crate) large_item_bytes: usize,
    /// Whether the current block has a large item.
    large_item_seen: bool,
    /// How many bytes were parsed since the stream began.
    pub(crate) position: u64,
    /// How many bytes were copied since the stream began.
    pub(crate) copied_bytes: u64,
}

impl PayloadSlicer {
    pub(crate) fn new(pool: Pool) -> Self {
        Self {
            large_bytes_min: pool.config().block_bytes / LARGE_ITEMS_PER_BLOCK,
            pool,
            copies: Block::default(),
            copies_live: 0,
            parsed_bytes: 0,
            shared_bytes: 0,
            large_item_bytes: 0,
            large_item_seen: false,
            position: 0,
            copied_bytes: 0,
        }
    }

    /// Resets the counters of the current block, because the next one begins.
    pub(crate) fn next_block(&mut self) {
        self.parsed_bytes = 0;
        self.shared_bytes = 0;
        if !std::mem::take(&mut self.large_item_seen) {
            self.large_item_bytes = 0;
        }
    }

    /// Records the size of an entry or message.
    #[inline]
    pub(crate) fn record_item(&mut self, bytes: usize) {
        if self.is_large(bytes) {
            self.large_item_bytes = bytes;
            self.large_item_seen = true;
        }
    }

    /// Returns whether an item of this size is expensive to move to the next block.
    #[inline]
    pub(crate) fn is_large(&self, bytes: usize) -> bool {
        bytes >= self.large_bytes_min
    }

    /// Records that `count` more bytes of the block were parsed.
    #[inline]
    pub(crate) fn record_parsed(&mut self, count: usize) {
        self.parsed_bytes += count;
        self.position += count as u64;
    }

    /// Returns the payload in `span` of `run`.
    ///
    /// `run` is the part of the block that is being parsed. The caller passes its length to
    /// [`record_parsed`](Self::record_parsed) afterwards.
    #[inline]
    pub(crate) fn payload(&mut self, run: &Bytes, span: Span) -> Bytes {
        let shared_bytes = self.shared_bytes + span.len();
        if shared_bytes * COPY_OUT_FRACTION < self.parsed_bytes + span.end
            && let Some(copy) = self.copy(Reader::over(run, span).rest())
        {
            return copy;
        }
        self.shared_bytes = shared_bytes;
        run.slice(span.start..span.end)
    }

    /// Removes a run from `input`, and returns its only payload.
    ///
    /// The run is the first `count` bytes of `input`. If the payload is copied, the run costs no
    /// reference.
    #[inline(always)]
    pub(crate) fn only_payload(&mut self, input: &mut BytesMut, count: usize, span: Span) -> Bytes {
        let shared_bytes = self.shared_bytes + span.len();
        if span.len() == 0 {
            input.advance(count);
            return Bytes::new();
        }
        if shared_bytes * COPY_OUT_FRACTION < self.parsed_bytes + span.end
            && let Some(copy) = self.copy(Reader::over(input, span).rest())
        {
            input.advance(count);
            return copy;
        }
        self.shared_bytes = shared_bytes;
        // A `BytesMut` is cheaper to truncate than a `Bytes`.
        let mut run = input.split_to(count);
        run.truncate(span.end);
        let mut payload = run.freeze();
        payload.advance(span.start);
        payload
    }

    /// Returns the last payload of `run`.
    ///
    /// The payload takes over the reference of the run, which saves two atomic operations a frame.
    #[inline(always)]
    pub(crate) fn last_payload(&mut self, mut run: Bytes, span: Span) -> Bytes {
        let shared_bytes = self.shared_bytes + span.len();
        if span.len() == 0 || shared_bytes * COPY_OUT_FRACTION < self.parsed_bytes + span.end {
            return self.payload(&run, span);
        }
        self.shared_bytes = shared_bytes;
        run.truncate(span.end);
        run.advance(span.start);
        run
    }

    /// Returns whether all payloads of a run of `count` bytes will be shared.
    #[inline]
    pub(crate) fn shares_all(&self, count: usize) -> bool {
        self.shared_bytes * COPY_OUT_FRACTION >= self.parsed_bytes + count
    }

    /// Copies a small payload.
    ///
    /// Returns `None` if the payload is too large, or the pool has no block for copies.
    #[cold]
    fn copy(&mut self, payload: &[u8]) -> Option<Bytes> {
        if payload.len() > COPY_OUT_BYTES_MAX {
            return None;
        }
        let room = self.copies.bytes.capacity() - self.copies.bytes.len();
        if room < payload.len() {
            let block = self.pool.block(0, 0)?;
            let full = std::mem::replace(&mut self.copies, block);
            self.pool.retire(full, std::mem::take(&mut self.copies_live));
        }
        self.copies.bytes.extend_from_slice(payload);
        self.copies_live += payload.len();
        self.copied_bytes += payload.len() as u64;
        Some(self.copies.bytes.split().freeze())
    }
}

impl Drop for PayloadSlicer {
    fn drop(&mut self) {
        self.pool.retire(std::mem::take(&mut self.copies), self.copies_live);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buf::PoolConfig;

    #[test]
    fn copies_a_small_payload_only_below_its_fraction_of_the_block() {
        let (len, pool) = (COPY_OUT_BYTES_MAX, Pool::new(PoolConfig::default()));
        for (end, copied_bytes) in
            [(COPY_OUT_FRACTION * len, 0), (COPY_OUT_FRACTION * len + 1, len)]
        {
            let mut slicer = PayloadSlicer::new(pool.clone());
            let _held = slicer.only_payload(
                &mut BytesMut::zeroed(end),
                end,
                Span { start: end - len, end },
            );
            assert_eq!(slicer.copied_bytes, copied_bytes as u64);
            drop(slicer);
            assert_eq!(pool.stats().live_bytes, copied_bytes, "the pool has the block of the copy");
        }
    }
}
