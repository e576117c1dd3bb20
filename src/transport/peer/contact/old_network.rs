//! Tells whether a peer still runs the application's old network, while a cluster switches to raftwire.
//!
//! Each dial ends with a [`Finding`]. The readers dial until their streams are open, so the verdict follows a peer in both directions.

use super::failures::is_refusal;
use crate::transport::ConnectionError;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::Instant;

/// How long a peer must be mute before it counts as old. A process that is ending also closes connections without an answer.
const MUTE_MIN: Duration = Duration::from_millis(250);

/// For how long after its streams have fallen silent a peer that answers no greeting counts as frozen, and not as old.
///
/// A member that goes back to the old network closes its streams. Only a power loss hides that, and the old network then waits this long.
const FROZEN_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct OldNetwork {
    pub(super) is_old: Option<bool>,
    pub(super) has_slow_lookup: bool,
    mute_since: Option<Instant>,
    /// When a stream has ended because the peer was silent. A new stream or a refused dial clears it.
    pub(super) frozen_since: Option<Instant>,
}

impl OldNetwork {
    /// Returns whether the verdict has changed.
    pub(super) fn record(&mut self, finding: Finding, now: Instant) -> bool {
        let before = self.is_old;
        self.mute_since = (finding == Finding::Mute).then(|| self.mute_since.unwrap_or(now));
        self.is_old = match finding {
            Finding::Raftwire => Some(false),
            Finding::Silent if self.frozen_since.is_some_and(|it| now - it < FROZEN_MAX) => before,
            Finding::Other | Finding::Silent => Some(true),
            Finding::Mute if self.mute_since.is_some_and(|it| now - it >= MUTE_MIN) => Some(true),
            Finding::Mute => before,
            Finding::Nothing => before.or(Some(false)),
        };
        self.is_old != before
    }
}

/// What one dial has found at the address of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// A member has answered, or one side has refused the other.
    Raftwire,
    /// Another server has answered.
    Other,
    /// A server has accepted the connection, and is silent. It waits for its own protocol, or is frozen.
    Silent,
    /// A server has accepted the connection, and has closed it without an answer.
    Mute,
    /// The dial tells nothing about the peer.
    Nothing,
}

impl Finding {
    /// Interprets an error of connecting, which includes the TLS handshake.
    ///
    /// If the transport has a port of its own, an old member lacks that port.
    pub(crate) fn of_connecting(error: &ConnectionError, has_own_port: bool) -> Self {
        let ConnectionError::Dial(cause) = error else { return Self::Nothing };
        match cause.kind() {
            // A server for gRPC ends the handshake unless the client offers HTTP/2. It does so before any certificate is sent.
            #[cfg(feature = "tls-no-provider")]
            _ if crate::tls::lacks_protocol(cause) => Self::Other,
            ErrorKind::InvalidData | ErrorKind::Unsupported => Self::Raftwire,
            ErrorKind::ConnectionRefused if has_own_port => Self::Other,
            _ => Self::Nothing,
        }
    }

    /// Returns whether the dial with this finding and error has reached a live old server. `None` if it cannot tell.
    pub(crate) fn has_old_server_answered(self, error: &ConnectionError) -> Option<bool> {
        match (self, error) {
            (_, ConnectionError::NotRaftwire) => Some(true),
            // A refused connection proves nothing, because a member on the old network never listens on raftwire's separate port.
            // Any other dial error means that the old network's gRPC server has ended the TLS handshake.
            (Self::Other, ConnectionError::Dial(_)) => (!is_refusal(error)).then_some(true),
            (Self::Nothing, ConnectionError::Dial(_) | ConnectionError::DialTimeout(_)) => {
                Some(false)
            }
            _ if error.is_from_proxy() => Some(false),
            _ => None,
        }
    }

    /// Interprets the outcome of a greeting.
    pub(crate) fn of_greeting(error: Option<&ConnectionError>, has_tls: bool) -> Self {
        use ConnectionError::{DialTimeout, HeadTruncated, Io, MemberMismatch};
        match error {
            Some(ConnectionError::NotRaftwire) => Self::Other,
            Some(error) if error.is_from_proxy() => Self::Other,
            Some(Io(cause)) if cause.kind() == ErrorKind::InvalidData => Self::Raftwire,
            // A member checks the address in a certificate after the handshake. That may be slow, and a refusal only closes the connection.
            Some(DialTimeout(_)) if !has_tls => Self::Silent,
            Some(error) if !has_tls && is_refusal(error) => Self::Mute,
            Some(DialTimeout(_) | HeadTruncated | Io(_) | MemberMismatch) => Self::Nothing,
            _ => Self::Raftwire,
        }
    }
}
