//! Frees the blocks of removed segments in small steps.
//!
//! A file system that discards freed blocks can keep the disk busy for 60 ms when a whole segment is closed. The
//! writes of the log wait meanwhile, although another thread closes the file. Between small steps they go on.

use crate::disk::File;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How many bytes a step frees.
const STEP_BYTES: u64 = 1 << 20;

/// How long a removed segment stays whole. Another program that was reading it can finish meanwhile.
const GRACE: Duration = Duration::from_secs(2);

/// How many removed segments may wait. A further one is only closed, which leaves it whole for other readers.
const WAITING_MAX: usize = 8;

/// The segments that are removed but still open, each with the time at which it is freed. The oldest one is first.
#[derive(Debug, Default)]
pub(super) struct Removed(VecDeque<(Instant, Box<dyn File>)>);

impl Removed {
    /// Adds a removed segment. The removal must be durable, and the file must have no other hard link.
    pub(super) fn add(&mut self, file: Box<dyn File>, now: Instant) {
        if self.0.len() < WAITING_MAX {
            self.0.push_back((now + GRACE, file));
        }
    }

    /// Frees the oldest segment if its time has come. Returns how long the caller may wait before the next call.
    pub(super) fn free_next(&mut self, now: Instant) -> Duration {
        if self.0.front().is_some_and(|(due, _)| *due <= now)
            && let Some((_, mut file)) = self.0.pop_front()
        {
            let steps = file.length().unwrap_or_default().div_ceil(STEP_BYTES);
            // After an error, closing the file frees the rest.
            let _ = (0..steps).rev().try_for_each(|left| file.truncate(left * STEP_BYTES));
        }
        self.0.front().map_or(Duration::MAX, |(due, _)| due.saturating_duration_since(now))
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

    #[test]
    #[expect(clippy::disallowed_methods, reason = "any moment can be the beginning")]
    fn a_segment_stays_whole_for_a_while() {
        let (dir, disk) = (tempfile::tempdir().unwrap(), OsDisk::new());
        let (path, whole) = (dir.path().join("segment"), 2 * STEP_BYTES + 5);
        let (mut removed, mut readers, begin) = (Removed::default(), Vec::new(), Instant::now());
        for number in 0..=WAITING_MAX {
            let mut file = disk.create(&path).unwrap();
            file.truncate(whole).unwrap();
            readers.push(fs::File::open(&path).unwrap());
            disk.remove(&path).unwrap();
            removed.add(file, if number < 2 { begin } else { begin + GRACE });
        }
        let freed = || readers.iter().filter(|it| it.metadata().unwrap().len() < whole).count();
        assert_eq!((removed.free_next(begin), freed()), (GRACE, 0));
        assert_eq!((removed.free_next(begin + GRACE), freed()), (Duration::ZERO, 1));
        assert_eq!((removed.free_next(begin + GRACE), freed()), (GRACE, 2));
        assert_eq!(removed.0.len(), WAITING_MAX - 2);
        assert!(removed.close_all() && !removed.close_all());
        assert_eq!((removed.free_next(begin + 9 * GRACE), freed()), (Duration::MAX, 2));
    }
}
