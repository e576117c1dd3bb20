//! Whether a peer is active, which means that this member can reach it.
//!
//! etcd has one flag for all connections of a peer, and clears it whenever one of them fails. So the flag flaps
//! while the other connections work. Here a peer stays active as long as any of them works.
//!
//! The status only records what the connections report. `probe.rs` asks a peer actively.

use crate::transport::net::proxy::Unreached;
use crate::transport::{ConnectionError, Direction};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Whether a peer is active.
#[derive(Debug, Default)]
pub(crate) struct PeerStatus(Mutex<Status>);

#[derive(Clone, Copy, Debug, Default)]
struct Status {
    /// The number of open streams in each [`Direction`].
    streams: [usize; 2],
    /// A stream from the peer was open since the peer was last found silent.
    was_heard: bool,
    active_since: Option<Instant>,
    disconnections: u64,
}

impl PeerStatus {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stream_opened(&self, direction: Direction) {
        let mut status = self.status();
        status.streams[direction as usize] += 1;
        status.was_heard |= direction == Direction::Incoming;
        drop(status);
        self.responded();
    }

    /// Records the end of a stream. Returns the same as [`failed`](Self::failed).
    pub(crate) fn stream_ended(
        &self,
        direction: Direction,
        error: &ConnectionError,
    ) -> Option<Duration> {
        self.status().streams[direction as usize] -= 1;
        // After other errors, the next attempt to dial decides whether the peer is still active.
        match silence(error).is_some() || matches!(error, ConnectionError::Stopped) {
            true => self.failed(error),
            false => None,
        }
    }

    /// Records that the peer has answered a request.
    pub(crate) fn responded(&self) {
        self.status().active_since.get_or_insert_with(Instant::now);
    }

    /// Records that the peer could not be reached. It becomes inactive if no other connection works.
    ///
    /// If the peer has fallen silent, returns for how long. This is reported once, until a stream from the peer opens
    /// again. Otherwise a peer that can only dial would lose its streams again and again.
    pub(crate) fn failed(&self, error: &ConnectionError) -> Option<Duration> {
        let mut status = self.status();
        let [incoming, outgoing] = status.streams;
        let silence = silence(error);
        // A silent peer may be dead, although its sockets still accept bytes.
        let works = incoming > 0 || (outgoing > 0 && silence.is_none());
        if !works && status.active_since.take().is_some() {
            status.disconnections += 1;
        }
        silence.filter(|_| incoming == 0 && std::mem::take(&mut status.was_heard))
    }

    /// Returns since when the peer is active.
    pub(crate) fn active_since(&self) -> Option<Instant> {
        self.status().active_since
    }

    /// Returns how often the peer became inactive.
    pub(crate) fn disconnections(&self) -> u64 {
        self.status().disconnections
    }
}

/// Returns how long the peer has not answered, if that is the error.
fn silence(error: &ConnectionError) -> Option<Duration> {
    use ConnectionError::{Dial, DialTimeout, ReadTimeout, WriteTimeout};
    match error {
        DialTimeout(timeout) | ReadTimeout(timeout) | WriteTimeout(timeout) => Some(*timeout),
        Dial(cause) => cause.get_ref()?.downcast_ref::<Unreached>()?.silence,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Direction::{Incoming, Outgoing};
    use super::*;

    #[test]
    fn one_failing_connection_does_not_make_a_peer_inactive() {
        let status = PeerStatus::default();
        let closed = ConnectionError::Closed;
        status.failed(&closed);
        assert_eq!((status.active_since(), status.disconnections()), (None, 0));
        status.stream_opened(Outgoing);
        let since = status.active_since();
        assert!(since.is_some());
        status.stream_opened(Incoming);
        status.stream_ended(Incoming, &closed);
        status.failed(&closed);
        status.responded();
        assert_eq!((status.active_since(), status.disconnections()), (since, 0));
        // The last stream ends, and the next attempt decides.
        status.stream_ended(Outgoing, &closed);
        assert_eq!(status.active_since(), since);
        status.failed(&closed);
        status.failed(&closed);
        assert_eq!((status.active_since(), status.disconnections()), (None, 1));
    }

    #[test]
    fn an_outgoing_stream_does_not_show_that_a_silent_peer_is_alive() {
        let status = PeerStatus::default();
        let silence = ConnectionError::ReadTimeout(Duration::from_secs(5));
        status.stream_opened(Outgoing);
        status.stream_opened(Incoming);
        status.stream_opened(Incoming);
        assert_eq!(status.stream_ended(Incoming, &silence), None);
        assert!(status.active_since().is_some());
        assert_eq!(status.stream_ended(Incoming, &silence), Some(Duration::from_secs(5)));
        assert_eq!((status.active_since(), status.disconnections()), (None, 1));
        // The peer dials, but cannot be dialed.
        status.stream_opened(Outgoing);
        assert_eq!(status.failed(&silence), None);
    }
}
