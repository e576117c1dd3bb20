//! Starts and ends the tasks of a transport.

pub(crate) mod driver;
pub(crate) mod resting;
#[cfg(feature = "tracing")]
pub(crate) mod start_log;

use crate::MemberId;
use crate::transport::accept::{Port, serve_connection};
use crate::transport::context::TaskContext;
use crate::transport::dial::probe::Prober;
use crate::transport::peer::Peer;
use crate::transport::pipeline::writer::PipelineWriter;
use crate::transport::send::{Close, PipelineLane};
use crate::transport::streams::StreamReader;
use crate::transport::streams::push::push_streams;
use crate::transport::{BoxSocket, StreamKind, TransportError, TransportMessage, lock};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};

/// The tasks of a transport. Dropping this aborts them.
pub(crate) struct Tasks<M> {
    state: Mutex<TaskState<M>>,
    /// Locked while the transport stops.
    pub(crate) stopping: tokio::sync::Mutex<()>,
}

pub(crate) struct TaskState<M> {
    pub(crate) phase: Phase<M>,
    pub(crate) tasks: JoinSet<()>,
    /// The tasks that accept connections, and the one that forgets members.
    pub(crate) services: Vec<AbortHandle>,
    pub(crate) ports: Vec<Port>,
    /// The tasks that dial the peers, to receive their streams and to probe them. The reader of `msgapp` is first.
    pub(crate) readers: BTreeMap<MemberId, [AbortHandle; 3]>,
}

pub(crate) enum Phase<M> {
    New,
    Started { context: Arc<TaskContext<M>>, runtime: Handle },
    Stopped,
}

impl<M> Default for Tasks<M> {
    fn default() -> Self {
        let state = TaskState {
            phase: Phase::New,
            tasks: JoinSet::new(),
            services: Vec::new(),
            ports: Vec::new(),
            readers: BTreeMap::new(),
        };
        Self { state: Mutex::new(state), stopping: tokio::sync::Mutex::default() }
    }
}

impl<M> Drop for TaskState<M> {
    fn drop(&mut self) {
        self.ports.iter().for_each(Port::close);
    }
}

impl<M> Tasks<M> {
    pub(crate) fn state(&self) -> MutexGuard<'_, TaskState<M>> {
        lock(&self.state)
    }

    pub(crate) fn running(&self) -> Result<(Arc<TaskContext<M>>, Handle), TransportError> {
        match &self.state().phase {
            Phase::New => Err(TransportError::NotStarted),
            Phase::Started { context, runtime } => Ok((context.clone(), runtime.clone())),
            Phase::Stopped => Err(TransportError::Stopped),
        }
    }
}

impl<M: TransportMessage> Tasks<M> {
    /// Starts a task that calls the embedder when it is dropped.
    ///
    /// A runtime that has ended drops a new task at once, and the embedder's code may then need the lock of the tasks.
    /// So this method passes the task to the runtime only after it has released that lock.
    pub(crate) fn spawn_unlocked<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(Arc<TaskContext<M>>) -> F,
    ) -> Result<(), TransportError> {
        let (context, _) = self.running()?;
        let (hand_over, handed_over) = oneshot::channel::<Box<F>>();
        self.state().spawn(|_| async {
            if let Ok(task) = handed_over.await {
                Pin::from(task).await;
            }
        })?;
        drop(hand_over.send(Box::new(task(context))));
        Ok(())
    }

    /// Ends the tasks and streams of the members that `remove` returns.
    ///
    /// `remove` runs under the lock of the tasks, so that `add_peer` cannot come in between.
    pub(crate) fn end_peers<P: IntoIterator<Item = Arc<Peer>>>(
        &self,
        remove: impl FnOnce() -> P,
        close: Close,
    ) {
        let mut state = self.state();
        let peers = Vec::from_iter(remove());
        let dialers = peers.iter().filter_map(|peer| state.readers.remove(&peer.id));
        dialers.flatten().for_each(|task| task.abort());
        drop(state);
        peers.iter().for_each(|peer| peer.close(close));
    }

    /// Serves an accepted connection in a new task.
    #[cfg_attr(not(feature = "tls-no-provider"), expect(unused, reason = "only TLS needs them"))]
    pub(crate) fn serve(
        &self,
        socket: BoxSocket,
        from: Option<SocketAddr>,
        is_unix: bool,
        adds_tls: bool,
    ) -> Result<(), TransportError> {
        self.state().spawn(|context| {
            let is_peer = is_unix || from.is_some_and(|from| context.peers.have_address(from.ip()));
            let is_reader = from.is_some_and(|from| context.peers.have_reader_at(from.ip()));
            let mut slot = context.slots.take(from, is_peer, is_reader);
            async move {
                #[cfg(feature = "tls-no-provider")]
                let Some(socket) = context.secure(socket, &mut slot, adds_tls).await else {
                    return;
                };
                serve_connection(context, socket, slot).await;
            }
        })?;
        Ok(())
    }
}

impl<M: TransportMessage> TaskState<M> {
    pub(crate) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        task: impl FnOnce(Arc<TaskContext<M>>) -> F,
    ) -> Result<AbortHandle, TransportError> {
        // Remove the tasks that have ended.
        while self.tasks.try_join_next().is_some() {}
        match &self.phase {
            Phase::New => Err(TransportError::NotStarted),
            Phase::Started { context, runtime } => {
                Ok(self.tasks.spawn_on(task(context.clone()), runtime))
            }
            Phase::Stopped => Err(TransportError::Stopped),
        }
    }

    /// Starts the tasks that dial a peer.
    pub(crate) fn spawn_peer(&mut self, peer: &Arc<Peer>) -> Result<(), TransportError> {
        let [msgapp, message] = StreamKind::ALL.map(|kind| {
            let peer = peer.clone();
            self.spawn(|context| StreamReader { context, peer, kind }.run())
        });
        let prober = self.spawn(|context| Prober::new(context, peer.clone()).run())?;
        self.readers.insert(peer.id, [msgapp?, message?, prober]);
        let has_dialect = matches!(&self.phase, Phase::Started { context, .. } if context.identity.dialect.is_some());
        for kind in StreamKind::ALL.into_iter().filter(|_| has_dialect) {
            // The task ends with the peer, after it has written what is queued.
            peer.add_writer(self.spawn(|context| push_streams(context, peer.clone(), kind))?);
        }
        self.spawn_pipeline(peer)
    }

    /// Starts the writers of a pipeline, unless they run. They end once the peer is closed.
    pub(crate) fn spawn_pipeline(&mut self, peer: &Arc<Peer>) -> Result<(), TransportError> {
        if peer.has_writers.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        for lane in PipelineLane::ALL {
            // Open the lane now, so that `send` succeeds before the task runs.
            let (hand_over, handed_over) = oneshot::channel();
            let mut opened = None;
            let task = self.spawn(|context| {
                let writer = PipelineWriter { context, peer: peer.clone(), lane };
                opened = writer.attach();
                writer.run(handed_over)
            })?;
            peer.add_writer(task);
            if let Some(opened) = opened
                && let Err(opened) = hand_over.send(opened)
            {
                // The runtime has ended. The handler must not run here, because the caller holds the lock.
                opened.discard();
            }
        }
        Ok(())
    }
}
