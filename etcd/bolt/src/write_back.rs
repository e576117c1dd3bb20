//! Decides when a commit waits for the disk, before it writes more.
//!
//! An fsync of the log may have to wait for all unsynced bytes on its disk. So a commit syncs in small steps.
//! The steps grow with the commit: one that is large has fallen behind the log, and needs more of the disk.
//!
//! On some disks even an empty sync is slow. Small steps would not help the log there, and would make the commit very slow.
//! So the steps also grow with the *cost* of a sync: the time that it takes without any bytes to write.

use crate::File;
use std::io;
use std::time::{Duration, Instant};

const STEP_BYTES_MIN: usize = 256 << 10;
const STEP_BYTES_MAX: usize = 2 << 20;
/// The size of a step is the bytes that were synced before it, divided by this number.
const STEP_PARTS: usize = 8;
/// A step has at most so many writes, because each takes time on the disk, however short it is.
const STEP_WRITES_MAX: usize = 64;

/// If a sync is slow, more data is written between two syncs. The factor is (time of an empty sync / `COST_UNIT`) squared:
/// 25 for a sync of 10 ms, and 625 for one of 50 ms.
const COST_UNIT: Duration = Duration::from_millis(2);
/// How much each write and each KiB are assumed to add to the duration of a sync.
/// Subtracting this from a measured duration gives the time of an empty sync.
const WRITE_TIME: Duration = Duration::from_micros(30);
const KIB_TIME: Duration = Duration::from_micros(10);

#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    synced_bytes: usize,
    step_bytes: usize,
    step_writes: usize,
    cost: Duration,
    /// The least time that an empty sync can take, estimated from the last sync.
    last_cost_min: Duration,
}

impl WriteBack {
    pub(crate) const fn begin_commit(&mut self) {
        (self.synced_bytes, self.step_bytes, self.step_writes) = (0, 0, 0);
    }

    /// Returns the estimated time of a sync that has nothing to write.
    pub(crate) const fn cost(&self) -> Duration {
        self.cost
    }

    /// Returns the factor by which the limits of a step are multiplied. It is 1 on a fast disk.
    fn scale(&self) -> usize {
        let units = self.cost.as_micros() / COST_UNIT.as_micros();
        usize::try_from(units).unwrap_or(usize::MAX).max(1).saturating_pow(2)
    }

    /// Returns whether a sync must come before the next write.
    pub(crate) fn is_step_full(&self) -> bool {
        let bytes_max = (self.synced_bytes / STEP_PARTS).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        self.step_bytes / self.scale() >= bytes_max
            || self.step_writes / self.scale() >= STEP_WRITES_MAX
    }

    pub(crate) const fn count_write(&mut self, bytes: usize) {
        (self.step_bytes, self.step_writes) = (self.step_bytes + bytes, self.step_writes + 1);
    }

    /// Syncs `file`, and updates the estimated cost from the measured time.
    #[expect(clippy::disallowed_methods, reason = "only the disk knows what a sync costs")]
    pub(crate) fn sync(&mut self, file: &dyn File) -> io::Result<()> {
        let begin = Instant::now();
        file.sync()?;
        self.end_step(begin.elapsed());
        Ok(())
    }

    fn end_step(&mut self, took: Duration) {
        let times = |time: Duration, count: usize| time * count.try_into().unwrap_or(u32::MAX);
        let writing = times(WRITE_TIME, self.step_writes) + times(KIB_TIME, self.step_bytes >> 10);
        let cost_min = took.saturating_sub(writing);
        // A fast disk also has a slow sync sometimes. So the cost rises only after two slow syncs in a row.
        self.cost = self.cost.max(cost_min.min(self.last_cost_min)).min(took);
        self.last_cost_min = cost_min;
        self.synced_bytes += self.step_bytes;
        (self.step_bytes, self.step_writes) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the number of writes in each of the full steps. `time` gets the number of a step and its bytes.
    fn steps(writes: usize, bytes: usize, time: impl Fn(usize, usize) -> Duration) -> Vec<usize> {
        let (mut write_back, mut steps) = (WriteBack::default(), Vec::new());
        for _ in 0..writes {
            if write_back.is_step_full() {
                steps.push(write_back.step_writes);
                write_back.end_step(time(steps.len(), write_back.step_bytes));
            }
            write_back.count_write(bytes);
        }
        steps
    }

    #[test]
    fn steps_begin_small_and_grow_up_to_a_limit() {
        assert_eq!(steps(64, 4096, |_, _| MS), []);
        assert_eq!(steps(200, 512, |_, _| MS), [64; 3]);
        let large = steps(1024, 64 << 10, |_, _| MS);
        assert_eq!((&large[..9], large.last()), (&[4; 9][..], Some(&32)));
        assert!(large.is_sorted());
    }

    #[test]
    fn neither_a_low_bandwidth_nor_single_slow_syncs_change_the_steps() {
        let usual = steps(1024, 64 << 10, |_, _| MS);
        let narrow = |_, bytes: usize| MS + MS * u32::try_from(bytes >> 17).unwrap();
        assert_eq!(steps(1024, 64 << 10, narrow), usual);
        assert_eq!(
            steps(1024, 64 << 10, |step, _| if step % 2 == 0 { 99 * MS } else { MS }),
            usual
        );
    }

    #[test]
    fn slow_syncs_get_large_steps_until_the_disk_is_fast_again() {
        for (cost, steps_max) in [(20, 7), (50, 2), (150, 2)] {
            let steps = steps(16_384, 4096, |_, _| cost * MS);
            assert!(steps.len() <= steps_max, "{cost} ms: {steps:?}");
        }
        let recovered = steps(16_384, 4096, |step, _| if step <= 2 { 20 * MS } else { MS });
        assert_eq!(recovered[3..5], [64; 2]);
    }
}
