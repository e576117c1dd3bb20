//! Counts the messages that did not reach a peer, and logs those that the embedder must correct.
//!
//! `event.rs` has the reports of these losses, and `metrics/mod.rs` exports the counts.

use super::names::MemberNames;
use crate::MemberId;
use crate::transport::{MessageClass, SendError, lock};
use std::collections::HashSet;
use std::sync::Mutex;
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
pub(crate) struct Drops {
    counts: [[AtomicU64; DropReason::ALL.len()]; MessageClass::ALL.len()],
    /// The causes of the refusals that were logged.
    #[cfg(feature = "tracing")]
    logged: Mutex<HashSet<String>>,
}

impl Drops {
    /// Counts a message that `send` refused.
    #[cold]
    #[cfg_attr(not(feature = "tracing"), expect(unused_variables, reason = "there is no log"))]
    pub(crate) fn refused(&self, peer: MemberId, class: MessageClass, error: SendError) {
        let reason = DropReason::of(error);
        let count =
            self.counts[class as usize][reason as usize].fetch_add(1, Ordering::Relaxed) + 1;
        // A raft may send such a message again without end, and only learn that the peer is unreachable.
        #[cfg(feature = "tracing")]
        if reason == DropReason::Refused
            && (lock(&self.logged).insert(super::cause_of(error)) || count.is_power_of_two())
        {
            tracing::warn!(%peer, %class, %error, count, "cannot send a message");
        }
    }

    pub(crate) fn add(&self, class: MessageClass, reason: DropReason, messages: u64) {
        self.counts[class as usize][reason as usize].fetch_add(messages, Ordering::Relaxed);
    }

    /// Returns the number of messages for each class and reason.
    #[cfg(any(feature = "prometheus", feature = "serde"))]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageClass, DropReason, u64)> {
        MessageClass::ALL.into_iter().zip(&self.counts).flat_map(|(class, reasons)| {
            let counts = DropReason::ALL.into_iter().zip(reasons);
            counts.map(move |(reason, count)| (class, reason, count.load(Ordering::Relaxed)))
        })
    }
}

/// How many former members [`UnknownReceivers`] remembers.
const SILENCED_MAX: usize = 4096;

/// How many members get a warning. A raft may answer any sender. Without this limit, peers could flood the log.
const WARNED_MAX: usize = 16;

/// Warns once for each member that gets a message although the embedder has never added it.
#[derive(Debug, Default)]
pub(crate) struct UnknownReceivers {
    #[cfg_attr(not(feature = "tracing"), expect(dead_code, reason = "there is no log"))]
    names: MemberNames,
    silenced: Mutex<HashSet<MemberId>>,
    warned: Mutex<HashSet<MemberId>>,
}

impl UnknownReceivers {
    pub(crate) fn new(names: MemberNames) -> Self {
        Self { names, silenced: Mutex::default(), warned: Mutex::default() }
    }

    /// Prevents later warnings about `member`.
    pub(crate) fn silence(&self, member: MemberId) {
        insert_new(&self.silenced, member, SILENCED_MAX);
    }

    /// Returns the error for a message to `member`.
    #[cold]
    pub(crate) fn refuse(&self, member: MemberId) -> SendError {
        let is_silenced = lock(&self.silenced).contains(&member);
        if !is_silenced && insert_new(&self.warned, member, WARNED_MAX) {
            #[cfg(feature = "tracing")]
            tracing::warn!(
                peer = %self.names.of(member),
                "cannot send to a member that was never added: call set_peer or add_peer"
            );
        }
        SendError::UnknownPeer
    }
}

/// Adds `member` unless the set has it or is full. Returns whether it was added.
fn insert_new(set: &Mutex<HashSet<MemberId>>, member: MemberId, len_max: usize) -> bool {
    let mut set = lock(set);
    set.len() < len_max && set.insert(member)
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
