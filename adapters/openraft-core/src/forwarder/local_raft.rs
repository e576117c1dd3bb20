//! The forwarder's interface to the raft of this node. Each release implements it.

use crate::format::BoxError;
use crate::wire::release::{AppTypes, Release};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

/// The raft of this node.
pub(crate) trait LocalRaft<R: Release>: Send + Sync {
    fn current_leader(&self) -> Option<R::Id>;

    /// Waits for a leader other than `old`. Returns `None` if the raft has stopped.
    fn leader<'a>(&'a self, old: Option<&'a R::Id>) -> BoxFuture<'a, Option<R::Id>>;

    fn write(&self, command: R::Command) -> BoxFuture<'_, Written<R>>;

    /// Writes each command as an entry. The stream yields one result per command, in order, and then errors without end.
    fn write_all(&self, commands: Vec<R::Command>) -> BoxStream<'_, Written<R>>;

    /// Waits until the raft has stored or refused all earlier writes, or has stopped. Only called if it [syncs each entry](Release::SYNCS_EACH_ENTRY).
    fn stored(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Confirms the leadership. Returns the last entry that a node must apply before it reads.
    fn read(&self) -> BoxFuture<'_, Result<Option<R::LogId>, BoxError>>;

    /// Waits until the raft has started or stopped, and returns the end of its log.
    fn last_log_id(&self) -> BoxFuture<'_, Option<R::LogId>>;

    /// Waits until the last applied log id is at least `log_id`. Returns `None` if the raft has stopped.
    ///
    /// The leader may have named an entry that never commits, and the log of its successor may be shorter. Any entry of a later
    /// leader has a greater log id, and follows all that was committed before the read.
    fn applied(&self, log_id: Option<R::LogId>) -> BoxFuture<'_, Option<()>>;
}

/// The log id and the response of a command.
pub(crate) type Written<R> = Result<(<R as Release>::LogId, <R as AppTypes>::Response), NotWritten>;

#[derive(Clone, Debug)]
pub(crate) enum NotWritten {
    /// The command is in no log.
    Refused(String),
    /// The command is in no log, and another attempt would be refused too.
    Invalid(String),
    /// Another leader may still commit the command.
    Unknown(String),
}
