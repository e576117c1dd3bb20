//! The error of a call between nodes.

use raftwire::transport::{CallErrorKind, ConnectionError};
use std::fmt::{self, Display};
use std::io::ErrorKind::{InvalidData, InvalidInput, Unsupported};

/// Why a write, a read or a call has failed. The text names the node.
#[derive(Clone, Debug)]
pub struct Error {
    pub(crate) text: String,
    pub(crate) kind: ErrorKind,
    may_have_run: bool,
    is_old_peer: bool,
}

/// The cause of an [`Error`]. It tells whether another attempt can succeed.
///
/// [`Error::may_have_run`] tells whether another attempt could apply a write twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request would fail again. Correct it.
    ///
    /// For example, a command cannot be encoded, is too large, or has a field that the leader does not know.
    Invalid,
    /// The other node has no usable address. Set one in a membership or with `Host::add_node`.
    ///
    /// For example, the address is missing, has the wrong scheme, or belongs to another node.
    /// Two ids that have the same [member id](crate::member_of) also cause this kind.
    Address,
    /// A setting of this node is invalid. Correct its [`HostConfig`](crate::HostConfig).
    Config,
    /// One of the two nodes refuses the other. Compare their secrets, certificates, clusters and versions.
    ///
    /// A `Forwarder` returns this kind only after its timeout, because another leader may take over.
    /// It does so if the leader refuses this node, or if wrong settings make at least half of the voters unreachable.
    /// A node that was removed from the cluster also gets this kind.
    Refused,
    /// This node's `Raft` or `Host` has stopped. If it is safe to repeat the request, use another node.
    ///
    /// If the node stops during a write, the error may have the kind [`Failed`](Self::Failed) instead.
    Stopped,
    /// The time has run out, for example because no leader has a quorum. If it is safe to repeat the request, try again later.
    Timeout,
    /// The other node cannot be reached or is busy. If it is safe to repeat the request, try again after a pause.
    ///
    /// If the error persists, check the membership, the address and the network.
    Unavailable,
    /// The other node has no handler for the request. Add the handler, or upgrade that node.
    ///
    /// If [`Error::is_old_peer`] is true, use the old network.
    Unsupported,
    /// The request was accepted, but has no usable answer. Check its effect before you repeat it.
    ///
    /// For example, the leader was deposed or stopped during a write, or a response cannot be decoded.
    /// Each error of a handler has this kind, even if the handler could not decode the request.
    Failed,
}

impl ErrorKind {
    pub(crate) fn of_call(kind: &CallErrorKind) -> Self {
        use CallErrorKind as Call;
        match kind {
            Call::NameTooLong | Call::RequestTooLarge { .. } => Self::Invalid,
            Call::Connection(error) => Self::of_connection(error),
            Call::Stopped => Self::Stopped,
            Call::Timeout(_) => Self::Timeout,
            Call::NoHandler | Call::Unsupported => Self::Unsupported,
            Call::Handler(_) | Call::AnswerTooLarge { .. } => Self::Failed,
            _ => Self::Unavailable,
        }
    }

    fn of_connection(error: &ConnectionError) -> Self {
        use ConnectionError as Cause;
        match error {
            // The kernel rejects some addresses, such as a link-local one without a scope.
            Cause::Dial(it) if it.kind() == InvalidInput && it.raw_os_error().is_some() => {
                Self::Address
            }
            // `HostConfig::call` reports an invalid setting and a wrong scheme as a failed dial.
            Cause::Dial(it) if it.kind() == InvalidInput => Self::Config,
            Cause::Dial(it) if it.kind() == Unsupported => Self::Address,
            Cause::NoUrl | Cause::MemberMismatch => Self::Address,
            // With TLS 1.3, the server refuses a certificate only after the dial has ended.
            Cause::Dial(it) | Cause::Io(it) if it.kind() == InvalidData => Self::Refused,
            Cause::NeedsTls
            | Cause::SecretMismatch
            | Cause::NoSecret
            | Cause::Status(401, _)
            | Cause::ClusterMismatch
            | Cause::DialectMismatch
            | Cause::IncompatibleVersion
            | Cause::Removed => Self::Refused,
            _ => Self::Unavailable,
        }
    }
}

impl Error {
    pub(crate) fn new(
        kind: ErrorKind,
        node: &impl Display,
        reason: impl Display,
        may_have_run: bool,
    ) -> Self {
        Self { text: format!("node {node}: {reason}"), kind, may_have_run, is_old_peer: false }
    }

    pub(crate) fn of_call(node: &impl Display, kind: &CallErrorKind, may_have_run: bool) -> Self {
        Self::new(ErrorKind::of_call(kind), node, kind, may_have_run)
    }

    pub(crate) fn invalid(node: &impl Display, reason: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, node, reason, false)
    }

    pub(crate) fn unavailable(node: &impl Display, reason: impl Display) -> Self {
        Self::new(ErrorKind::Unavailable, node, reason, false)
    }

    /// Returns the error for a command that `node` may have applied.
    pub(crate) fn failed(node: &impl Display, reason: impl Display) -> Self {
        Self::new(ErrorKind::Failed, node, reason, true)
    }

    /// Returns the error for a write whose entry was applied, but has no usable response.
    pub(crate) fn of_entry(index: u64, reason: impl Display) -> Self {
        let error = Self::local(ErrorKind::Failed, format_args!("entry {index}: {reason}"));
        Self { may_have_run: true, ..error }
    }

    pub(crate) fn old_peer(node: &impl Display) -> Self {
        let reason = "raftwire does not answer at its address: use the old network";
        Self { is_old_peer: true, ..Self::new(ErrorKind::Unsupported, node, reason, false) }
    }

    /// Returns an error that concerns no other node.
    pub(crate) fn local(kind: ErrorKind, reason: impl Display) -> Self {
        Self { text: reason.to_string(), kind, may_have_run: false, is_old_peer: false }
    }

    pub(crate) fn followed_by(mut self, text: &str) -> Self {
        self.text += text;
        self
    }

    pub(crate) fn stopped() -> Self {
        Self::local(ErrorKind::Stopped, "the raft of this node has stopped")
    }

    /// Returns the cause, which tells the caller what to do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the command may be applied in spite of the error, now or later. For a call: whether the handler may have run.
    ///
    /// If this is false, another attempt does no harm. [`kind`](Self::kind) tells whether it can succeed.
    #[must_use]
    pub const fn may_have_run(&self) -> bool {
        self.may_have_run
    }

    /// Returns whether the leader, or the node that was called, has no raftwire.
    ///
    /// The request was not sent, so it is safe to send it over the old network. A refused secret or certificate does not count.
    /// A host detects old nodes only after `Network::with_old`.
    #[must_use]
    pub const fn is_old_peer(&self) -> bool {
        self.is_old_peer
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        f.write_str(if self.may_have_run { " (the request may have taken effect)" } else { "" })
    }
}

impl std::error::Error for Error {}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_the_kernel_rejects_is_not_a_wrong_setting() {
        const EINVAL: i32 = 22;
        let error = ConnectionError::Dial(std::io::Error::from_raw_os_error(EINVAL));
        assert_eq!(ErrorKind::of_connection(&error), ErrorKind::Address);
    }
}
