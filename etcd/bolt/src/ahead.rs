//! Reads neighbouring leaves with one call, for a range that goes through many of them.

use crate::Error;
use crate::page::{Page, SHARED_LEAF_BYTES_MAX};
use crate::store::{OnMiss, Store};
use crate::tree::{Cursor, Tree};
use bytes::Bytes;

/// The longest read. It fits into the processor's cache.
const READ_BYTES_MAX: usize = 128 << 10;

/// The largest gap between two leaves that one read may span. A larger gap costs as much as a second read.
const GAP_BYTES_MAX: usize = 8 << 10;

/// The pages that a range has read before it needs them.
#[derive(Debug, Default)]
pub(crate) struct Ahead {
    first: u64,
    pages: Bytes,
    /// The maximum size of the next read. The size doubles with each read, so a short range wastes few bytes.
    read_bytes: usize,
}

impl Ahead {
    /// Returns the leaf of a cursor that moves forward, without adding the leaf to the cache.
    pub(crate) fn leaf(
        &mut self,
        store: &Store,
        tree: &Tree,
        cursor: &Cursor,
    ) -> Result<Page, Error> {
        let Some(id) = cursor.page().filter(|_| tree.on_miss == OnMiss::Wait) else {
            return cursor.node_once(store, tree);
        };
        let bytes_of = |pages: u64| {
            usize::try_from(pages).unwrap_or(usize::MAX).saturating_mul(store.page_bytes)
        };
        if id < self.first || bytes_of(id - self.first) >= self.pages.len() {
            self.pages = Bytes::new();
            self.read_bytes = (2 * self.read_bytes).clamp(2 * store.page_bytes, READ_BYTES_MAX);
            let (mut end, mut leaves) = (id, 0);
            for next in cursor.next_pages().take_while(|next| *next < tree.end) {
                let pages = u64::from(store.lengths.get(next));
                if next < end
                    || bytes_of(next - end) > GAP_BYTES_MAX
                    || bytes_of(pages) > SHARED_LEAF_BYTES_MAX
                    || bytes_of(next + pages - id) > self.read_bytes
                {
                    break;
                }
                (end, leaves) = (next + pages, leaves + 1);
            }
            if leaves < 2 {
                return cursor.node_once(store, tree);
            }
            (self.first, self.pages) = (id, store.read(id, bytes_of(end - id), OnMiss::Wait)?);
        }
        let pages = self.pages.slice(bytes_of(id - self.first)..);
        cursor.check_level(tree, store.node_in(pages, id, tree.end, OnMiss::Wait)?)
    }
}
