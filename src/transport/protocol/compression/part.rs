//! Compresses the parts of a snapshot.
//!
//! Each part is a separate zstd frame, because it may be sent again on a new connection.
//!
//! `snapshots/send_parts.rs` sends the parts, and `snapshots/receive_parts.rs` receives them.

use super::LEVEL;
use super::backoff::Backoff;
use crate::transport::protocol::snapshot_part::PART_BYTES_MAX;
use zstd_safe::{CCtx, compress_bound};

/// The compressor of one snapshot.
#[derive(Default)]
pub(crate) struct PartCompressor {
    context: CCtx<'static>,
    backoff: Backoff,
}

impl PartCompressor {
    /// Returns the compressed part, or `None` if the part is better sent as it is.
    pub(crate) fn compress(&mut self, part: &[u8]) -> Option<Vec<u8>> {
        if part.is_empty() || self.backoff.skips(part.len()) {
            return None;
        }
        // After a failure, try a short sample first. So one incompressible value does not disable compression for the rest of the database.
        let (sample, rest) = part.split_at(self.backoff.attempt_bytes(part.len()));
        let compressed = self.attempt(sample)?;
        if rest.is_empty() { Some(compressed) } else { self.attempt(part) }
    }

    fn attempt(&mut self, plain: &[u8]) -> Option<Vec<u8>> {
        let mut compressed = Vec::with_capacity(compress_bound(plain.len()));
        self.context.compress(&mut compressed, plain, LEVEL).ok()?;
        compressed.shrink_to_fit();
        self.backoff.record(plain.len(), compressed.len()).then_some(compressed)
    }
}

/// Decompresses a part. Returns `None` if it is invalid, empty or longer than `PART_BYTES_MAX`.
///
/// zstd uses the output buffer as its window, so no frame can request more memory.
pub(crate) fn decompress_part(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut part = Vec::with_capacity(PART_BYTES_MAX);
    let len = zstd_safe::decompress(&mut part, compressed).ok()?;
    (1..=PART_BYTES_MAX).contains(&len).then_some(part)
}
