//! Decides whether the syncs of the log are slow. One slow sync is never enough.

use std::time::Duration;
use tokio::time::Instant;

/// A sync that takes longer than this is slow.
///
/// etcd's manual asks for 10 ms. A healthy spinning disk also stays below this limit.
pub(crate) const SLOW_SYNC: Duration = Duration::from_millis(50);
/// The log is slow once the slow syncs outnumber the fast ones by this many, over at least [`SLOW_SPAN`].
const SLOW_SCORE: u32 = 4;
const SLOW_SPAN: Duration = Duration::from_millis(1400);
/// The highest score. After this many fast syncs in a row, the log is no longer slow.
const SCORE_MAX: u32 = 8;
/// The member discards its measured sync times if the log was idle for this long.
const MEMORY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SyncTimes {
    /// The last syncs, newest first.
    recent: [Duration; 5],
    last_end: Option<Instant>,
    /// Rises by 1 for each slow sync, and falls by 1 for each fast sync.
    score: u32,
    /// When the score last rose above 0.
    slow_since: Option<Instant>,
    is_slow: bool,
}

impl SyncTimes {
    /// Records a sync. A healthy disk may have needed `transfer` for its bytes.
    pub(super) fn add(&mut self, begin: Instant, end: Instant, transfer: Duration) {
        let took = end - begin;
        *self = self.at(begin).unwrap_or_else(|| Self { recent: [took; 5], ..Self::default() });
        self.recent.rotate_right(1);
        (self.recent[0], self.last_end) = (took, Some(end));
        if took >= SLOW_SYNC + transfer {
            self.score = (self.score + 1).min(SCORE_MAX);
            let since = *self.slow_since.get_or_insert(begin);
            self.is_slow |= self.score >= SLOW_SCORE && end - since >= SLOW_SPAN;
        } else if self.score > 1 {
            self.score -= 1;
        } else {
            (self.score, self.slow_since, self.is_slow) = (0, None, false);
        }
    }

    /// Returns these times, unless they are too old.
    pub(super) fn at(self, now: Instant) -> Option<Self> {
        self.last_end.is_some_and(|end| now - end < MEMORY).then_some(self)
    }

    pub(crate) const fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Returns a high estimate of the next sync.
    pub(crate) fn high_estimate(&self) -> Duration {
        self.median().max(self.recent[0])
    }

    fn median(&self) -> Duration {
        let mut sorted = self.recent;
        sorted.sort_unstable();
        sorted[sorted.len() / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(syncs_ms: &[u64], transfer: Duration) -> SyncTimes {
        let (mut times, mut now) = (SyncTimes::default(), Instant::now());
        for took in syncs_ms.iter().copied().map(Duration::from_millis) {
            times.add(now, now + took, transfer);
            now += took;
        }
        times
    }

    #[test]
    fn only_many_slow_syncs_over_some_time_count() {
        let is_slow = |syncs: &[u64]| after(syncs, Duration::ZERO).is_slow();
        assert!(is_slow(&[300; 5]) && is_slow(&[60; 24]) && is_slow(&[300, 300, 1].repeat(3)));
        assert!(!is_slow(&[9000; 3]) && !is_slow(&[60; 23]) && !is_slow(&[49; 999]));
        assert!(!is_slow(&[900, 1].repeat(99)));
        assert!(!after(&[300; 99], Duration::from_millis(500)).is_slow(), "large writes take long");
    }

    #[test]
    fn fast_syncs_or_a_long_pause_end_the_slowness() {
        let recovering = |fast| after(&[vec![300; 99], vec![1; fast]].concat(), Duration::ZERO);
        assert!(recovering(7).is_slow() && !recovering(8).is_slow());
        assert_eq!(recovering(2).high_estimate(), Duration::from_millis(300));
        assert!(recovering(0).at(Instant::now() + 3 * MEMORY).is_none());
    }
}
