//! Frees the blocks of removed segments in small steps.
//!
//! A file system that discards freed blocks can keep the disk busy for 60 ms when a whole segment is closed. The
//! writes of the log wait meanwhile, although another thread closes the file. Between small steps they go on.

use crate::disk::File;
use std::collections::VecDeque;
use std::time::Duration;

/// How many bytes a step frees.
const STEP_BYTES: u64 = 1 << 20;

/// How long a removed segment stays whole. Another program that was reading it can finish meanwhile.
const GRACE: Duration = Duration::from_secs(1);

/// How many removed segments may stay whole.
const WHOLE_MAX: usize = 3;

/// The segments that are removed, but still open. The oldest one is first.
#[derive(Debug, Default)]
pub(super) struct Removed(VecDeque<Box<dyn File>>);

impl Removed {
    pub(super) fn add(&mut self, file: Box<dyn File>) {
        self.0.push_back(file);
        self.0.drain(..self.0.len().saturating_sub(WHOLE_MAX)).for_each(free);
    }

    /// Returns how long the caller may wait for other work before it calls [`free_all`](Self::free_all).
    pub(super) fn wait(&self) -> Duration {
        if self.0.is_empty() { Duration::MAX } else { GRACE }
    }

    /// Frees all segments. Returns whether there were any.
    pub(super) fn free_all(&mut self) -> bool {
        self.0.drain(..).map(free).count() > 0
    }
}

fn free(mut file: Box<dyn File>) {
    // A backup may have a hard link to the segment.
    if !file.has_no_name() {
        return;
    }
    let steps = file.length().unwrap_or_default().div_ceil(STEP_BYTES);
    // After an error, closing the file frees the rest.
    let _ = (0..steps).rev().try_for_each(|left| file.truncate(left * STEP_BYTES));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, OsDisk};
    use std::fs;

    #[test]
    fn frees_the_oldest_segments_but_none_with_another_name() {
        let (dir, disk, mut removed) =
            (tempfile::tempdir().unwrap(), OsDisk::new(), Removed::default());
        let whole = 2 * STEP_BYTES + 5;
        let mut readers = Vec::new();
        for number in 0..WHOLE_MAX + 2 {
            let path = dir.path().join("segment");
            let mut file = disk.create(&path).unwrap();
            file.truncate(whole).unwrap();
            readers.push(fs::File::open(&path).unwrap());
            if number == 1 {
                fs::hard_link(&path, dir.path().join("backup")).unwrap();
            }
            disk.remove(&path).unwrap();
            removed.add(file);
        }
        let lengths = || readers.iter().map(|it| it.metadata().unwrap().len()).collect::<Vec<_>>();
        assert_eq!((lengths(), removed.wait()), (vec![0, whole, whole, whole, whole], GRACE));
        assert!(removed.free_all() && !removed.free_all());
        assert_eq!((lengths(), removed.wait()), (vec![0, whole, 0, 0, 0], Duration::MAX));
    }
}
