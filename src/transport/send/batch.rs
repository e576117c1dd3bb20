//! A batch: the frames that the writer passes to the socket in one call.
//!
//! ```text
//! │ room for the chunk size │ frame │ frame │ ... │ CRLF │
//! ```
//!
//! A batch is one HTTP chunk. Its size is known only when the batch is complete. It is then written directly
//! before the first frame, at the end of the room.
//!
//! `encoder.rs` writes the frames, and `queue.rs` keeps the batches in order.

use crate::GroupId;
use crate::buf::{Later, Mark, SHARE_BYTES_MIN, WriteQueue};
use crate::http::{CHUNK_END, CHUNK_HEAD_BYTES_MAX, chunk_head};
use crate::transport::MessageClass;
#[cfg(feature = "compression")]
use crate::transport::protocol::compression::{PREFIX_BYTES, stored_prefix};
use crate::transport::report::message_class::ClassCounts;
use bytes::{Buf, Bytes};
use std::pin::Pin;
use tokio::sync::oneshot;
use tokio::time::Sleep;

/// A batch with this many bytes is full.
///
/// Larger batches gain little, because a socket seldom accepts more at once. Measured system calls per
/// message, of the sender and the receiver together:
///
/// | limit | 64 entries of 1 KiB | one entry of 64 KiB |
/// |---|---|---|
/// | 256 KiB | 1.2 | 1.0 |
/// | 1 MiB | 1.0 | 0.8 |
pub(crate) const BATCH_BYTES_MAX: usize = 1 << 20;

/// A batch with this many bytes is full in the bulk lane of the `message` stream.
///
/// Heartbeats wait for at most one such batch.
pub(crate) const BULK_BYTES_MAX: usize = 256 << 10;

/// A batch with this many slices is full.
///
/// The last frame may exceed the limit. If it has a single entry, the batch still fits one call, which takes up
/// to 1024 slices.
pub(crate) const BATCH_SLICES_MAX: usize = 1000;

/// The writer counts as behind once this many bytes are queued.
///
/// Then payloads of [`REFER_BYTES_MIN`] and more are queued by reference. A copy would have left the CPU's
/// cache before the writer reads it.
const BEHIND_BYTES: usize = 64 << 10;
const REFER_BYTES_MIN: usize = 1 << 10;

/// Buffers with more bytes than this are freed after use.
///
/// Buffers grow by doubling. The buffer of a full batch has at most slightly more than twice
/// [`BATCH_BYTES_MAX`]. Only a message that is larger than a batch needs more.
const BUFFER_BYTES_KEPT: usize = 3 * BATCH_BYTES_MAX;

/// The format of the batches of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchFormat {
    /// Each batch is an HTTP chunk. HTTP/1.0 has no chunks.
    pub(crate) is_chunked: bool,
    /// The socket supports vectored writes. Otherwise all payloads are copied, because one call per slice
    /// would cost more.
    pub(crate) is_vectored: bool,
    /// The stream is compressed, so each chunk is a stored section.
    #[cfg_attr(not(feature = "compression"), allow(dead_code, reason = "no stream is compressed"))]
    pub(crate) is_compressed: bool,
}

/// Encoded frames, in the order in which they were sent.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    buffer: WriteQueue,
    counts: ClassCounts,
    /// The bytes of the frames, without the chunk's framing.
    bytes: usize,
    bytes_max: usize,
    /// Reserved bytes for the size of the HTTP chunk.
    chunk_size: Option<Later>,
    /// Reserved bytes for the prefix of an uncompressed section. They are filled in when the length of the batch is known.
    #[cfg(feature = "compression")]
    section_prefix: Option<Later>,
    /// Payloads of this length and more are queued by reference. The second value applies while the writer is
    /// behind, and the first value otherwise.
    refer_bytes_min: [usize; 2],
    /// Earlier messages that must leave on another way first.
    pub(super) after: Option<After>,
    /// With groups, and in a request: the group and the class of each message.
    pub(super) groups: Vec<(GroupId, MessageClass)>,
    /// The group and the bytes of each message that counts for a [share](super::shares).
    pub(super) shares: Vec<(GroupId, usize)>,
    /// How many batches of the urgent lane must be written first. They may have earlier messages of the same groups.
    pub(super) urgent_before: u64,
}

/// A batch that waits for earlier messages.
#[derive(Debug)]
pub(crate) struct After {
    /// Resolves once these messages are written or lost.
    pub(super) flushed: oneshot::Receiver<()>,
    /// Whether the batch leaves after some time, also if these messages still wait.
    pub(super) has_limit: bool,
    /// Ends the wait. It starts when the writer first asks for the batch, because `send` may be called outside of
    /// a runtime.
    pub(super) timer: Option<Pin<Box<Sleep>>>,
}

impl After {
    pub(crate) const fn new(flushed: oneshot::Receiver<()>, has_limit: bool) -> Self {
        Self { flushed, has_limit, timer: None }
    }
}

impl Batch {
    /// Starts a new batch and reuses the memory. The buffer must be empty.
    pub(crate) fn start(&mut self, format: BatchFormat, bytes_max: usize) {
        self.counts = ClassCounts::default();
        self.bytes = 0;
        self.bytes_max = bytes_max;
        self.after = None;
        self.groups.clear();
        self.shares.clear();
        self.urgent_before = 0;
        // Reserve the usual size at once. Otherwise each of the reused batches would grow step by step.
        self.buffer.reserve(BEHIND_BYTES.min(bytes_max), 0);
        self.chunk_size = format.is_chunked.then(|| self.buffer.put_later(CHUNK_HEAD_BYTES_MAX));
        #[cfg(feature = "compression")]
        {
            self.section_prefix = format.is_compressed.then(|| self.buffer.put_later(PREFIX_BYTES));
        }
        self.refer_bytes_min = match format.is_vectored {
            true => [SHARE_BYTES_MIN, REFER_BYTES_MIN],
            false => [usize::MAX; 2],
        };
    }

    /// Appends the frame that `encode` writes, and returns its length.
    ///
    /// Call [`commit`](Self::commit) to keep the frame, or [`rollback`](Self::rollback) to remove it.
    #[inline]
    pub(crate) fn put<E>(
        &mut self,
        is_behind: bool,
        encode: impl FnOnce(&mut WriteQueue) -> Result<(), E>,
    ) -> Result<usize, E> {
        let before = self.buffer.len();
        let is_behind = is_behind || before > BEHIND_BYTES;
        if is_behind {
            self.buffer.reserve(0, BATCH_SLICES_MAX);
        }
        self.buffer.refer_from(self.refer_bytes_min[usize::from(is_behind)]);
        encode(&mut self.buffer)?;
        Ok(self.buffer.len() - before)
    }

    /// Counts the frame that was appended last.
    #[inline]
    pub(crate) fn commit(&mut self, class: MessageClass, bytes: usize) {
        self.bytes += bytes;
        self.counts.add(class);
    }

    /// Returns the current end, for [`rollback`](Self::rollback).
    #[inline]
    pub(crate) fn mark(&self) -> Mark {
        self.buffer.mark()
    }

    pub(crate) fn rollback(&mut self, mark: Mark) {
        self.buffer.rollback(mark);
    }

    /// Appends a link heartbeat. It counts as bytes, but not as a message.
    ///
    /// Use this only for a batch outside the lanes. If a lane's batch had only a heartbeat, a flush would wait for ever.
    pub(crate) fn put_heartbeat(&mut self, encode: impl FnOnce(&mut WriteQueue)) {
        let before = self.buffer.len();
        encode(&mut self.buffer);
        self.bytes += self.buffer.len() - before;
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max || self.buffer.slices() >= BATCH_SLICES_MAX
    }

    /// Whether the buffer has a usual size and is worth keeping.
    pub(crate) fn is_small(&self) -> bool {
        let list_bytes =
            (self.groups.capacity() + self.shares.capacity()) * size_of::<(GroupId, usize)>();
        self.buffer.memory() + list_bytes <= BUFFER_BYTES_KEPT
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn counts(&self) -> &ClassCounts {
        &self.counts
    }

    /// Completes the chunk. The batch can be written now.
    pub(crate) fn seal(&mut self) {
        let Some(chunk_size) = self.chunk_size.take() else {
            return;
        };
        let len = self.bytes;
        #[cfg(feature = "compression")]
        let len = self.section_prefix.take().map_or(len, |prefix| {
            self.buffer.fill(prefix, &stored_prefix(len));
            PREFIX_BYTES + len
        });
        self.buffer.put_framing(CHUNK_END);
        fill_chunk_size(&mut self.buffer, chunk_size, len);
    }

    /// Takes the only message out of a batch of the pipeline: its group, its class, and the body of its request.
    pub(crate) fn take_request(&mut self) -> Option<(GroupId, MessageClass, Bytes)> {
        const HEAD_END: &[u8] = b"\r\n\r\n";
        let &(group, class) = self.groups.first()?;
        let request = self.buffer.copy_to_bytes(self.buffer.len());
        let head_bytes = request.windows(HEAD_END.len()).position(|it| it == HEAD_END)?;
        Some((group, class, request.slice(head_bytes + HEAD_END.len()..)))
    }

    pub(crate) fn buffer(&mut self) -> &mut WriteQueue {
        &mut self.buffer
    }
}

/// Writes the size of a chunk into its room at the start of `buffer`, and drops the unused room.
#[inline]
pub(super) fn fill_chunk_size(buffer: &mut WriteQueue, later: Later, len: usize) {
    let mut room = [0; CHUNK_HEAD_BYTES_MAX];
    // A batch exceeds its limit by at most one frame, and no frame is as long as 4 GiB.
    let start = chunk_head(u32::try_from(len).unwrap_or(u32::MAX), &mut room);
    buffer.fill(later, &room);
    buffer.advance(start);
}
