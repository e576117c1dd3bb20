//! The [`Transport`] and its methods, with one file for each topic. This file starts and stops it.

pub(crate) mod by_address;
mod calls;
mod cuts;
pub mod internal;
mod listening;
mod membership;
mod own;
pub(crate) mod sending;
mod status;
mod switching;

use crate::MemberId;
use crate::transport::accept::Port;
use crate::transport::calls::CallHandlers;
use crate::transport::context::pacer::Pacer;
use crate::transport::context::{Spawner, TaskContext};
use crate::transport::peer::peers::Peers;
use crate::transport::peer::rest::PeerWaker;
use crate::transport::send::Close;
use crate::transport::tasks::resting::check_members;
#[cfg(feature = "tracing")]
use crate::transport::tasks::start_log;
use crate::transport::tasks::{Phase, Tasks};
use crate::transport::{MessageHandler, TransportConfig, TransportError, TransportMessage};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// Exchanges raft messages between one member and all its peers.
///
/// | order | call | purpose |
/// |---|---|---|
/// | 1 | [`new`](Self::new) | Needs no runtime. Pass a clone to the raft that will receive the messages. |
/// | 2 | [`start`](Self::start) | Sets the [`MessageHandler`] and the runtime. |
/// | 3 | [`serve`](Self::serve), [`share`](Self::share), [`listen`](Self::listen) or [`accept`](Self::accept) | Takes the connections that peers dial. |
/// | 3 | [`add_peer`](Self::add_peer) | Dials a peer. [`set_peer`](Self::set_peer), [`forget_peer`](Self::forget_peer) and [`remove_peer`](Self::remove_peer) follow the membership. |
/// | 4 | [`send`](Self::send), [`send_snapshot`](Self::send_snapshot), [`call`](Self::call) | From any thread. The handler gets messages and events meanwhile. |
/// | 5 | [`stop`](Self::stop) | Writes what is queued, and closes the connections. |
///
/// All clones are the same transport. Dropping the last one closes all connections at once.
/// [`stop`](Self::stop) writes queued messages first. A [`MessageHandler`] that holds a clone prevents the
/// drop. The transport then runs until `stop`, or until its runtime ends.
pub struct Transport<M = crate::raftpb::Message> {
    pub(crate) config: Arc<TransportConfig>,
    pub(crate) peers: Arc<Peers>,
    pacer: Arc<Pacer>,
    pub(crate) handlers: Arc<CallHandlers>,
    pub(crate) tasks: Arc<Tasks<M>>,
}

impl<M> Clone for Transport<M> {
    fn clone(&self) -> Self {
        let Self { config, peers, pacer, handlers, tasks } = self;
        Self {
            config: config.clone(),
            peers: peers.clone(),
            pacer: pacer.clone(),
            handlers: handlers.clone(),
            tasks: tasks.clone(),
        }
    }
}

impl<M> fmt::Debug for Transport<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("config", &self.config).finish_non_exhaustive()
    }
}

impl<M: TransportMessage> Transport<M> {
    /// Creates a transport. It opens no connections before [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// Returns [`TransportError::Config`] if a setting is invalid, and [`TransportError::Cleartext`] if an own URL
    /// is refused.
    pub fn new(config: TransportConfig) -> Result<Self, TransportError> {
        config.check()?;
        config.check_urls(config.id, &config.urls)?;
        let pacer = Arc::new(Pacer::new(config.snapshot_limits.bytes_per_second));
        let peers = Arc::new(Peers::new(&config));
        let (handlers, tasks) = Default::default();
        Ok(Self { config: Arc::new(config), peers, pacer, handlers, tasks })
    }

    /// Starts to dial peers and to deliver their messages to `handler`.
    ///
    /// All tasks run on `runtime`, which needs time and I/O enabled. [`Driver`](crate::transport::Driver) provides one.
    ///
    /// # Errors
    ///
    /// Fails if the transport was started or stopped before.
    pub fn start(
        &self,
        handler: Arc<dyn MessageHandler<M>>,
        runtime: &Handle,
    ) -> Result<(), TransportError> {
        let mut state = self.tasks.state();
        match state.phase {
            Phase::New => {}
            Phase::Started { .. } => return Err(TransportError::Started),
            Phase::Stopped => return Err(TransportError::Stopped),
        }
        // No task must keep the transport alive.
        let tasks = Arc::downgrade(&self.tasks);
        let [same_tasks, waking] = [tasks.clone(), tasks.clone()];
        let wake = PeerWaker(AssertUnwindSafe(Box::new(move |peer| {
            _ = waking.upgrade().map(|it| it.state().wake(peer))
        })));
        self.peers.waker.get_or_init(|| wake);
        let spawner = Spawner {
            task: Box::new(move |task| _ = tasks.upgrade().map(|it| it.state().spawn(|_| task))),
            writers: Box::new(move |remote| {
                _ = same_tasks.upgrade().map(|it| it.state().spawn_pipeline(&remote))
            }),
        };
        let (peers, pacer) = (self.peers.clone(), self.pacer.clone());
        let (config, calls) = (self.config.clone(), self.handlers.clone());
        let context = TaskContext::new(config, peers, pacer, handler, calls, spawner);
        state.phase = Phase::Started { context: Arc::new(context), runtime: runtime.clone() };
        state.start_peers()?;
        for remote in self.peers.receivers().iter().filter(|it| !it.is_resting()) {
            state.spawn_pipeline(remote)?;
        }
        let (peers, tasks) = (self.peers.clone(), Arc::downgrade(&self.tasks));
        // If the runtime has ended, the guard stops the transport at once. So it is handed over when the lock is free.
        let (hand_over, handed_over) = oneshot::channel();
        let task = state.spawn(|_| async {
            let _guard = handed_over.await;
            check_members(peers, tasks).await;
        })?;
        state.services.push(task);
        // `call_address` starts a temporary transport with a random id. Logging its start would mislead the operator.
        #[cfg(feature = "tracing")]
        if self.config.names.are_own() && !self.config.is_for_one_call {
            let task = state.spawn(|_| start_log::log_start(&self.config, self.peers.clone()))?;
            state.services.push(task);
        }
        drop(state);
        drop(hand_over.send(AbortOnDrop::new(self)));
        Ok(())
    }

    /// Writes all queued messages, and ends all streams and tasks.
    ///
    /// From now on [`send`](Self::send) refuses messages, and calls to and from peers fail. Messages that cannot be written within the
    /// [stop timeout](crate::transport::Timeouts::stop) are lost. The handler receives an event for them before this
    /// returns. If several callers stop the transport, all of them wait until it has stopped.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime with time enabled. With a [`Driver`](crate::transport::Driver), use
    /// `driver.handle().block_on(transport.stop())`.
    pub async fn stop(&self) {
        let _stopping = self.tasks.stopping.lock().await;
        let (mut tasks, answering) = self.close(Close::WhenWritten);
        // On a duplex connection, the reading task also writes the answers. It ends after it has written them.
        for (peer, reader) in answering {
            if !self.peers.find(peer).is_some_and(|peer| peer.answers.is_open()) {
                reader.abort();
            }
        }
        let ending = async { while tasks.join_next().await.is_some() {} };
        let _ = timeout(self.config.timeouts.stop, ending).await;
        tasks.shutdown().await;
    }

    /// Stops the transport without waiting, as a crash would. Use it in a `Drop`.
    ///
    /// The ports of [`serve`](Self::serve) and [`listen`](Self::listen) are free when this returns. Queued messages are lost.
    /// The connections close when the runtime runs next, and the handler may still get events until then.
    /// A later [`stop`](Self::stop) does not wait for that.
    pub fn abort(&self) {
        drop(self.close(Close::AtOnce));
    }

    /// Closes the ports and the queues. Returns the tasks, and the readers that may still have to write answers.
    fn close(&self, close: Close) -> (JoinSet<()>, Vec<(MemberId, AbortHandle)>) {
        let mut answering = Vec::new();
        let (tasks, phase) = {
            let mut state = self.tasks.state();
            for (peer, [msgapp, others @ ..]) in std::mem::take(&mut state.readers) {
                others.iter().for_each(AbortHandle::abort);
                match self.config.is_duplex {
                    true => answering.push((peer, msgapp)),
                    false => msgapp.abort(),
                }
            }
            std::mem::take(&mut state.services).iter().for_each(AbortHandle::abort);
            std::mem::take(&mut state.ports).iter().for_each(Port::close);
            let phase = std::mem::replace(&mut state.phase, Phase::Stopped);
            (std::mem::take(&mut state.tasks), phase)
        };
        if let Phase::Started { context, .. } = &phase {
            context.slots.clear();
            context.parted_snapshots.clear();
        }
        // Drop the context outside of the lock. This may drop the handler, which may hold this transport.
        drop(phase);
        self.handlers.close();
        for peer in self.peers.receivers() {
            peer.close(close);
        }
        (tasks, answering)
    }
}

/// Aborts a running transport when it is dropped. A task holds it, so it does not keep the transport alive.
///
/// A handler often holds its transport. After the runtime has ended, that cycle would keep the port and the handler for ever.
struct AbortOnDrop<M: TransportMessage> {
    tasks: Weak<Tasks<M>>,
    /// The transport, with an empty set of tasks.
    parts: Transport<M>,
}

impl<M: TransportMessage> AbortOnDrop<M> {
    fn new(transport: &Transport<M>) -> Self {
        let parts = Transport { tasks: Arc::default(), ..transport.clone() };
        Self { tasks: Arc::downgrade(&transport.tasks), parts }
    }
}

impl<M: TransportMessage> Drop for AbortOnDrop<M> {
    fn drop(&mut self) {
        // `stop` ends the task too, and must still write the queued messages.
        if let Some(tasks) = self.tasks.upgrade().filter(|it| it.running().is_ok()) {
            Transport { tasks, ..self.parts.clone() }.abort();
        }
    }
}
