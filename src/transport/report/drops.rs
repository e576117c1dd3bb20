//! Counts the messages that did not reach a peer, by class and reason.
//!
//! `event.rs` has the reports of these losses, and `metrics/mod.rs` exports the counts.

use crate::MemberId;
use crate::transport::{MessageClass, SendError};
use std::sync::atomic::{AtomicU64, Ordering};

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// The message was queued, and its connection ended.
    Lost,
    NoConnection,
    QueueFull,
    /// The message cannot be encoded, or the transport is not set up to send it.
    Refused,
    Stopped,
}

impl DropReason {
    pub(crate) const ALL: [Self; 5] =
        [Self::Lost, Self::NoConnection, Self::QueueFull, Self::Refused, Self::Stopped];

    #[cfg(feature = "prometheus")]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::NoConnection => "no connection",
            Self::QueueFull => "queue full",
            Self::Refused => "refused",
            Self::Stopped => "stopped",
        }
    }

    const fn of(error: SendError) -> Self {
        match error {
            SendError::NoStream | SendError::UnknownPeer => Self::NoConnection,
            SendError::QueueFull => Self::QueueFull,
            SendError::WrongMethod
            | SendError::Encode(_)
            | SendError::NoGroups
            | SendError::MessageType(_) => Self::Refused,
            SendError::Stopped => Self::Stopped,
        }
    }
}

/// The number of dropped messages to one peer.
#[derive(Debug, Default)]
pub(crate) struct Drops([[AtomicU64; DropReason::ALL.len()]; MessageClass::ALL.len()]);

impl Drops {
    /// Counts a message that `send` refused.
    #[cold]
    #[cfg_attr(not(feature = "tracing"), expect(unused_variables, reason = "there is no log"))]
    pub(crate) fn refused(&self, peer: MemberId, class: MessageClass, error: SendError) {
        let reason = DropReason::of(error);
        let count = self.0[class as usize][reason as usize].fetch_add(1, Ordering::Relaxed) + 1;
        // A raft may send such a message again without end, and only learn that the peer is unreachable.
        #[cfg(feature = "tracing")]
        if reason == DropReason::Refused && count.is_power_of_two() {
            tracing::warn!(%peer, %class, %error, count, "cannot send a message");
        }
    }

    pub(crate) fn add(&self, class: MessageClass, reason: DropReason, messages: u64) {
        self.0[class as usize][reason as usize].fetch_add(messages, Ordering::Relaxed);
    }

    /// Returns the number of messages for each class and reason.
    #[cfg(any(feature = "prometheus", feature = "serde"))]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageClass, DropReason, u64)> {
        MessageClass::ALL.into_iter().zip(&self.0).flat_map(|(class, reasons)| {
            let counts = DropReason::ALL.into_iter().zip(reasons);
            counts.map(move |(reason, count)| (class, reason, count.load(Ordering::Relaxed)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_by_class_and_reason() {
        let drops = Drops::default();
        drops.refused(MemberId(2), MessageClass::Append, SendError::QueueFull);
        drops.add(MessageClass::Proposal, DropReason::Lost, 3);
        drops.add(MessageClass::Proposal, DropReason::Stopped, 4);
        let counts: Vec<_> = drops.iter().filter(|(.., count)| *count > 0).collect();
        assert_eq!(
            counts,
            [
                (MessageClass::Append, DropReason::QueueFull, 1),
                (MessageClass::Proposal, DropReason::Lost, 3),
                (MessageClass::Proposal, DropReason::Stopped, 4),
            ]
        );
    }
}
