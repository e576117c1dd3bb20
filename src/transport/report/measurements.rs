//! What the probes of a peer have measured.

use super::histogram::Histogram;
use crate::transport::{ConnectionError, lock};
use jiff::SignedDuration;
use std::sync::Mutex;
use std::time::Duration;

/// What the probes of a peer have measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProbeStats {
    /// The average time from a request to its response. Recent probes count more. `None` until a probe
    /// succeeds.
    pub round_trip: Option<Duration>,
    /// How many microseconds the peer's clock is ahead of this member's. Negative if it is behind.
    ///
    /// The error is at most half of the round trip.
    pub clock_ahead_us: i64,
    /// Whether the last probe failed.
    pub is_failing: bool,
}

/// The measurements of a peer's prober.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    stats: Mutex<ProbeStats>,
    pub(crate) round_trips: Histogram<16, 100>,
    #[cfg(feature = "serde")]
    latency: Mutex<crate::transport::LatencyStats>,
}

impl Measurements {
    pub(crate) fn stats(&self) -> ProbeStats {
        *lock(&self.stats)
    }

    #[cfg(feature = "serde")]
    pub(crate) fn latency(&self) -> crate::transport::LatencyStats {
        *lock(&self.latency)
    }

    /// Adds the result of a probe. Returns the statistics before it.
    pub(crate) fn add(&self, result: Result<Measurement, &ConnectionError>) -> ProbeStats {
        let mut stats = lock(&self.stats);
        let before = *stats;
        stats.is_failing = result.is_err();
        if let Ok(Measurement { round_trip, clock_ahead }) = result {
            let smoothed = |average: Duration| (average * 7 + round_trip) / 8;
            stats.round_trip = Some(before.round_trip.map_or(round_trip, smoothed));
            stats.clock_ahead_us = i64::try_from(clock_ahead.as_micros()).unwrap_or(i64::MAX);
            self.round_trips.add(round_trip);
            #[cfg(feature = "serde")]
            lock(&self.latency).add(round_trip);
        }
        before
    }
}

/// The result of one probe.
pub(crate) struct Measurement {
    pub(crate) round_trip: Duration,
    pub(crate) clock_ahead: SignedDuration,
}
