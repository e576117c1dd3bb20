//! The error of a request whose time has run out, with the likely cause.

use super::{Forwarder, TIMEOUT};
use crate::error::{Error, ErrorKind};
use crate::mutex::lock;
use crate::wire::release::Release;
use raftwire::error::Fault;
use std::fmt::Display;

impl<R: Release, T: Send + 'static> Forwarder<R, T> {
    /// Returns the error for a write that `leader` may still commit.
    pub(super) fn unanswered(&self, leader: &R::Id) -> Error {
        let (kind, cause) = self.likely_cause();
        Error::new(kind, leader, format!("no answer within {:?}{cause}", self.timeout), true)
    }

    pub(super) fn timed_out(&self, reason: impl Display) -> Error {
        let (kind, cause) = self.likely_cause();
        Error::local(kind, format!("no success within {:?}: {reason}{cause}", self.timeout))
    }

    /// Returns the error of a request whose last attempt has failed with `error`.
    pub(super) fn gave_up(&self, error: &Error) -> Error {
        let mut last = self.timed_out(&error.text);
        if error.kind == ErrorKind::Refused {
            last.kind = error.kind;
        }
        last
    }

    /// Returns the error's kind, and a sentence about the cause to append to the error's text.
    fn likely_cause(&self) -> (ErrorKind, String) {
        if let Some(refusal) = self.refusal_of_quorum() {
            return (ErrorKind::Refused, format!(". Wrong settings prevent a quorum: {refusal}"));
        }
        let last = lock(&self.shared.link.last_fault);
        let recent = last.as_ref().filter(|(time, _)| time.elapsed() <= self.timeout.max(TIMEOUT));
        let cause = recent.map(|(_, text)| format!(". The last error was from {text}"));
        (ErrorKind::Timeout, cause.unwrap_or_default())
    }

    /// If wrong settings make at least half of the voters unreachable, returns the name and the error of one such voter.
    fn refusal_of_quorum(&self) -> Option<String> {
        let (transport, voters) =
            (&self.shared.link.host.transport, lock(&self.shared.link.voters).clone());
        let statuses = voters.iter().map(|host| (*host, transport.status(*host)));
        let refusing = Vec::from_iter(statuses.filter(|(_, it)| it.fault == Some(Fault::Settings)));
        let (host, status) = refusing.first().filter(|_| 2 * refusing.len() >= voters.len())?;
        Some(format!("node {}: {}", transport.config().names.of(*host), status.reason.as_deref()?))
    }
}
