//! The error of a call between nodes.

use std::fmt::{self, Display};

/// Why a write, a read or a call has failed. The text names the node.
#[derive(Clone, Debug)]
pub struct Error {
    pub(crate) text: String,
    may_have_run: bool,
    is_old_peer: bool,
}

impl Error {
    pub(crate) fn new(node: &impl Display, reason: impl Display, may_have_run: bool) -> Self {
        Self { text: format!("node {node}: {reason}"), may_have_run, is_old_peer: false }
    }

    pub(crate) fn old_peer(node: &impl Display) -> Self {
        let reason = "raftwire does not answer at its address: use the old network";
        Self { is_old_peer: true, ..Self::new(node, reason, false) }
    }

    /// Returns an error that concerns no other node.
    pub(crate) fn local(reason: impl Display) -> Self {
        Self { text: reason.to_string(), may_have_run: false, is_old_peer: false }
    }

    /// Returns an error of this node, after which the command may still be applied.
    pub(crate) fn unknown(reason: impl Display) -> Self {
        Self { may_have_run: true, ..Self::local(reason) }
    }

    /// Returns whether the command may be applied in spite of the error, now or later. For a call: whether the handler may have run.
    ///
    /// If this is false, it is safe to try again.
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
