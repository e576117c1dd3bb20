//! Overwrites free pages with zeros, so that a [defragmentation](crate::defragment) leaves no removed value.
//!
//! Pages in use contain no old bytes. This crate and bbolt write each node as a whole, with zeros after its last item.

use crate::defragment::STEP_BYTES;
use crate::space::Space;
use crate::store::Store;
use std::io;

/// The most bytes that one call reads or writes. No page is larger.
const RUN_BYTES_MAX: usize = 256 << 10;

/// Erases the free pages from `first` on, without a sync. Returns the next page to erase, or `None` at the end of the file.
pub(crate) fn erase_free_pages(
    store: &Store,
    space: &Space,
    first: u64,
) -> io::Result<Option<u64>> {
    let page_bytes = store.page_bytes as u64;
    // If truncating has failed, the file has further pages after the end of the last commit.
    let end = store.file.length()?.div_ceil(page_bytes);
    let (mut page, mut step_bytes) = (first, 0);
    while page < end && step_bytes < STEP_BYTES[0] {
        let run = (page..end).take(RUN_BYTES_MAX / store.page_bytes);
        let count = run.take_while(|page| !space.is_used(*page)).count();
        if count > 0 {
            let mut bytes = store.file.read_new_at(count * store.page_bytes, page * page_bytes)?;
            if bytes.iter().any(|byte| *byte != 0) {
                bytes.fill(0);
                store.file.write_at(&bytes, page * page_bytes)?;
            }
            step_bytes += bytes.len();
        }
        page += count.max(1) as u64;
    }
    Ok((page < end).then_some(page))
}
