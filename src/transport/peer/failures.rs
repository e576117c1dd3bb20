//! Remembers the last failure at each address, so that a repeated one is reported once.
//!
//! `url.rs` chooses the next address, and `receive/reader.rs` decides when to dial it.

use crate::transport::{ConnectionError, PeerUrl};
use std::io;
use std::mem::{Discriminant, discriminant};

/// How many addresses [`Failures`] remembers.
const FAILURES_MAX: usize = 64;

/// The last kind of failure at each address.
#[derive(Default)]
pub(crate) struct Failures(Vec<(Option<PeerUrl>, Kind)>);

/// The kind of an error, and that of its cause. A refused connection is not a failed handshake.
type Kind = (Discriminant<ConnectionError>, Option<io::ErrorKind>);

fn kind(error: &ConnectionError) -> Kind {
    let cause = match error {
        ConnectionError::Dial(cause) | ConnectionError::Io(cause) => Some(cause.kind()),
        _ => None,
    };
    (discriminant(error), cause)
}

/// Returns whether a dial has failed as it does where no process listens.
///
/// The kernel may close the listener of a dying process last. It then accepts the connection and resets it. A proxy
/// without a backend does the same.
pub(crate) fn is_refusal(error: &ConnectionError) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    match error {
        ConnectionError::Dial(cause) | ConnectionError::Io(cause) => {
            matches!(cause.kind(), ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof)
        }
        other => matches!(other, ConnectionError::HeadTruncated),
    }
}

impl Failures {
    /// Records a failure. Returns `false` if the last one at this address was of the same kind.
    pub(crate) fn is_new(&mut self, url: Option<PeerUrl>, error: &ConnectionError) -> bool {
        let failure = (url, kind(error));
        if self.0.contains(&failure) {
            return false;
        }
        self.0.retain(|(url, _)| *url != failure.0);
        // The oldest entries belong to addresses that the peer no longer has.
        self.0.drain(..self.0.len().saturating_sub(FAILURES_MAX));
        self.0.push(failure);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_cause_once() {
        let mut failures = Failures::default();
        let mut is_new =
            |kind: io::ErrorKind| failures.is_new(None, &ConnectionError::Dial(kind.into()));
        assert!(is_new(io::ErrorKind::ConnectionRefused));
        assert!(!is_new(io::ErrorKind::ConnectionRefused));
        assert!(is_new(io::ErrorKind::InvalidData));
        assert!(!is_new(io::ErrorKind::InvalidData));
    }
}
