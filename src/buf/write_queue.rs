//! The write queue of a stream. Short bytes lie in one buffer, and large payloads are references.
//!
//! The queue does no I/O and has no limit. `transport/send/queue.rs` limits what waits for a peer.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::IoSlice;

/// Payloads of at least this many bytes are queued by reference. Smaller ones are copied.
///
/// Measured with `benches/gather.rs` over loopback: CPU time of both ends per entry, with 64 slices
/// a call.
///
/// | payload | copied | gathered |
/// |---|---|---|
/// | 256 B | 61 ns | 157 ns |
/// | 1 KiB | 274 ns | 265 ns |
/// | 2 KiB | 467 ns | 462 ns |
/// | 4 KiB | 975 ns | 781 ns |
/// | 16 KiB | 3902 ns | 3786 ns |
///
/// Between 1 and 2 KiB both are equal within the noise. A copy is better there, because it does not
/// pin the block of the payload until the queue is written.
pub const SHARE_BYTES_MIN: usize = 4 << 10;

/// A buffer above this size is freed after [`SMALL_BATCHES_MAX`] batches that used less than a
/// quarter of it.
const BUFFER_BYTES_KEPT: usize = 1 << 20;
const SMALL_BATCHES_MAX: u32 = 64;

/// Written bytes are removed from the buffer once there are at least this many, and at least as
/// many as unwritten ones.
const COMPACT_BYTES_MIN: usize = 64 << 10;

#[derive(Debug)]
enum Slice {
    /// A part of `buffer`.
    Buffered {
        start: usize,
        end: usize,
    },
    Payload(Bytes),
}

/// Frames to write to a socket with one vectored write.
///
/// An encoder appends frames. The writer passes the slices of
/// [`chunks_vectored`](Buf::chunks_vectored) to the socket, and calls [`advance`](Buf::advance)
/// with the number of bytes written. The queue reuses its memory once all or most of it is written,
/// so it allocates nothing in steady state.
///
/// Prefixes, heads and payloads below [`SHARE_BYTES_MIN`] are copied into the queue.
#[derive(Debug)]
pub struct WriteQueue {
    /// Initialised memory. Its first `used` bytes are queued or written.
    buffer: Vec<u8>,
    used: usize,
    /// The start of the buffered bytes that do not belong to a slice yet.
    open: usize,
    slices: VecDeque<Slice>,
    /// How many bytes of the first slice are written.
    written: usize,
    remaining: usize,
    copied_bytes: u64,
    small_batches: u32,
    /// The length from which payloads are queued by reference.
    refer_bytes_min: usize,
}

/// The position of queued bytes that are filled in later.
#[derive(Debug)]
pub(crate) struct Later {
    start: usize,
    end: usize,
}

/// A position in a queue to roll back to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    used: usize,
    open: usize,
    slices: usize,
    remaining: usize,
    copied_bytes: u64,
}

impl Default for WriteQueue {
    fn default() -> Self {
        Self {
            buffer: Vec::new(),
            used: 0,
            open: 0,
            slices: VecDeque::new(),
            written: 0,
            remaining: 0,
            copied_bytes: 0,
            small_batches: 0,
            refer_bytes_min: SHARE_BYTES_MIN,
        }
    }
}

impl WriteQueue {
    /// Creates an empty queue. It allocates when something is queued.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns how many bytes are not written yet.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.remaining
    }

    /// Returns whether everything is written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.remaining == 0
    }

    /// Returns how many slices [`chunks_vectored`](Buf::chunks_vectored) has.
    #[inline]
    #[must_use]
    pub fn slices(&self) -> usize {
        self.slices.len() + usize::from(self.open < self.used)
    }

    /// Returns the bytes that are not written yet, slice by slice.
    #[inline]
    pub(crate) fn unwritten(&self) -> impl Iterator<Item = &[u8]> {
        let queued = self.slices.iter().map(|slice| match slice {
            Slice::Buffered { start, end } => &self.buffer[*start..*end],
            Slice::Payload(payload) => &payload[..],
        });
        let open = &self.buffer[self.open..self.used];
        let all = queued.chain((!open.is_empty()).then_some(open));
        let mut written = self.written;
        all.map(move |slice| &slice[std::mem::take(&mut written)..])
    }

    /// Returns the size of the buffer.
    #[cfg(feature = "net")]
    pub(crate) fn memory(&self) -> usize {
        self.buffer.len()
    }

    /// Allocates memory for `bytes` more buffered bytes, and for `slices` slices.
    #[cfg(feature = "net")]
    pub(crate) fn reserve(&mut self, bytes: usize, slices: usize) {
        if self.buffer.len() - self.used < bytes {
            self.grow(bytes);
        }
        self.slices.reserve(slices.saturating_sub(self.slices.len()));
    }

    #[inline]
    pub(crate) fn refer_bytes_min(&self) -> usize {
        self.refer_bytes_min
    }

    /// Sets the length from which further payloads are queued by reference.
    #[cfg(feature = "net")]
    #[inline]
    pub(crate) fn refer_from(&mut self, bytes: usize) {
        self.refer_bytes_min = bytes;
    }

    /// Queues HTTP framing, which does not count as copied.
    #[cfg(feature = "net")]
    pub(crate) fn put_framing(&mut self, bytes: &[u8]) {
        self.tail(bytes.len()).copy_from_slice(bytes);
        self.commit(bytes.len());
    }

    /// Returns how many bytes of payloads and encoded messages were copied since the queue was
    /// created.
    ///
    /// The count includes unwritten bytes that the queue has moved to reuse its memory.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    /// Removes everything from the queue, and keeps the memory.
    pub fn clear(&mut self) {
        if self.buffer.len() > BUFFER_BYTES_KEPT && self.used < self.buffer.len() / 4 {
            self.small_batches += 1;
        } else {
            self.small_batches = 0;
        }
        if self.small_batches > SMALL_BATCHES_MAX {
            self.buffer = Vec::new();
            self.small_batches = 0;
        }
        self.slices.clear();
        self.used = 0;
        self.open = 0;
        self.written = 0;
        self.remaining = 0;
    }

    /// Removes written bytes from the front of the buffer.
    ///
    /// Without this, a queue that never becomes empty would grow without limit.
    fn compact(&mut self) {
        let first_buffered = self.slices.iter().find_map(|slice| match slice {
            Slice::Buffered { start, .. } => Some(*start),
            _ => None,
        });
        let written = first_buffered.unwrap_or(self.open);
        let left = self.used - written;
        if written < COMPACT_BYTES_MIN || written < left {
            return;
        }
        self.buffer.copy_within(written..self.used, 0);
        self.copied_bytes += left as u64;
        self.used = left;
        self.open -= written;
        for slice in &mut self.slices {
            if let Slice::Buffered { start, end } = slice {
                *start -= written;
                *end -= written;
            }
        }
    }

    /// Returns `len` free bytes after the queued bytes. [`commit`](Self::commit) queues them.
    #[inline]
    pub(crate) fn tail(&mut self, len: usize) -> &mut [u8] {
        if self.buffer.len() - self.used < len {
            self.grow(len);
        }
        &mut self.buffer[self.used..self.used + len]
    }

    /// Like [`tail`](Self::tail), but returns `None` if the buffer would have to grow.
    #[inline]
    pub(crate) fn free(&mut self, len: usize) -> Option<&mut [u8]> {
        self.buffer.get_mut(self.used..)?.get_mut(..len)
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        let wanted = (self.used + len).max(2 * self.buffer.len()).max(1 << 10);
        self.buffer.resize(wanted, 0);
    }

    /// Queues the first `len` bytes of [`tail`](Self::tail).
    #[inline]
    pub(crate) fn commit(&mut self, len: usize) {
        self.used += len;
        self.remaining += len;
    }

    /// Queues `len` bytes of [`tail`](Self::tail), and then `copied` bytes of a payload.
    #[inline]
    pub(crate) fn commit_copied(&mut self, len: usize, copied: usize) {
        self.commit(len + copied);
        self.copied_bytes += copied as u64;
    }

    #[inline]
    pub(crate) fn put_byte(&mut self, byte: u8) {
        self.tail(1)[0] = byte;
        self.commit(1);
    }

    /// Queues `len` bytes that [`fill`](Self::fill) sets later.
    pub(crate) fn put_later(&mut self, len: usize) -> Later {
        self.tail(len);
        let start = self.used;
        self.commit(len);
        Later { start, end: start + len }
    }

    pub(crate) fn fill(&mut self, later: Later, bytes: &[u8]) {
        self.buffer[later.start..later.end].copy_from_slice(bytes);
    }

    /// Queues a copy of `bytes`.
    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.tail(bytes.len()).copy_from_slice(bytes);
        self.commit(bytes.len());
        self.copied_bytes += bytes.len() as u64;
    }

    /// Queues a payload: a small one by copy, a large one by reference.
    #[inline]
    pub(crate) fn put_payload(&mut self, payload: &Bytes) {
        if payload.len() < self.refer_bytes_min {
            self.put(payload);
        } else {
            self.push(Slice::Payload(payload.clone()), payload.len());
        }
    }

    fn push(&mut self, slice: Slice, len: usize) {
        if self.open < self.used {
            self.slices.push_back(Slice::Buffered { start: self.open, end: self.used });
            self.open = self.used;
        }
        self.slices.push_back(slice);
        self.remaining += len;
    }

    #[inline]
    pub(crate) fn mark(&self) -> Mark {
        Mark {
            used: self.used,
            open: self.open,
            slices: self.slices.len(),
            remaining: self.remaining,
            copied_bytes: self.copied_bytes,
        }
    }

    /// Removes everything queued since `mark`. Nothing may have been written since then.
    pub(crate) fn rollback(&mut self, mark: Mark) {
        self.used = mark.used;
        self.open = mark.open;
        self.slices.truncate(mark.slices);
        self.remaining = mark.remaining;
        self.copied_bytes = mark.copied_bytes;
    }
}

impl Buf for WriteQueue {
    #[inline]
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        match self.slices.front() {
            None => &self.buffer[self.open + self.written..self.used],
            Some(Slice::Buffered { start, end }) => &self.buffer[start + self.written..*end],
            Some(Slice::Payload(payload)) => &payload[self.written..],
        }
    }

    fn chunks_vectored<'a>(&'a self, out: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (place, slice) in out.iter_mut().zip(self.unwritten()) {
            *place = IoSlice::new(slice);
            filled += 1;
        }
        filled
    }

    /// # Panics
    ///
    /// If `count` is more than is queued.
    fn advance(&mut self, count: usize) {
        assert!(count <= self.remaining, "{count} of {} bytes written", self.remaining);
        self.remaining -= count;
        self.written += count;
        if self.remaining == 0 {
            self.clear();
            return;
        }
        while let Some(first) = self.slices.front() {
            let len = match first {
                Slice::Buffered { start, end } => end - start,
                Slice::Payload(payload) => payload.len(),
            };
            if self.written < len {
                return self.compact();
            }
            self.written -= len;
            self.slices.pop_front();
        }
        // The remaining bytes do not belong to a slice yet.
        self.open += std::mem::take(&mut self.written);
        self.compact();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Acts as a slow peer: more is queued each time most of the queue is written.
    #[test]
    fn a_queue_that_never_runs_empty_does_not_grow() {
        let mut queue = WriteQueue::new();
        let large = Bytes::from(vec![2; SHARE_BYTES_MIN]);
        let mut written = Vec::new();
        for round in 0..2000u32 {
            queue.put(&round.to_be_bytes());
            queue.put(&[1; 1000]);
            if round % 3 == 0 {
                queue.put_payload(&large);
            }
            while queue.remaining() > 5 {
                let len = queue.chunk().len().min(queue.remaining() - 5).min(333);
                written.extend_from_slice(&queue.chunk()[..len]);
                queue.advance(len);
            }
        }
        assert!(queue.buffer.len() < 4 * COMPACT_BYTES_MIN, "{} bytes", queue.buffer.len());
        while queue.has_remaining() {
            written.extend_from_slice(queue.chunk());
            queue.advance(queue.chunk().len());
        }
        let mut rest = &written[..];
        for round in 0..2000u32 {
            let (small, behind) = rest.split_at(1004);
            assert_eq!(small[..4], round.to_be_bytes());
            assert!(small[4..].iter().all(|byte| *byte == 1));
            rest = behind;
            if round % 3 == 0 {
                let (payload, behind) = rest.split_at(SHARE_BYTES_MIN);
                assert!(payload.iter().all(|byte| *byte == 2));
                rest = behind;
            }
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn keeps_memory_while_large_batches_come() {
        let mut queue = WriteQueue::new();
        let mut batch = |bytes: usize| {
            queue.put(&vec![0; bytes]);
            queue.advance(bytes);
            queue.buffer.len()
        };
        let large = batch(4 << 20);
        for _ in 0..SMALL_BATCHES_MAX {
            assert_eq!(batch(100), large);
        }
        assert_eq!(batch(4 << 20), large);
        for _ in 0..=SMALL_BATCHES_MAX {
            batch(100);
        }
        assert!(batch(100) < 4096);
    }

    #[test]
    fn keeps_a_buffer_at_the_limit_after_small_batches() {
        let mut queue = WriteQueue::new();
        queue.tail(BUFFER_BYTES_KEPT);
        (0..=SMALL_BATCHES_MAX).for_each(|_| queue.clear());
        assert_eq!(queue.buffer.len(), BUFFER_BYTES_KEPT);
    }

    #[test]
    fn removes_written_bytes_once_there_are_enough() {
        let mut queue = WriteQueue::new();
        queue.put_later(COMPACT_BYTES_MIN + 1);
        queue.advance(COMPACT_BYTES_MIN - 1);
        assert_eq!(queue.used, COMPACT_BYTES_MIN + 1);
        queue.advance(1);
        assert_eq!(queue.used, 1);
    }

    #[cfg(feature = "net")]
    #[test]
    fn reserves_room_behind_the_queued_bytes() {
        let mut queue = WriteQueue::new();
        queue.put(&[0; 2000]);
        queue.reserve(3000, 0);
        assert_eq!(queue.memory(), 5000);
    }
}
