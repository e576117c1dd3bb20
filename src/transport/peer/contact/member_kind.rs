//! How a member is known, and when it is forgotten. `mod.rs` has the table of these states.

use std::time::Duration;

/// An unnamed peer is forgotten after this much silence. A shorter one may be a reconnect.
const SILENCE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberKind {
    Learned,
    Remote,
    Peer,
    Unnamed,
}

/// What the embedder says about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KindChange {
    Remote,
    Peer,
    /// Raft follows the member, although no membership may name it yet.
    Adopted,
    /// No membership names the member any more.
    Released,
}

impl MemberKind {
    pub(crate) const fn after(self, change: KindChange) -> Self {
        match (self, change) {
            (Self::Learned, KindChange::Remote) => Self::Remote,
            (_, KindChange::Peer) | (Self::Remote, KindChange::Adopted) => Self::Peer,
            (Self::Learned, KindChange::Adopted) | (Self::Peer, KindChange::Released) => {
                Self::Unnamed
            }
            (Self::Remote, KindChange::Released) => Self::Learned,
            (same, _) => same,
        }
    }

    /// Whether this member dials the streams.
    pub(crate) const fn is_peer(self) -> bool {
        matches!(self, Self::Peer | Self::Unnamed)
    }

    /// Whether to forget the member now. `is_unused` says that it has accepted no message for a minute.
    pub(crate) fn has_expired(self, silent_for: Duration, is_unused: bool) -> bool {
        match self {
            // A member that keeps its streams open would be learned again at once.
            Self::Learned => is_unused && !silent_for.is_zero(),
            Self::Unnamed => is_unused || silent_for >= SILENCE_MAX,
            Self::Remote | Self::Peer => false,
        }
    }
}

/// Tells from a counter of accepted messages whether a member is used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The counter at the last check. `None` before the first one.
    checked: Option<u64>,
    /// Whether the counter had grown between the last two checks.
    was_used: bool,
}

impl Usage {
    /// Returns whether a whole period has passed without use.
    pub(crate) fn check(&mut self, accepted: u64) -> bool {
        self.was_used = accepted > self.checked.unwrap_or(0);
        self.checked.replace(accepted).is_some() && !self.was_used
    }

    /// Whether the member was used in this period or in the last one.
    pub(crate) fn is_recent(&self, accepted: u64) -> bool {
        self.was_used || accepted > self.checked.unwrap_or(0)
    }
}
