//! Overwrites free pages with zeros, so that a [defragmentation](defragment) leaves no removed value.
//!
//! Pages in use contain no old bytes. This crate and bbolt write each node as a whole, with zeros after its last item.

use crate::defragment;
use crate::space::Space;
use crate::store::Store;
use std::io;

/// The most bytes that one call reads or writes. No page is larger.
const RUN_BYTES_MAX: usize = 256 << 10;
/// The approximate number of free bytes that one step erases. Unit tests take small steps, so that a small file needs several.
const STEP_BYTES: usize = if cfg!(test) { RUN_BYTES_MAX } else { defragment::STEP_BYTES[0] };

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
    while page < end && step_bytes < STEP_BYTES {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::defragment::Phase;
    use crate::{Batch, Database, Defragmentation, Options, Progress};
    use std::fs;

    const REMOVED: &[u8] = b"<secret>";
    const KEPT: &[u8] = b"<public>";

    #[test]
    fn erases_all_free_pages_over_several_steps() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let file_has =
            |mark: &[u8]| fs::read(&path).unwrap().windows(mark.len()).any(|it| it == mark);
        let database = Database::open(&path, &Options::default()).unwrap();
        // Erasing one removed value takes more than two steps. So a later step starts in the middle of that value.
        let removed = REMOVED.repeat(5 * STEP_BYTES / 2 / REMOVED.len());
        let mut removal = Batch::new();
        for bucket in ["first", "second"] {
            let mut batch = Batch::new();
            batch.put(bucket, "key", removed.clone());
            batch.put(format!("{bucket} kept"), "key", KEPT.repeat(1000));
            database.commit(batch).unwrap();
            removal.delete(bucket, "key");
        }
        database.commit(removal).unwrap();

        // Start the defragmentation at its erase phase. The phases before it would reuse or truncate most of the free pages.
        let mut state = Defragmentation::default();
        state.phase = Phase::Erase(0);
        for step in 0..2 {
            assert_eq!(database.defragment(&mut state).unwrap(), Progress::Advanced, "step {step}");
            assert!(file_has(REMOVED), "step {step} has left nothing to erase");
        }
        let mut later_steps = (0..10).map(|_| database.defragment(&mut state).unwrap());
        assert_eq!(later_steps.find(|it| *it != Progress::Advanced), Some(Progress::Done));
        assert!(!file_has(REMOVED));
        assert!(file_has(KEPT));
        database.snapshot().check().unwrap();
    }
}
