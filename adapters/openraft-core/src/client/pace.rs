//! Decides whether a notice waits for the next append.
//!
//! openraft makes a request without entries whenever its commit index rises. That is a *notice*. If an append follows,
//! it carries the commit index instead. That saves a write in each direction.

use std::time::Duration;
use tokio::time::Instant;

/// How long a notice may wait, unless appends are [slow](NoticePacer::answered).
pub(crate) const NOTICE_DELAY: Duration = Duration::from_millis(1);
const NOTICE_DELAY_MAX: Duration = Duration::from_millis(3);

/// Waiting counts as useful once an append has replaced this many notices in a row.
const PAID_OFF: u32 = 2;

/// A writer may wait until a follower has applied its write. Only one in this many of its writes is delayed.
const QUICK_NEEDED_MAX: u32 = 64;

/// How quickly appends follow the notices to one node.
#[derive(Debug)]
pub(crate) struct NoticePacer {
    delay: Duration,
    /// When the delay of the first notice after the last append ends.
    due: Option<Instant>,
    /// How many notices in a row were followed by an append within their delay.
    quick: u32,
    /// Notices wait once the count above has reached this number. It doubles each time that waiting was useless.
    quick_needed: u32,
}

impl Default for NoticePacer {
    fn default() -> Self {
        Self { delay: NOTICE_DELAY, due: None, quick: 0, quick_needed: 1 }
    }
}

impl NoticePacer {
    /// Records a notice. Returns until when it should wait, or `None` if it should leave at once.
    pub(crate) fn notice(&mut self, now: Instant) -> Option<Instant> {
        let due = *self.due.get_or_insert_with(|| now + self.delay);
        (self.quick >= self.quick_needed && now < due).then_some(due)
    }

    /// Sets the delay of commit notices to a little more than `took`, the duration of the last append, within the limits.
    ///
    /// The duration includes the follower's sync. The leader's own sync takes about as long, so the next append usually comes in time to carry the notice.
    pub(crate) fn answered(&mut self, took: Duration) {
        self.delay = (took + took / 2).clamp(NOTICE_DELAY, NOTICE_DELAY_MAX);
    }

    /// Records an append with entries.
    pub(crate) fn append(&mut self, now: Instant) {
        let Some(due) = self.due.take() else { return };
        if now < due {
            self.quick = self.quick.saturating_add(1);
            return;
        }
        self.quick_needed = match self.quick.checked_sub(self.quick_needed) {
            None => self.quick_needed,
            Some(..PAID_OFF) => (2 * self.quick_needed).min(QUICK_NEEDED_MAX),
            Some(_) => 1,
        };
        self.quick = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 1000 notices wait. `gap` returns the time to the next append.
    fn delayed(pacer: &mut NoticePacer, gap: impl Fn(Option<Duration>) -> Duration) -> usize {
        let mut now = Instant::now();
        let mut write = || {
            let delay = pacer.notice(now).map(|due| due - now);
            now += gap(delay);
            pacer.append(now);
            delay.is_some()
        };
        (0..1000).filter(|_| write()).count()
    }

    #[test]
    fn notices_wait_only_while_appends_follow_them() {
        let (mut pacer, short) = (NoticePacer::default(), NOTICE_DELAY / 10);
        assert_eq!(delayed(&mut pacer, |_| 2 * NOTICE_DELAY), 0);
        assert_eq!(delayed(&mut pacer, |_| short), 999);
        // This writer waits for the notice.
        assert!(delayed(&mut pacer, |delay| delay.unwrap_or_default() + short) < 25);
        assert!(delayed(&mut pacer, |_| short) >= 1000 - QUICK_NEEDED_MAX as usize);
    }
}
