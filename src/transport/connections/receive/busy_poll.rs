//! Decides whether a reader without data polls the socket again at once, or sleeps.
//!
//! Waking a thread on a sleeping core takes time. Busy-polling saves that time if the next bytes arrive
//! soon, and is a waste otherwise.
//!
//! [`Polling::Adaptive`] predicts this from the previous gaps between reads. The reader starts to poll after a
//! number of short gaps in a row. It stops if a poll finds no data, or if polling takes too long on average. Each
//! time it stops, it needs more short gaps to start again.
//!
//! This file only decides. `delivery.rs` reads the socket.

use crate::transport::Polling;
use std::time::Duration;
use tokio::time::Instant;

/// How long an adaptive reader polls.
///
/// This is long enough for the first answer. It takes two to three times as long as later answers, because
/// the peer's thread still sleeps.
const POLL_MAX: Duration = Duration::from_micros(100);

/// How long polling may take on average. Sleeping and waking up may take as long.
const POLL_AVERAGE_MAX: Duration = Duration::from_micros(30);

/// A gap below this is short. After a sleep, the gap includes the time to wake up the reader and the peer.
const SHORT_GAP: Duration = Duration::from_micros(150);

/// How many short gaps in a row start polling. The number grows from the minimum to the maximum.
const SHORT_GAPS_MIN: u32 = 8;
const SHORT_GAPS_MAX: u32 = 8192;

/// The average is taken over this many successful polls. If it is low enough, earlier failures are forgotten.
const POLLS_PER_AVERAGE: u32 = 32;

/// The reader stops polling after this many tries. A real try takes more than 25 ns, so the reader reaches the
/// limit only in tests with a paused clock.
const TRIES_MAX: u32 = 4096;

/// The polling state of one reader.
#[derive(Debug)]
pub(super) struct BusyPoll {
    polling: Polling,
    /// When the socket ran out of data.
    idle_since: Option<Instant>,
    /// How often the reader has polled since then.
    tries: u32,
    /// Whether an adaptive reader polls at present.
    is_active: bool,
    /// Successful polls while active, and short gaps in a row otherwise.
    in_a_row: u32,
    /// The total time of these successful polls.
    polled: Duration,
    /// How many short gaps in a row start polling.
    short_gaps_needed: u32,
}

impl BusyPoll {
    pub(super) fn new(polling: Polling) -> Self {
        Self {
            polling,
            idle_since: None,
            tries: 0,
            is_active: false,
            in_a_row: 0,
            polled: Duration::ZERO,
            short_gaps_needed: SHORT_GAPS_MIN,
        }
    }

    /// Records that the socket has no data. Returns whether to poll again at once.
    #[inline]
    pub(super) fn continues(&mut self, now: Instant) -> bool {
        let max = match self.polling {
            Polling::Never => return false,
            Polling::Adaptive => POLL_MAX,
            Polling::For(max) => max,
        };
        let gap = now - *self.idle_since.get_or_insert(now);
        self.tries = self.tries.saturating_add(1);
        match self.polling {
            Polling::Adaptive if self.is_active && (gap >= max || self.tries > TRIES_MAX) => {
                self.stop();
                false
            }
            Polling::Adaptive => self.is_active,
            _ => gap < max,
        }
    }

    /// Records that data was received.
    #[inline]
    pub(super) fn received(&mut self, now: Instant) {
        let Some(since) = self.idle_since.take() else {
            return;
        };
        let gap = now - since;
        self.tries = 0;
        if self.is_active {
            self.in_a_row += 1;
            self.polled += gap;
            if self.in_a_row == POLLS_PER_AVERAGE {
                let paid_off = self.polled <= POLLS_PER_AVERAGE * POLL_AVERAGE_MAX;
                (self.in_a_row, self.polled) = (0, Duration::ZERO);
                if paid_off {
                    self.short_gaps_needed = SHORT_GAPS_MIN;
                } else {
                    self.stop();
                }
            }
        } else if gap < SHORT_GAP {
            self.in_a_row += 1;
            if self.in_a_row >= self.short_gaps_needed {
                self.is_active = true;
                (self.in_a_row, self.polled) = (0, Duration::ZERO);
            }
        } else {
            self.in_a_row = 0;
        }
    }

    fn stop(&mut self) {
        self.is_active = false;
        self.in_a_row = 0;
        self.short_gaps_needed = (2 * self.short_gaps_needed).min(SHORT_GAPS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_micros(10);
    const SLEPT: Duration = Duration::from_micros(80);
    const LONG: Duration = Duration::from_millis(1);

    /// Receives data after `gap`. Returns whether the reader polled at first, and whether it still polled when
    /// the data arrived.
    fn wait(poll: &mut BusyPoll, now: &mut Instant, gap: Duration) -> (bool, bool) {
        let polled = poll.continues(*now);
        let end = *now + gap;
        let mut polled_until_end = polled;
        while polled_until_end && *now + Duration::from_micros(1) < end {
            *now += Duration::from_micros(1);
            polled_until_end = poll.continues(*now);
        }
        *now = end;
        poll.received(end);
        (polled, polled_until_end)
    }

    #[test]
    fn polls_after_short_gaps_until_a_poll_fails() {
        let (mut poll, mut now) = (BusyPoll::new(Polling::Adaptive), Instant::now());
        for _ in 0..SHORT_GAPS_MIN {
            assert_eq!(wait(&mut poll, &mut now, SLEPT), (false, false));
        }
        // The first gap still contains the peer's wake-up.
        assert_eq!(wait(&mut poll, &mut now, SLEPT / 2), (true, true));
        for _ in 0..1000 {
            assert_eq!(wait(&mut poll, &mut now, SHORT), (true, true));
        }
        assert_eq!(wait(&mut poll, &mut now, LONG), (true, false));
        assert_eq!(wait(&mut poll, &mut now, SLEPT), (false, false));
    }

    #[test]
    fn polls_less_often_after_each_failure() {
        let (mut poll, mut now) = (BusyPoll::new(Polling::Adaptive), Instant::now());
        let mut failures = 0;
        for _ in 0..100_000 {
            if poll.is_active {
                failures += 1;
                assert_eq!(wait(&mut poll, &mut now, LONG), (true, false));
            } else {
                wait(&mut poll, &mut now, SLEPT);
            }
        }
        assert!((8..30).contains(&failures), "{failures}");
        let polls = (0..100_000).filter(|_| wait(&mut poll, &mut now, LONG).0).count();
        assert_eq!(polls, 0);
    }

    #[test]
    fn stops_if_polling_takes_too_long_on_average() {
        let (mut poll, mut now) = (BusyPoll::new(Polling::Adaptive), Instant::now());
        let polls = (0..100_000).filter(|_| wait(&mut poll, &mut now, SLEPT).0).count();
        assert!(polls < 2000, "{polls}");
        let (mut poll, mut now) = (BusyPoll::new(Polling::Adaptive), Instant::now());
        let polls = (0..100_000).filter(|_| wait(&mut poll, &mut now, POLL_AVERAGE_MAX).0).count();
        assert!(polls > 99_000, "{polls}");
    }

    #[test]
    fn gives_up_even_if_the_clock_stands_still() {
        let (mut poll, now) = (BusyPoll::new(Polling::Adaptive), Instant::now());
        for _ in 0..SHORT_GAPS_MIN {
            assert!(!poll.continues(now));
            poll.received(now);
        }
        assert_eq!((0..2 * TRIES_MAX).filter(|_| poll.continues(now)).count(), TRIES_MAX as usize);
    }

    #[test]
    fn obeys_fixed_settings() {
        let mut now = Instant::now();
        let mut never = BusyPoll::new(Polling::Never);
        let mut always = BusyPoll::new(Polling::For(LONG));
        for _ in 0..100 {
            assert_eq!(wait(&mut never, &mut now, SHORT), (false, false));
            assert_eq!(wait(&mut always, &mut now, SHORT), (true, true));
        }
        assert_eq!(wait(&mut always, &mut now, 2 * LONG), (true, false));
    }
}
