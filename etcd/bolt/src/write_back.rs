//! Decides when a commit waits for the disk, before it writes more.
//!
//! An fsync of the log may have to wait for all unsynced bytes on its disk. So a commit syncs in small steps.
//! The steps grow with the commit: one that is large has fallen behind the log, and needs more of the disk.

const STEP_BYTES_MIN: usize = 256 << 10;
const STEP_BYTES_MAX: usize = 2 << 20;
/// The size of a step is the bytes that were synced before it, divided by this number.
const STEP_PARTS: usize = 8;
/// A step has at most so many writes, because each takes time on the disk, however short it is.
const STEP_WRITES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    synced_bytes: usize,
    step_bytes: usize,
    step_writes: usize,
}

impl WriteBack {
    /// Counts a write of `bytes`. Returns whether a sync must come first.
    pub(crate) fn must_sync_before(&mut self, bytes: usize) -> bool {
        let bytes_max = (self.synced_bytes / STEP_PARTS).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        let is_full = self.step_bytes >= bytes_max || self.step_writes >= STEP_WRITES_MAX;
        if is_full {
            *self = Self { synced_bytes: self.synced_bytes + self.step_bytes, ..Self::default() };
        }
        (self.step_bytes, self.step_writes) = (self.step_bytes + bytes, self.step_writes + 1);
        is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of writes in each of the full steps.
    fn steps(writes: usize, bytes: usize) -> Vec<usize> {
        let mut write_back = WriteBack::default();
        let syncs = (0..writes).filter(|_| write_back.must_sync_before(bytes));
        syncs.scan(0, |last, at| Some(at - std::mem::replace(last, at))).collect()
    }

    #[test]
    fn steps_begin_small_and_grow_up_to_a_limit() {
        assert_eq!(steps(64, 4096), []);
        assert_eq!(steps(200, 512), [64; 3]);
        let large = steps(1024, 64 << 10);
        assert_eq!((&large[..9], large.last()), (&[4; 9][..], Some(&32)));
        assert!(large.is_sorted());
    }
}
