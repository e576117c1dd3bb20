//! Writes and reads on any node.

use super::bounds::RaftTypes;
use super::release::V010;
use crate::format::BoxError;
use crate::forwarder;
use crate::forwarder::local_raft::{LocalRaft, NotWritten, Written};
use crate::wire::STOPPED;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, repeat_with};
use futures_util::{FutureExt, StreamExt};
use openraft_010::async_runtime::WatchReceiver;
use openraft_010::errors::{ClientWriteError, RaftError};
use openraft_010::metrics::RaftServerMetrics;
use openraft_010::raft::{ClientWriteResponse, WriteOption};
use openraft_010::storage::RaftStateMachine;
use openraft_010::type_config::alias::{LogIdOf, WatchReceiverOf};
use openraft_010::{Raft, ReadPolicy};

/// Writes and reads on any node, through the leader. [`Network::forwarder`](super::Network::forwarder) creates it.
///
/// Each call waits for a leader, and follows a change of the leader where that is safe. Dropping its future cancels it, but
/// a command may still be applied.
pub type Forwarder<C> = forwarder::Forwarder<V010<C>>;

/// The raft of this node.
pub(crate) struct OwnRaft<C: RaftTypes, S: RaftStateMachine<C>> {
    raft: Raft<C, S>,
    /// Every write reads these metrics. Keeping the receiver saves the clone in `Raft::server_metrics`.
    server: WatchReceiverOf<C, RaftServerMetrics<C>>,
}

impl<C: RaftTypes, S: RaftStateMachine<C>> OwnRaft<C, S> {
    pub(crate) fn new(raft: Raft<C, S>) -> Self {
        Self { server: raft.server_metrics(), raft }
    }

    fn check_running(&self) -> Result<(), NotWritten> {
        match &self.raft.metrics().borrow_watched().running_state {
            Ok(()) => Ok(()),
            Err(_) => Err(NotWritten::Refused(STOPPED.to_owned())),
        }
    }
}

fn stopped<E>(_: E) -> NotWritten {
    NotWritten::Unknown(STOPPED.to_owned())
}

fn not_written<C: RaftTypes>(error: ClientWriteError<C>) -> NotWritten {
    match error {
        // The entry never reached the log. If openraft appends an entry and then drops it, the error is `LogEntryDiscarded`.
        ClientWriteError::ForwardToLeader(error) => NotWritten::Refused(error.to_string()),
        error => NotWritten::Unknown(error.to_string()),
    }
}

impl<C: RaftTypes, S: RaftStateMachine<C>> LocalRaft<V010<C>> for OwnRaft<C, S> {
    fn current_leader(&self) -> Option<C::NodeId> {
        self.server.borrow_watched().current_leader.clone()
    }

    fn leader<'a>(&'a self, old: Option<&'a C::NodeId>) -> BoxFuture<'a, Option<C::NodeId>> {
        let mut metrics = self.raft.server_metrics();
        Box::pin(async move {
            loop {
                let leader = metrics.borrow_watched().current_leader.clone();
                if leader.is_some() && leader.as_ref() != old {
                    return leader;
                }
                metrics.changed().await.ok()?;
            }
        })
    }

    fn write(&self, command: C::D) -> BoxFuture<'_, Written<V010<C>>> {
        Box::pin(async move {
            self.check_running()?;
            match self.raft.client_write(command).await {
                Ok(ClientWriteResponse { log_id, data, .. }) => Ok((log_id, data)),
                Err(RaftError::APIError(error)) => Err(not_written(error)),
                Err(fatal) => Err(stopped(fatal)),
            }
        })
    }

    fn write_all(&self, commands: Vec<C::D>) -> BoxStream<'_, Written<V010<C>>> {
        let results = async move {
            self.check_running()?;
            self.raft.client_write_many(commands, WriteOption::default()).await.map_err(stopped)
        };
        let results = results.map(|results| match results {
            Ok(results) => {
                let written = results.map(|result| {
                    result.map_err(stopped)?.map(|it| (it.log_id, it.response)).map_err(not_written)
                });
                written.chain(repeat_with(|| Err(stopped(())))).left_stream()
            }
            Err(error) => repeat_with(move || Err(error.clone())).right_stream(),
        });
        results.flatten_stream().boxed()
    }

    fn read(&self) -> BoxFuture<'_, Result<Option<LogIdOf<C>>, BoxError>> {
        Box::pin(async move {
            match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
                Ok(linearizer) => Ok(Some(linearizer.read_log_id().log_id().clone())),
                Err(RaftError::APIError(error)) => Err(error.into()),
                Err(_) => Err(STOPPED.into()),
            }
        })
    }

    fn last_log_id(&self) -> BoxFuture<'_, Option<LogIdOf<C>>> {
        Box::pin(async move {
            // This call only makes openraft refresh its metrics. It does so before it answers any call.
            self.raft.is_initialized().await.ok()?;
            self.raft.data_metrics().borrow_watched().last_log.clone()
        })
    }

    fn applied(&self, log_id: Option<LogIdOf<C>>) -> BoxFuture<'_, Option<()>> {
        let mut metrics = self.raft.metrics();
        Box::pin(async move {
            while metrics.borrow_watched().last_applied < log_id {
                metrics.changed().await.ok()?;
            }
            Some(())
        })
    }
}
