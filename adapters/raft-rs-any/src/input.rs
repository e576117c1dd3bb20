//! What the network passes to the application.

use crate::{Drives, RaftCrate, WireMessage};
use raftwire::raftpb::RaftMessage;
use std::marker::PhantomData;

/// What the network has to tell a node. All ids are those of replicas.
#[derive(Debug)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "a box would cost an allocation for each message")]
pub enum Input<R: RaftCrate> {
    /// A message has arrived.
    Message(Received<R>),
    /// Messages to this node were lost.
    Unreachable(u64),
    /// A snapshot to this node has its outcome.
    Snapshot(u64, R::SnapshotStatus),
}

impl<R: RaftCrate> Input<R> {
    /// Calls `step`, `report_unreachable` or `report_snapshot` of a `RawNode`.
    ///
    /// # Errors
    ///
    /// The node has ignored the message, and goes on. [`Drives::step`] lists the cases.
    #[inline]
    pub fn apply<N>(self, node: &mut N) -> Result<(), R::Error>
    where
        R: Drives<N>,
    {
        R::apply(self, node)
    }
}

/// A message that still counts against the transport's `pool`.
///
/// The transport stops reading when that budget is used up. So keep messages in this form while they wait in a queue.
#[derive(Debug)]
#[non_exhaustive]
pub struct Received<R>(pub(crate) WireMessage, pub(crate) PhantomData<R>);

impl<R: RaftCrate> Received<R> {
    /// Returns the id of the replica that the message is for.
    #[must_use]
    pub fn to(&self) -> u64 {
        self.0.head().to.0
    }

    /// Returns the message of raft-rs, which no longer counts against the budget. With prost, this copies its payloads.
    ///
    /// Pass it to [`Drives::step`].
    #[must_use]
    #[inline]
    pub fn into_message(self) -> R::Message {
        R::from_wire(self.0)
    }
}
