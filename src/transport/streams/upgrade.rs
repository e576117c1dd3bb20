//! Asks for duplex again while a stream without it is open.
//!
//! A failed upgrade has two possible causes. A proxy may not pass it on, or the peer may just have restarted. Only a later
//! attempt tells them apart. That attempt has a connection of its own, so its failure leaves the open stream alone.
//!
//! This file only decides when to ask. `connect.rs` makes the request.

use crate::transport::ConnectionError;
use crate::transport::net::first::{First, first};
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// The wait before the first attempt. Each further wait is four times as long.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// How long the end of the old stream and the start of the new one may lie apart. They arrive in any order.
const OVERLAP: Duration = Duration::from_millis(500);

/// After this many short duplex streams in a row, dials stop asking for the upgrade.
///
/// A proxy may pass the response to an upgrade, and then no data.
const SHORT_STREAMS_MAX: u32 = 3;

/// What a reader has learned about upgrades to duplex.
#[derive(Debug, Default)]
pub(super) struct Upgrade {
    /// The last upgrade got no response. So the next dial does not ask for one.
    pub(super) has_hung: bool,
    /// The number of consecutive compression probes that returned a status of 500 or higher.
    pub(super) failed_probes: u32,
    /// How many duplex streams in a row have ended early.
    short_streams: u32,
    /// The last wait before an attempt.
    pause: Duration,
}

impl Upgrade {
    /// Returns whether the current dial must not ask for the upgrade.
    pub(super) fn skips_dial(&mut self) -> bool {
        std::mem::take(&mut self.has_hung) || self.short_streams >= SHORT_STREAMS_MAX
    }

    /// Records the end of a duplex stream.
    pub(super) fn duplex_ended(&mut self, was_short: bool) {
        match was_short {
            true => self.short_streams = self.short_streams.saturating_add(1),
            false => *self = Self::default(),
        }
    }

    /// Runs `delivery`, and tries `open_duplex` from time to time. Returns the stream that replaces the old one, if any.
    pub(super) async fn retry_during<S, F: Future<Output = Result<S, ConnectionError>>>(
        &mut self,
        delivery: impl Future<Output = ()>,
        open_duplex: impl Fn() -> F,
    ) -> Option<S> {
        let mut delivery = pin!(delivery);
        loop {
            // A new stream does not reset the wait. A proxy may break the old stream with each attempt.
            let pause = (self.pause * 4).clamp(PAUSE_MIN, PAUSE_MAX);
            timeout(pause, &mut delivery).await.err()?;
            self.pause = pause;
            let mut opening = pin!(open_duplex());
            let stream = match first(&mut delivery, &mut opening).await {
                First::Left(()) => timeout(OVERLAP, opening).await.ok()?.ok()?,
                First::Right(Ok(stream)) => {
                    let _ = timeout(OVERLAP, delivery).await;
                    stream
                }
                First::Right(Err(_)) => continue,
            };
            return Some(stream);
        }
    }
}
