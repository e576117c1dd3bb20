//! Writes and reads on any node.

use super::types::RaftTypes;
use super::wire::V09;
use crate::format::BoxError;
use crate::forwarder;
use crate::forwarder::local_raft::{LocalRaft, NotWritten, Written};
use crate::wire::STOPPED;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, repeat_with};
use futures_util::{FutureExt, StreamExt};
use openraft_09::error::RaftError;
use openraft_09::impls::OneshotResponder;
use openraft_09::metrics::RaftServerMetrics;
use openraft_09::{LogId, Raft, ServerState};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tokio::sync::{Mutex, watch};

/// Writes and reads on any node, through the leader. [`Network::forwarder`](super::Network::forwarder) creates it.
///
/// Each call waits for a leader, and follows a change of the leader where that is safe. Dropping its future cancels it, but
/// a command may still be applied.
pub type Forwarder<C> = forwarder::Forwarder<V09<C>>;

/// The raft of this node.
pub(crate) struct OwnRaft<C: RaftTypes> {
    raft: Raft<C>,
    /// Every write reads these metrics. Keeping the receiver saves the clone in `Raft::server_metrics`.
    server: watch::Receiver<RaftServerMetrics<C::NodeId, C::Node>>,
    /// openraft sends heartbeats for each read. So all reads that arrive during one round share the next one.
    rounds_begun: AtomicU64,
    /// The number and the result of the last round that has ended. The read that runs a round holds the lock.
    last_round: Mutex<(u64, Confirmed<C::NodeId>)>,
}

type Confirmed<I> = Result<Option<LogId<I>>, String>;

impl<C: RaftTypes> OwnRaft<C> {
    pub(crate) fn new(raft: Raft<C>) -> Self {
        Self {
            server: raft.server_metrics(),
            raft,
            rounds_begun: AtomicU64::new(0),
            last_round: Mutex::new((0, Ok(None))),
        }
    }

    fn check_leading(&self) -> Result<(), NotWritten> {
        let is_leading = self.raft.metrics().borrow().state == ServerState::Leader;
        is_leading
            .then_some(())
            .ok_or_else(|| NotWritten::Refused("it is not the leader".to_owned()))
    }
}

/// After any error, the command may still commit. openraft 0.9 also returns `ForwardToLeader` for an entry that it has sent
/// and then removed from its own log.
fn unknown(error: impl ToString) -> NotWritten {
    NotWritten::Unknown(error.to_string())
}

fn text<I: openraft_09::NodeId>(error: RaftError<I, impl ToString>) -> String {
    match error {
        RaftError::APIError(error) => error.to_string(),
        RaftError::Fatal(_) => STOPPED.to_owned(),
    }
}

impl<C: RaftTypes<Responder = OneshotResponder<C>>> LocalRaft<V09<C>> for OwnRaft<C> {
    fn current_leader(&self) -> Option<C::NodeId> {
        self.server.borrow().current_leader.clone()
    }

    fn leader<'a>(&'a self, old: Option<&'a C::NodeId>) -> BoxFuture<'a, Option<C::NodeId>> {
        let mut metrics = self.raft.server_metrics();
        Box::pin(async move {
            let is_new = |leader: &C::NodeId| Some(leader) != old;
            let metrics = metrics.wait_for(|it| it.current_leader.as_ref().is_some_and(is_new));
            metrics.await.ok()?.current_leader.clone()
        })
    }

    fn write(&self, command: C::D) -> BoxFuture<'_, Written<V09<C>>> {
        Box::pin(async move {
            self.check_leading()?;
            let written = self.raft.client_write(command).await.map_err(|it| unknown(text(it)))?;
            Ok((written.log_id, written.data))
        })
    }

    fn write_all(&self, commands: Vec<C::D>) -> BoxStream<'_, Written<V09<C>>> {
        let results = async move {
            let (mut receivers, leading) =
                (Vec::with_capacity(commands.len()), self.check_leading());
            for command in commands.into_iter().filter(|_| leading.is_ok()) {
                receivers.push(self.raft.client_write_ff(command).await.ok());
            }
            let written = stream::iter(receivers).then(|receiver| async {
                let written = async { receiver?.await.ok() }.await.ok_or_else(|| unknown(STOPPED));
                written?.map(|it| (it.log_id, it.data)).map_err(unknown)
            });
            written.chain(repeat_with(move || leading.clone().and(Err(unknown(STOPPED)))))
        };
        results.flatten_stream().boxed()
    }

    fn stored(&self) -> BoxFuture<'_, ()> {
        // Raft takes this request from the same queue as the writes, and only after their syncs.
        Box::pin(async move { drop(self.raft.with_raft_state(|_| ()).await) })
    }

    fn read(&self) -> BoxFuture<'_, Result<Option<LogId<C::NodeId>>, BoxError>> {
        Box::pin(async move {
            let begun_before = self.rounds_begun.load(SeqCst);
            let mut last = self.last_round.lock().await;
            // A round that began before this read may lack a write that the reader knows of.
            if last.0 <= begun_before {
                let number = self.rounds_begun.fetch_add(1, SeqCst) + 1;
                let confirmed = self.raft.get_read_log_id().await;
                *last = (number, confirmed.map(|it| it.0).map_err(text));
            }
            Ok(last.1.clone()?)
        })
    }

    fn last_log_id(&self) -> BoxFuture<'_, Option<LogId<C::NodeId>>> {
        Box::pin(async move {
            // This call only makes openraft refresh its metrics. It does so before it answers any call.
            self.raft.is_initialized().await.ok()?;
            self.raft.data_metrics().borrow().last_log.clone()
        })
    }

    fn applied(&self, log_id: Option<LogId<C::NodeId>>) -> BoxFuture<'_, Option<()>> {
        let mut metrics = self.raft.metrics();
        Box::pin(
            async move { metrics.wait_for(|it| it.last_applied >= log_id).await.ok().map(drop) },
        )
    }
}
