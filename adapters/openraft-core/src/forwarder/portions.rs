//! Limits how many writes openraft 0.9 gets at once. Such a batch is called a *portion*.
//!
//! That release syncs its log once for each entry. Until its queue is empty, it commits nothing and sends no heartbeat.

use super::packing::{PACK_BYTES_MAX, PACKED_BYTES_MAX};
use std::time::Duration;

/// How long raft should need for a portion. This is well below openraft's default heartbeat interval of 50 ms.
const PORTION_TIME: Duration = Duration::from_millis(20);

/// Derives the size of the next portion from the time that raft needed for earlier portions.
pub(super) struct Portions {
    entries_max: usize,
}

impl Portions {
    pub(super) const fn new() -> Self {
        Self { entries_max: 1 }
    }

    /// Returns how many of the commands with these lengths go into the next portion.
    pub(super) fn count(&self, lengths: impl Iterator<Item = usize>, packs: bool) -> usize {
        let mut room = self.entries_max.saturating_mul(PACK_BYTES_MAX);
        let fitting = lengths.take_while(|&length| {
            // A command with an entry of its own counts as much as a full pack.
            let share = if packs && length <= PACKED_BYTES_MAX { length } else { PACK_BYTES_MAX };
            room.checked_sub(share).map(|left| room = left).is_some()
        });
        fitting.count()
    }

    /// Records that raft has needed `time` for `entries`. The limit at most doubles, because refused entries make the disk look fast.
    pub(super) fn record(&mut self, entries: usize, time: Duration) {
        if entries > 0 {
            let fitting = PORTION_TIME.as_nanos() * entries as u128 / time.as_nanos().max(1);
            let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
            self.entries_max = fitting.clamp(1, self.entries_max.saturating_mul(2));
        }
    }
}
