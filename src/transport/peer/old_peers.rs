//! Tells which peers still run the application's old network, while a cluster switches to raftwire.
//!
//! Each dial ends with a [`Finding`]. The readers dial until their streams are open, so the verdict follows a peer in both directions.

use super::failures::is_refusal;
use crate::transport::ConnectionError;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a peer must be mute before it counts as old. A process that is ending also closes connections without an answer.
const MUTE_MIN: Duration = Duration::from_millis(250);

/// What the detection shares among all peers.
#[derive(Debug, Default)]
pub(crate) struct Detection {
    pub(crate) is_on: AtomicBool,
    has_own_port: AtomicBool,
    pub(crate) changed: Notify,
}

impl Detection {
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub(crate) fn set_own_port(&self) {
        self.has_own_port.store(true, Relaxed);
    }

    pub(crate) fn record(&self, verdict: &Verdict, finding: Finding) {
        if !self.is_on() {
            return;
        }
        let mut state = verdict.state();
        let State { is_old: before, mute_since } = *state;
        state.mute_since =
            (finding == Finding::Mute).then(|| mute_since.unwrap_or_else(Instant::now));
        let is_old = match finding {
            Finding::Raftwire => false,
            Finding::Other => true,
            Finding::Closed if self.has_own_port.load(Relaxed) => true,
            Finding::Mute if mute_since.is_some_and(|since| since.elapsed() >= MUTE_MIN) => true,
            Finding::Mute if before.is_none() => return,
            Finding::Closed | Finding::Unreached | Finding::Mute => before.unwrap_or(false),
        };
        state.is_old = Some(is_old);
        drop(state);
        if before != Some(is_old) {
            self.changed.notify_waiters();
        }
    }
}

/// Whether one peer is old.
#[derive(Debug, Default)]
pub(crate) struct Verdict(Mutex<State>);

#[derive(Clone, Copy, Debug, Default)]
struct State {
    is_old: Option<bool>,
    mute_since: Option<Instant>,
}

impl Verdict {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_old(&self) -> Option<bool> {
        self.state().is_old
    }
}

/// What one dial has found at the address of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// A member has answered, or one side has refused the other.
    Raftwire,
    /// Another server has answered, or has waited in silence for its own protocol.
    Other,
    /// A server has accepted the connection, and has closed it without an answer.
    Mute,
    /// Nothing listens at the port.
    Closed,
    /// Connecting has failed in another way.
    Unreached,
}

impl Finding {
    /// Interprets an error of connecting, which includes the TLS handshake.
    pub(crate) fn of_connecting(error: &ConnectionError) -> Self {
        use ErrorKind::{InvalidData, Unsupported};
        match error {
            // A server for gRPC ends the handshake unless the client offers HTTP/2. It does so before any certificate is sent.
            #[cfg(feature = "tls-no-provider")]
            ConnectionError::Dial(cause) if crate::tls::lacks_protocol(cause) => Self::Other,
            ConnectionError::Dial(cause) if matches!(cause.kind(), InvalidData | Unsupported) => {
                Self::Raftwire
            }
            ConnectionError::Dial(cause) if cause.kind() == ErrorKind::ConnectionRefused => {
                Self::Closed
            }
            _ => Self::Unreached,
        }
    }

    /// Interprets the outcome of a greeting.
    pub(crate) fn of_greeting(error: Option<&ConnectionError>, has_tls: bool) -> Self {
        match error {
            Some(ConnectionError::NotRaftwire) => Self::Other,
            // A member checks the address in a certificate after the handshake. That may be slow, and a refusal only closes the connection.
            _ if has_tls => Self::Raftwire,
            Some(ConnectionError::DialTimeout(_)) => Self::Other,
            Some(error) if is_refusal(error) => Self::Mute,
            _ => Self::Raftwire,
        }
    }
}
