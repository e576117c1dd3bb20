//! Frees the blocks of removed segments in small steps.
//!
//! A file system that discards freed blocks can keep the disk busy for 60 ms when a whole segment is closed. The
//! writes of the log wait meanwhile, although another thread closes the file. Between small steps they go on.
//!
//! Each step shortens the file for all its users. So a segment is only closed if a backup may have it open or linked.

use crate::disk::File;
use std::collections::VecDeque;

/// How many bytes a step frees.
const STEP_BYTES: u64 = 1 << 20;

/// How many removed segments may wait. A further one is only closed.
const WAITING_MAX: usize = 8;

/// The segments that are removed but still open. The oldest one is first.
#[derive(Debug, Default)]
pub(super) struct Removed(VecDeque<Box<dyn File>>);

impl Removed {
    /// Adds a removed segment. The removal must be durable.
    pub(super) fn add(&mut self, file: Box<dyn File>) {
        if self.0.len() < WAITING_MAX {
            self.0.push_back(file);
        }
    }

    /// Frees the oldest segment. Returns whether there was one.
    pub(super) fn free_next(&mut self) -> bool {
        let Some(mut file) = self.0.pop_front() else { return false };
        // The order matters: nobody can open a file that has no name.
        if file.has_no_name() && file.was_never_opened() {
            let steps = file.length().unwrap_or_default().div_ceil(STEP_BYTES);
            // After an error, closing the file frees the rest.
            let _ = (0..steps).rev().try_for_each(|left| file.truncate(left * STEP_BYTES));
        }
        true
    }

    /// Closes all segments at once. Returns whether there were any.
    pub(super) fn close_all(&mut self) -> bool {
        !std::mem::take(&mut self.0).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, OsDisk};
    use std::fs;
    use std::path::Path;

    const WHOLE_BYTES: u64 = 2 * STEP_BYTES + 5;

    /// Frees a segment in `dir` after `meanwhile`. Returns its length afterwards.
    fn left_of(dir: &Path, is_watched: bool, meanwhile: impl FnOnce(&Path)) -> u64 {
        let (path, disk) = (dir.join("segment"), OsDisk::new());
        let mut file = disk.create(&path).unwrap();
        file.truncate(WHOLE_BYTES).unwrap();
        // The watch does not see this, because it begins later.
        let observer = fs::File::open(&path).unwrap();
        if is_watched {
            file.watch_opens();
        }
        meanwhile(&path);
        disk.remove(&path).unwrap();
        let mut removed = Removed::default();
        removed.add(file);
        assert!(removed.free_next() && !removed.free_next());
        observer.metadata().unwrap().len()
    }

    #[test]
    fn shortens_a_segment_only_if_nobody_else_can_have_it() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, link) = (temp.path(), temp.path().join("link"));
        let is_known = OsDisk::new().create(&dir.join("probe")).unwrap().watch_opens();
        assert_eq!(left_of(dir, true, |_| {}), if is_known { 0 } else { WHOLE_BYTES });
        assert_eq!(left_of(dir, false, |_| {}), WHOLE_BYTES);
        assert_eq!(left_of(dir, true, |path| drop(fs::File::open(path))), WHOLE_BYTES);
        let open_by_link = |path: &Path| {
            fs::hard_link(path, &link).unwrap();
            fs::File::open(&link).unwrap();
            fs::remove_file(&link).unwrap();
        };
        assert_eq!(left_of(dir, true, open_by_link), WHOLE_BYTES);
        assert_eq!(left_of(dir, true, |path| fs::hard_link(path, &link).unwrap()), WHOLE_BYTES);
    }

    #[test]
    fn keeps_only_a_few_segments_open() {
        let (dir, mut removed) = (tempfile::tempdir().unwrap(), Removed::default());
        for number in 0..=WAITING_MAX {
            removed.add(OsDisk::new().create(&dir.path().join(number.to_string())).unwrap());
        }
        assert_eq!(removed.0.len(), WAITING_MAX);
        assert!(removed.close_all() && !removed.close_all());
    }
}
