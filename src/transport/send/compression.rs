//! Replaces the content of a batch with compressed sections, one after the other.
//!
//! A sealed batch is already an HTTP chunk with one stored section, so an uncompressed batch needs no change. To compress a
//! batch, `BatchCompressor` takes its buffer. It gives the batch one chunk with one section at a time, after the previous one is written.
//! So the writer yields between the sections of a large message, and compresses no faster than the link carries them.
//!
//! `compression` has the format, and `writer.rs` makes the writes.

use super::batch::{Batch, fill_chunk_size};
use crate::buf::WriteQueue;
use crate::http::{CHUNK_END, CHUNK_HEAD_BYTES_MAX};
use crate::transport::protocol::compression::{Compressor, PREFIX_BYTES, stored_prefix};
use bytes::Buf;
use std::io;
use std::mem::swap;

/// The compression of one connection.
pub(super) struct BatchCompressor {
    compressor: Compressor,
    /// The batch's original buffer while `has_swapped` is set. The batch then holds the buffer for sections.
    other: WriteQueue,
    has_swapped: bool,
    /// How many bytes of the batch are not compressed yet.
    left: usize,
}

impl BatchCompressor {
    pub(super) fn new() -> Self {
        Self {
            compressor: Compressor::new(),
            other: WriteQueue::new(),
            has_swapped: false,
            left: 0,
        }
    }

    /// Starts to compress a sealed batch, unless the compressor skips it. Call this before any of the batch is written.
    pub(super) fn begin(&mut self, batch: &mut Batch) -> io::Result<()> {
        let len = batch.bytes();
        if self.compressor.stores(len) {
            return Ok(());
        }
        swap(batch.buffer(), &mut self.other);
        (self.has_swapped, self.left) = (true, len);
        self.other.advance(self.other.len() - len - CHUNK_END.len());
        self.put_compressed(batch.buffer())
    }

    /// Refills the batch's buffer after it was written. The buffer stays empty once the whole batch is written.
    pub(super) fn refill(&mut self, out: &mut WriteQueue) -> io::Result<()> {
        if !self.has_swapped {
            return Ok(());
        }
        if self.left == 0 {
            swap(out, &mut self.other);
            self.has_swapped = false;
        } else if self.compressor.stores(self.left) {
            // Queue only the chunk size and the section prefix. The next `refill` swaps the original buffer back in,
            // which holds the rest of this chunk.
            let size = out.put_later(CHUNK_HEAD_BYTES_MAX);
            out.put_framing(&stored_prefix(self.left));
            fill_chunk_size(out, size, PREFIX_BYTES + self.left);
            self.left = 0;
        } else {
            self.put_compressed(out)?;
        }
        Ok(())
    }

    fn put_compressed(&mut self, out: &mut WriteQueue) -> io::Result<()> {
        let size = out.put_later(CHUNK_HEAD_BYTES_MAX);
        self.left -= self.compressor.compress(&mut self.other, self.left, out)?;
        let len = out.len() - CHUNK_HEAD_BYTES_MAX;
        out.put_framing(CHUNK_END);
        fill_chunk_size(out, size, len);
        if self.left == 0 {
            self.other.clear();
        }
        Ok(())
    }
}
