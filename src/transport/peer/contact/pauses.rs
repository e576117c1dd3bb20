//! The pauses between the dials of a peer, and the signs of life that end them.

use crate::MemberId;
use crate::transport::protocol::identity::Process;
use crate::transport::{Redial, StreamKind};
use rustc_hash::FxBuildHasher;
use std::hash::BuildHasher;
use std::time::Duration;
use tokio::time::Instant;

/// How often the signs of one process end the pauses, until it has been silent for the longest pause.
///
/// A restart needs three: a request, and two streams. Without a limit, two members whose streams break at once would wake
/// each other in a tight loop.
const WAKES_MAX: u8 = 4;

#[derive(Debug)]
pub(super) struct Pauses {
    pub(super) redial: Redial,
    /// The next pause of each stream, and the source of its random part.
    streams: [(Duration, fastrand::Rng); 2],
    pub(super) wakes: u64,
    wakes_left: u8,
    last_heard: Option<Instant>,
    last_process: Option<Process>,
    /// When the last stream has ended.
    pub(super) last_stream: Option<Instant>,
}

impl Pauses {
    pub(super) fn new([local, peer]: [MemberId; 2], redial: Redial) -> Self {
        let jitter = |kind| fastrand::Rng::with_seed(FxBuildHasher.hash_one((local, peer, kind)));
        Self {
            redial,
            streams: StreamKind::ALL.map(|kind| (Duration::ZERO, jitter(kind))),
            wakes: 0,
            wakes_left: 0,
            last_heard: None,
            last_process: None,
            last_stream: None,
        }
    }

    /// Returns the next pause, and doubles the one after it.
    pub(super) fn next(&mut self, kind: StreamKind) -> Duration {
        let (next, jitter) = &mut self.streams[kind as usize];
        let doubled = next.saturating_mul(2).clamp(self.redial.wait_min, self.redial.wait_max);
        let pause = std::mem::replace(next, doubled);
        if pause.is_zero() { pause } else { pause.mul_f64(0.5 + 0.5 * jitter.f64()) }
    }

    pub(super) fn reset(&mut self, kind: StreamKind) {
        self.streams[kind as usize].0 = Duration::ZERO;
    }

    pub(super) fn shorten(&mut self, kind: StreamKind) {
        let (next, _) = &mut self.streams[kind as usize];
        *next = self.redial.wait_min.min(*next);
    }

    pub(super) fn end(&mut self) {
        self.wakes += 1;
    }

    /// Records a sign of life. Returns whether it ends the pauses.
    ///
    /// Only the first of many requests in a row ends the pauses. A peer that cannot be dialed may never stop sending them.
    pub(super) fn heard(
        &mut self,
        process: Option<Process>,
        is_stream: bool,
        now: Instant,
    ) -> bool {
        let last = self.last_heard.replace(now);
        let is_back = last.is_none_or(|last| now - last >= self.redial.wait_max);
        let is_new = process.is_some_and(|it| self.last_process.replace(it) != Some(it));
        if is_back || is_new {
            self.wakes_left = WAKES_MAX;
        }
        let wakes = self.wakes_left == WAKES_MAX || (is_stream && self.wakes_left > 0);
        if wakes {
            self.wakes_left -= 1;
            self.end();
        }
        wakes
    }

    pub(super) fn last_sign(&self) -> Option<Instant> {
        self.last_heard.max(self.last_stream)
    }
}
