//! Sends a `MsgSnap` and its database, and reports the outcome.

use super::{send_parts, send_whole};
use crate::buf::WriteQueue;
use crate::codec::message;
use crate::raftpb::{MessageType, RaftMessage};
use crate::transport::context::TaskContext;
use crate::transport::handler::snapshot_body::Source;
use crate::transport::peer::Peer;
use crate::transport::peer::snapshot_places::SnapshotPlace;
use crate::transport::report::event::LogDetails;
use crate::transport::{
    ConnectionError, Event, SendError, SnapshotBody, TransportConfig, TransportMessage,
};
use crate::{GroupId, MemberId};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, interval};

/// How often a request checks whether its peer is [cut](crate::transport::Transport::cut_peer).
const CUT_CHECK: Duration = Duration::from_millis(100);

/// A snapshot that [`send_snapshot_in`](crate::transport::Transport::send_snapshot_in) has accepted.
#[derive(Clone, Debug)]
pub struct SentSnapshot {
    cancel: Arc<Notify>,
    outcome: watch::Receiver<Option<Result<(), Arc<ConnectionError>>>>,
}

impl SentSnapshot {
    /// Stops sending this snapshot, so that it is [lost](Event::SnapshotLost). The peer discards what it has received.
    ///
    /// A peer that has already received all of it may still keep it. Nothing happens once there is an outcome.
    pub fn cancel(&self) {
        self.cancel.notify_one();
    }

    /// Waits until the peer has accepted the snapshot. The handler still gets its event.
    ///
    /// # Errors
    ///
    /// The snapshot is lost.
    pub async fn outcome(&self) -> Result<(), Arc<ConnectionError>> {
        let mut outcome = self.outcome.clone();
        let known = outcome.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
        known.unwrap_or_else(|| Err(Arc::new(ConnectionError::Stopped)))
    }
}

/// A snapshot that was accepted and is not sent.
pub(crate) struct SnapshotRequest {
    peer: Arc<Peer>,
    group: GroupId,
    /// The length of the message, and the message.
    envelope: WriteQueue,
    body: SnapshotBody,
    place: SnapshotPlace,
    cancel: Arc<Notify>,
    outcome: watch::Sender<Option<Result<(), Arc<ConnectionError>>>>,
}

/// Where a snapshot goes.
pub(super) struct Target<'a, M> {
    pub(super) context: &'a TaskContext<M>,
    pub(super) peer: &'a Peer,
    pub(super) group: GroupId,
}

impl SnapshotRequest {
    pub(crate) fn new<M: RaftMessage>(
        peer: Arc<Peer>,
        group: GroupId,
        message: &M,
        body: SnapshotBody,
        config: &TransportConfig,
    ) -> Result<(Self, SentSnapshot), SendError> {
        if message.head().message_type != MessageType::SNAP {
            return Err(SendError::WrongMethod);
        }
        if group != GroupId(0) && !config.has_groups {
            return Err(SendError::NoGroups);
        }
        let mut envelope = WriteQueue::new();
        let mut encoder = message::Encoder::new(config.codec.clone());
        encoder.encode(message, &mut envelope).map_err(SendError::Encode)?;
        let place = peer.snapshot_places.take(envelope.len()).ok_or(SendError::QueueFull)?;
        let (cancel, outcome) = (Arc::new(Notify::new()), watch::Sender::new(None));
        let sent = SentSnapshot { cancel: cancel.clone(), outcome: outcome.subscribe() };
        Ok((Self { peer, group, envelope, body, place, cancel, outcome }, sent))
    }

    /// Sends the snapshot and reports the outcome, even if the task is aborted before it runs.
    pub(crate) fn run<M: TransportMessage>(
        self,
        context: Arc<TaskContext<M>>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let Self { peer, group, envelope, body, place, cancel, outcome } = self;
        let report = OutcomeGuard {
            context: context.clone(),
            peer: peer.id,
            group,
            place: Some(place),
            is_written: false,
        };
        async move {
            // Moves all of it into the task.
            let mut report = report;
            let target = Target { context: &context, peer: &peer, group };
            let id = context.snapshots_begun.fetch_add(1, Ordering::Relaxed);
            let transfer = peer.snapshots_sent.start();
            let mut has_parts = false;
            let result = async {
                let waiting = peer.snapshot_places.await_sending(&mut report.place);
                until_stopped(waiting, &peer, &cancel).await?;
                let sending = Box::pin(send(&target, id, envelope, body, &mut has_parts));
                until_stopped(checking_cuts(sending), &peer, &cancel).await?
            };
            let result = result.await;
            match &result {
                Ok(bytes) => {
                    peer.snapshots_sent.add_bytes(*bytes);
                    transfer.succeeded();
                    peer.contact().responded(Instant::now());
                    report.is_written = true;
                }
                Err(error) => {
                    drop(transfer);
                    // The log names an address only if the peer has just one. Otherwise it is unknown which one has failed.
                    let url = <[_; 1]>::try_from(peer.contact().urls()).ok().map(|[only]| only);
                    let details = LogDetails {
                        address: url.as_ref().map(|it| it as _),
                        ..LogDetails::default()
                    };
                    context.emit_with(&Event::NotPosted { peer: peer.id, error }, details);
                }
            }
            // Otherwise the peer would wait for the next part.
            let tells_peer = has_parts && result.is_err() && !peer.is_cut();
            drop(report);
            outcome.send_replace(Some(result.map(drop).map_err(Arc::new)));
            if tells_peer {
                send_parts::cancel(&target, id).await;
            }
        }
    }
}

/// Sends the snapshot in the way that the peer knows. Returns the length of the database.
async fn send<M: TransportMessage>(
    target: &Target<'_, M>,
    id: u64,
    envelope: WriteQueue,
    mut body: SnapshotBody,
    has_parts: &mut bool,
) -> Result<u64, ConnectionError> {
    let Target { context, peer, .. } = *target;
    let (url, opened) = loop {
        let url = peer.contact().url().ok_or(ConnectionError::NoUrl)?;
        let is_built = !matches!(body.source, Source::Later(_));
        let opening = async {
            match context.config.snapshot_limits.sends_parts {
                true => send_parts::open(target, id, &url).await,
                false if is_built => Ok(None),
                false => context.dial(peer, &url).await.map(|_| None),
            }
        };
        // No byte of the body is read yet, so the snapshot can follow a peer that moves.
        let Ok(opened) = peer.while_at(&url, opening).await else { continue };
        *has_parts = matches!(opened, Ok(Some(_)));
        // A peer that does not know the request `wait` gives up if the body takes long to build. Then open the snapshot again.
        if matches!(opened, Ok(None | Some(send_parts::Opened { waits: false, .. })))
            && let Source::Later(build) = body.source
        {
            let start = Instant::now();
            body = build.await.map_err(ConnectionError::Snapshot)?;
            if *has_parts && start.elapsed() > context.config.timeouts.read {
                send_parts::cancel(target, id).await;
                continue;
            }
        }
        break (url, opened);
    };
    // Prefer the process id in the response. The stored id may belong to the peer's previous run.
    let receiver = opened.as_ref().ok().and_then(|opened| opened.as_ref()?.process);
    let process = receiver.or_else(|| peer.contact().process());
    let result = async {
        if let Some(opened) = opened? {
            return send_parts::send(target, id, (opened, url.clone()), envelope, body).await;
        }
        peer.until_moved(&url, send_whole::send(target, &url, envelope, body)).await?
    };
    // Fail if the process is replaced. Otherwise raft would assume that the new process has the snapshot.
    peer.until_superseded(process, result).await?.inspect_err(|_| peer.contact().skip(&url))
}

/// Runs `work`. Stops early if the snapshot is canceled, the peer is removed, the transport stops, or `cut_peer` is called.
async fn until_stopped<T>(
    work: impl Future<Output = T>,
    peer: &Peer,
    cancel: &Notify,
) -> Result<T, ConnectionError> {
    let (mut work, mut closed) = (pin!(work), pin!(peer.closed()));
    let mut canceled = pin!(cancel.notified());
    poll_fn(|cx| {
        if closed.as_mut().poll(cx).is_ready() || peer.is_cut() {
            return Poll::Ready(Err(ConnectionError::Stopped));
        }
        if canceled.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(ConnectionError::Canceled));
        }
        work.as_mut().poll(cx).map(Ok)
    })
    .await
}

/// Runs `sending` with a timer that wakes the task, so that the task notices a call of `cut_peer`.
///
/// A queued snapshot has no timer, because thousands may be queued. It notices that call when it starts to send.
async fn checking_cuts<T>(sending: impl Future<Output = T>) -> T {
    let (mut sending, mut checks) = (pin!(sending), interval(CUT_CHECK));
    poll_fn(|cx| {
        while checks.poll_tick(cx).is_ready() {}
        sending.as_mut().poll(cx)
    })
    .await
}

/// Reports the outcome of a snapshot to the handler when it is dropped.
struct OutcomeGuard<M: 'static> {
    context: Arc<TaskContext<M>>,
    peer: MemberId,
    group: GroupId,
    place: Option<SnapshotPlace>,
    is_written: bool,
}

impl<M: 'static> Drop for OutcomeGuard<M> {
    fn drop(&mut self) {
        // The handler may send the next snapshot at once.
        self.place = None;
        let (peer, group) = (self.peer, self.group);
        self.context.emit(&match self.is_written {
            true => Event::SnapshotWritten { peer, group },
            false => Event::SnapshotLost { peer, group },
        });
    }
}
