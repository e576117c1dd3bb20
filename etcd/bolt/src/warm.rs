//! Brings the used parts of a file into the system's cache, with few requests to the disk.
//!
//! A cloud disk limits the requests per second. There, a request for each branch can take longer than reading
//! the whole file in large pieces.

use crate::store::Store;
use std::io::ErrorKind;
use std::mem;

/// The size of one read.
const PIECE_BYTES: usize = 1 << 20;

/// The file is read in regions of this size. They are large, so that a hard disk spends little time on seeks.
const REGION_BYTES: u64 = 16 << 20;

/// Reads the regions of the file that contain used pages, each at most once.
pub(crate) struct Warmer<'a> {
    store: &'a Store,
    end_offset: u64,
    /// For each region, true until `warm` has visited it.
    pending: Vec<bool>,
    piece: Vec<u8>,
}

impl<'a> Warmer<'a> {
    /// `end` is the number of pages in the database.
    pub(crate) fn new(store: &'a Store, end: u64) -> Self {
        let end_offset = end.saturating_mul(store.page_bytes as u64);
        let pending = (0..end_offset.div_ceil(REGION_BYTES)).map(|_| true).collect();
        Self { store, end_offset, pending, piece: vec![0; PIECE_BYTES] }
    }

    /// Reads the region that contains the page `id`. Skips the cached pieces at the start of the region.
    pub(crate) fn warm(&mut self, id: u64) {
        let region = id.saturating_mul(self.store.page_bytes as u64) / REGION_BYTES;
        let pending = usize::try_from(region).ok().and_then(|at| self.pending.get_mut(at));
        if !pending.is_some_and(mem::take) {
            return;
        }
        let (file, start) = (&self.store.file, region * REGION_BYTES);
        let end = self.end_offset.min(start + REGION_BYTES);
        // On Linux, each cache miss sends a request to the disk. So stop checking after the first miss.
        let is_cached = |offset: &u64| {
            let last = end.min(offset + PIECE_BYTES as u64) - 1;
            match file.read_cached_at(&mut [0], last) {
                Ok(count) => count == 1,
                Err(error) => error.kind() == ErrorKind::Unsupported,
            }
        };
        for offset in (start..end).step_by(PIECE_BYTES).skip_while(is_cached) {
            // Ignore the error, because the unreadable page may be unused. A later read of a used page reports it.
            if file.read_at(&mut self.piece, offset).is_err() {
                return;
            }
        }
    }
}
