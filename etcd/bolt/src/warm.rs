//! Brings the used parts of a file into the system's cache, with few requests to the disk.
//!
//! A cloud disk limits the requests per second. There, a request for each branch can take longer than reading
//! the whole file in large pieces.

use crate::store::Store;
use std::io::ErrorKind;
use std::mem;

/// The size of one read.
const PIECE_BYTES: usize = 1 << 20;

/// The size of a region, which is read from its start to its end. A disk that seeks between regions loses little time.
const REGION_BYTES: u64 = 16 << 20;

/// Reads each region at most once, and only if it has a node.
pub(crate) struct Warmer<'a> {
    store: &'a Store,
    end_offset: u64,
    /// For each region, whether it has still to be read.
    pending: Vec<bool>,
    piece: Vec<u8>,
}

impl<'a> Warmer<'a> {
    /// `end` is the first page after those that the commit may use.
    pub(crate) fn new(store: &'a Store, end: u64) -> Self {
        let end_offset = end.saturating_mul(store.page_bytes as u64);
        let pending = (0..end_offset.div_ceil(REGION_BYTES)).map(|_| true).collect();
        Self { store, end_offset, pending, piece: vec![0; PIECE_BYTES] }
    }

    /// Reads the region of the page `id`, from its first piece that is not in the cache.
    pub(crate) fn warm(&mut self, id: u64) {
        let region = id.saturating_mul(self.store.page_bytes as u64) / REGION_BYTES;
        let pending = usize::try_from(region).ok().and_then(|at| self.pending.get_mut(at));
        if !pending.is_some_and(mem::take) {
            return;
        }
        let (file, start) = (&self.store.file, region * REGION_BYTES);
        let end = self.end_offset.min(start + REGION_BYTES);
        // On Linux, each miss is a request to the disk. So the rest of the region is read without a check.
        let is_cached = |offset: &u64| {
            let last = end.min(offset + PIECE_BYTES as u64) - 1;
            match file.read_cached_at(&mut [0], last) {
                Ok(count) => count == 1,
                Err(error) => error.kind() == ErrorKind::Unsupported,
            }
        };
        for offset in (start..end).step_by(PIECE_BYTES).skip_while(is_cached) {
            // A bad page may be free. If it is used, its own read reports the error.
            if file.read_at(&mut self.piece, offset).is_err() {
                return;
            }
        }
    }
}
