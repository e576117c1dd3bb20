//! Writes and reads on any node.

use super::bounds::RaftTypes;
use super::release::V010;
use crate::error::Error;
use crate::format::BoxError;
use crate::forwarder::local_raft::{Answers, LocalRaft, NotWritten, Written};
use crate::forwarder::{Packing, SharedForwarder};
use crate::host::groups::BoxFuture;
use crate::wire::STOPPED;
use futures_util::StreamExt;
use openraft_010::async_runtime::WatchReceiver;
use openraft_010::errors::{ClientWriteError, RaftError};
use openraft_010::metrics::RaftServerMetrics;
use openraft_010::raft::{ClientWriteResponse, WriteOption};
use openraft_010::storage::RaftStateMachine;
use openraft_010::type_config::alias::{LogIdOf, WatchReceiverOf};
use openraft_010::{Raft, ReadPolicy};
use std::time::Duration;

/// Writes and reads on any node, through the leader. [`Network::forwarder`](super::Network::forwarder) creates it.
///
/// Each call waits for a leader, and follows a change of the leader where that is safe. Dropping its future cancels it, but
/// a command may still be applied.
#[derive(Clone, Debug)]
pub struct Forwarder<C: RaftTypes> {
    pub(super) inner: SharedForwarder<V010<C>, C::R>,
}

impl<C: RaftTypes> Forwarder<C> {
    /// Sets the time that each call may take. It is 10 s by default.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.inner.timeout = timeout;
        self
    }

    /// Lets concurrent commands share one entry while this node leads. `None` turns packing off. The setting applies to all clones.
    ///
    /// **All nodes must be able to apply a pack before you call this.** The commands of a pack have the same log id.
    pub fn set_packing(&self, packing: Option<Packing<C::D, C::R>>) {
        self.inner.set_packing(packing);
    }

    /// Commits a command, and returns the response of the leader's state machine. This node may apply the command later.
    ///
    /// The command is sent again only if it is certain to be in no log. So it is never applied twice.
    /// The writes of one node enter the log in the order in which their futures were first polled.
    /// So a write waits while an earlier, large command is being sent.
    /// Once you drop the future, the command is not sent. If it has already left, it may still be applied.
    ///
    /// # Errors
    ///
    /// No leader has committed the command in time, or the leader has failed meanwhile. Or the command fails
    /// [`Network::check`](super::Network::check), or exceeds
    /// [`call_bytes_max`](raftwire::transport::TransportConfig::call_bytes_max). Or the response would arrive changed.
    /// [`may_have_run`](crate::Error::may_have_run) tells whether it may still be applied.
    pub async fn write(&self, command: C::D) -> Result<ClientWriteResponse<C>, Error> {
        let (log_id, data) = self.inner.write(command).await?;
        Ok(ClientWriteResponse { log_id, data, membership: None })
    }

    /// Waits until this node has applied all that was committed before the call.
    ///
    /// A read of the local state machine is then linearizable. The leader confirms its leadership with a quorum, so
    /// this depends on no clock. It also holds after a restart with a store that does not save the commit index.
    ///
    /// # Errors
    ///
    /// No leader has reached a quorum in time, or this node lags behind.
    pub async fn ensure_linearizable(&self) -> Result<(), Error> {
        self.inner.ensure_linearizable().await
    }

    /// Waits until this node knows a leader, and returns it. Another node may have replaced it already.
    ///
    /// # Errors
    ///
    /// There is no leader in time, or the raft has stopped.
    pub async fn leader(&self) -> Result<C::NodeId, Error> {
        self.inner.leader().await
    }
}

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

impl<C: RaftTypes, S: RaftStateMachine<C>> LocalRaft<V010<C>, C::R> for OwnRaft<C, S> {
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

    fn write(&self, command: C::D) -> BoxFuture<'_, Written<LogIdOf<C>, C::R>> {
        Box::pin(async move {
            self.check_running()?;
            match self.raft.client_write(command).await {
                Ok(ClientWriteResponse { log_id, data, .. }) => Ok((log_id, data)),
                Err(RaftError::APIError(error)) => Err(not_written(error)),
                Err(fatal) => Err(stopped(fatal)),
            }
        })
    }

    fn write_all<'a>(
        &'a self,
        commands: Vec<C::D>,
        answer: Answers<'a, LogIdOf<C>, C::R>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut left = commands.len();
            let all = async {
                self.check_running()?;
                let results = self.raft.client_write_many(commands, WriteOption::default());
                let mut results = results.await.map_err(stopped)?;
                while left > 0 {
                    let result = results.next().await.ok_or_else(|| stopped(()))?;
                    let result = result.map_err(stopped)?;
                    answer(result.map(|it| (it.log_id, it.response)).map_err(not_written));
                    left -= 1;
                }
                Ok::<_, NotWritten>(())
            };
            if let Err(error) = all.await {
                (0..left).for_each(|_| answer(Err(error.clone())));
            }
        })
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
