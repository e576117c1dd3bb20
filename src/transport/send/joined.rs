//! Joins the many short slices of a batch, right before they are written.
//!
//! The kernel starts a copy for each slice of a vectored write. With payloads of 1 KiB that costs more than to copy
//! them together first, into a buffer that stays in the cache. Joining saves a tenth of the sender's CPU time for
//! messages of 64 x 1 KiB (`raftwire bench stream`).
//!
//! `writer.rs` makes the write. `slices.rs` lists the slices that are not joined.

use crate::buf::WriteQueue;

/// A batch is joined if it has more slices than this, and they are shorter than [`SLICE_BYTES_MAX`] on average.
const SLICES_MIN: usize = 32;

/// Each payload follows a slice with its prefix. So this is the average for payloads of 2 KiB.
const SLICE_BYTES_MAX: usize = 1 << 10;

/// The size of the buffer. It holds a full batch of such slices.
const BYTES_MAX: usize = 1 << 20;

/// A copy of the first bytes of a queue.
#[derive(Debug, Default)]
pub(super) struct Joined {
    bytes: Vec<u8>,
    /// How many of `bytes` are written.
    written: usize,
}

impl Joined {
    /// Returns the first bytes of `queue` in one piece, or `None` if it is cheaper to gather them.
    ///
    /// Call [`advance`](Self::advance) whenever `queue` advances.
    pub(super) fn front(&mut self, queue: &WriteQueue) -> Option<&[u8]> {
        let slices = queue.slices();
        if self.written == self.bytes.len()
            && slices > SLICES_MIN
            && queue.len() < slices * SLICE_BYTES_MAX
        {
            self.written = 0;
            self.bytes.clear();
            self.bytes.reserve_exact(BYTES_MAX);
            for slice in queue.unwritten() {
                if self.bytes.len() + slice.len() > BYTES_MAX {
                    break;
                }
                self.bytes.extend_from_slice(slice);
            }
        }
        Some(&self.bytes[self.written..]).filter(|rest| !rest.is_empty())
    }

    /// Records that `count` bytes of the queue are written.
    pub(super) fn advance(&mut self, count: usize) {
        self.written = self.bytes.len().min(self.written + count);
    }

    /// Frees the buffer if nothing was joined since the last call.
    pub(super) fn free_if_unused(&mut self) {
        if self.bytes.is_empty() {
            self.bytes = Vec::new();
        } else if self.written == self.bytes.len() {
            self.bytes.clear();
            self.written = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::{Buf, Bytes};

    /// Returns a queue that refers to payloads of these lengths, and its bytes.
    fn queue(lens: impl IntoIterator<Item = usize>) -> (WriteQueue, Vec<u8>) {
        let (mut queue, mut bytes) = (WriteQueue::new(), Vec::new());
        queue.refer_from(1);
        for (number, len) in (0..=u8::MAX).cycle().zip(lens) {
            let payload = Bytes::from(vec![number; len]);
            queue.put(b"prefix");
            queue.put_payload(&payload);
            bytes.extend_from_slice(&[b"prefix", &payload[..]].concat());
        }
        (queue, bytes)
    }

    #[test]
    fn keeps_the_order_of_a_queue_that_is_larger_than_its_buffer() {
        for accepted in [777, 100_000, usize::MAX] {
            let lens = [vec![1024; 1500], vec![BYTES_MAX + 1], vec![1024; 2500]].concat();
            let (mut queue, expected) = queue(lens);
            let (mut joined, mut written) = (Joined::default(), Vec::new());
            while !queue.is_empty() {
                let front = joined.front(&queue).unwrap_or_else(|| queue.chunk());
                let count = front.len().min(accepted);
                written.extend_from_slice(&front[..count]);
                queue.advance(count);
                joined.advance(count);
                assert_eq!(joined.bytes.capacity(), BYTES_MAX);
            }
            assert!(written == expected, "{accepted} bytes at a time");
        }
    }

    #[test]
    fn joins_only_many_short_slices() {
        for (count, len, is_joined) in [(64, 1024, true), (4, 1024, false), (64, 4096, false)] {
            let (queue, bytes) = queue(vec![len; count]);
            assert!(Joined::default().front(&queue) == is_joined.then_some(&bytes[..]));
        }
    }

    #[test]
    fn frees_its_buffer_once_it_is_written_and_unused() {
        let (queue, bytes) = queue([1024; 64]);
        let mut joined = Joined::default();
        joined.front(&queue);
        joined.advance(1);
        (0..2).for_each(|_| joined.free_if_unused());
        assert!(joined.front(&queue) == Some(&bytes[1..]));
        joined.advance(bytes.len() - 1);
        joined.free_if_unused();
        assert_eq!(joined.bytes.capacity(), BYTES_MAX);
        joined.free_if_unused();
        assert_eq!(joined.bytes.capacity(), 0);
    }
}
