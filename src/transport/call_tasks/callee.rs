//! The callee's side: reads the requests of one connection, runs their handlers, and writes the answers.
//!
//! `accept` has answered the upgrade, and `calls/handlers.rs` has the handlers.

use crate::MemberId;
use crate::transport::calls::duplex::Duplex;
use crate::transport::calls::frame::{CLASSES, FrameHead, KNOWS_SPARE, Status};
use crate::transport::calls::handlers::{CallHandler, answer};
use crate::transport::calls::inbox::{Arrived, Inbox, NoFrame, detach};
use crate::transport::calls::outbox::Outbox;
use crate::transport::calls::replies::OpenCalls;
use crate::transport::calls::room::{Backlog, CALLS_MAX, Unwritten};
use crate::transport::calls::{Call, PeerCalls};
use crate::transport::context::TaskContext;
use crate::transport::peer::contact::Membership;
use crate::transport::{BoxSocket, ConnectionError, lock};
use bytes::{Bytes, BytesMut};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem::{replace, take};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::task::{Context, Poll, ready};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::JoinSet;

/// After each poll, the list of arrived calls shrinks to this capacity.
const KEPT_CALLS_MAX: usize = 1024;

const SAME_ID: NoFrame = NoFrame::Invalid("two calls have the same id");

/// Answers the calls of `from` until the connection ends. Dropping this future aborts their handlers.
///
/// `bytes_max` is the limit of both members.
pub(crate) async fn serve_calls<M>(
    context: &TaskContext<M>,
    from: MemberId,
    bytes_max: usize,
    (socket, received): (BoxSocket, BytesMut),
) -> ConnectionError {
    static ACCEPTED: AtomicU64 = AtomicU64::new(0);
    let number = ACCEPTED.fetch_add(1, SeqCst);
    let progress = context.peers.find(from).map(|peer| peer.progress.clone()).unwrap_or_default();
    let mut duplex = Duplex::new(socket, received, &context.config, progress);
    let mut callee = Callee {
        context,
        from,
        bytes_max,
        number,
        has_request: false,
        handler: None,
        arrived: Vec::new(),
        ordered: OpenCalls::new(bytes_max, true),
        inbox: Inbox::new(bytes_max),
        outbox: Outbox::default(),
        running: BTreeMap::new(),
        tasks: JoinSet::new(),
    };
    poll_fn(|cx| callee.poll_once(&mut duplex, cx).err().map_or(Poll::Pending, Poll::Ready)).await
}

/// The answer of a handler. `None` if the call was canceled first.
type Answer = Option<(Status, Bytes, Unwritten)>;

struct Callee<'a, M> {
    context: &'a TaskContext<M>,
    from: MemberId,
    bytes_max: usize,
    /// Later connections have higher numbers.
    number: u64,
    has_request: bool,
    /// The name and the handler of the last request in this poll. The next request usually has the same.
    handler: Option<(Arc<str>, CallHandler)>,
    /// The ordered calls that were read, and not yet passed to `handler`.
    arrived: Vec<Call>,
    ordered: OpenCalls,
    inbox: Inbox<OwnedSemaphorePermit>,
    outbox: Outbox<Option<Unwritten>>,
    /// The calls that have a task. Dropping a sender cancels its call. The map is sorted, so that a simulation repeats exactly.
    running: BTreeMap<u64, Option<oneshot::Sender<()>>>,
    tasks: JoinSet<(u64, Answer)>,
}

impl<M> Callee<'_, M> {
    /// Reads requests, collects answers and writes them. The timers of `duplex` also wake the task, so it notices a removed caller.
    fn poll_once(
        &mut self,
        duplex: &mut Duplex,
        cx: &mut Context<'_>,
    ) -> Result<(), ConnectionError> {
        let TaskContext { peers, .. } = self.context;
        if peers.membership(self.from) == Membership::Removed {
            return Err(ConnectionError::Stopped);
        }
        if peers.receiver(self.from).is_some_and(|caller| caller.is_cut()) {
            return Err(ConnectionError::Cut);
        }
        let peer = peers.find(self.from);
        self.collect_ordered(cx);
        // Read all received frames first, so that a cancellation takes effect before the handler sees its call.
        let calls = peer.as_ref().map(|peer| &peer.calls);
        duplex.read(cx, usize::MAX, |input| self.receive(input, calls))?;
        self.pass_on_ordered(calls);
        self.arrived.shrink_to(KEPT_CALLS_MAX);
        if let Some(peer) = peer.filter(|_| take(&mut self.has_request)) {
            peer.record_request();
        }
        while let Poll::Ready(Some(ended)) = self.tasks.poll_join_next(cx) {
            let (id, answer) = ended.map_err(|_| ConnectionError::Panicked)?;
            match answer.filter(|_| matches!(self.running.get(&id), Some(Some(_)))) {
                Some((status, body, unwritten)) => {
                    self.outbox.push(id, FrameHead::Answer(status), body, Some(unwritten));
                }
                None => self.outbox.cancel(id),
            }
            self.running.remove(&id);
        }
        duplex.write(cx, |out| {
            self.ordered.take_frames(out);
            self.outbox.encode(out, |_| {});
        })
    }

    fn collect_ordered(&mut self, cx: &Context<'_>) {
        self.ordered.take_ready(cx.waker(), |(id, status, body, unwritten)| {
            self.outbox.push(id, FrameHead::Answer(status), body, Some(unwritten));
        });
    }

    /// Passes the collected ordered calls to their handler as one batch. The next request looks up its handler again.
    fn pass_on_ordered(&mut self, peer: Option<&PeerCalls>) {
        let handler = self.handler.take().filter(|_| !self.arrived.is_empty());
        let Some((_, CallHandler::Ordered(handler))) = handler else { return };
        let mut newest = peer.map(|it| lock(&it.newest_ordered));
        if newest.as_ref().is_none_or(|newest| **newest <= self.number) {
            newest.iter_mut().for_each(|newest| **newest = self.number);
            return handler(self.arrived.drain(..));
        }
        // The caller has switched to a newer connection. Refuse these calls, because later calls may already have run.
        for id in self.arrived.drain(..).filter_map(|call| Some(call.reply?.id)) {
            if self.ordered.cancel(id) {
                self.outbox.push(id, FrameHead::Answer(Status::Busy), Bytes::new(), None);
            }
        }
    }

    /// Handles one frame. Each request that has begun gets exactly one answer or cancellation.
    fn receive(&mut self, input: &mut &[u8], peer: Option<&PeerCalls>) -> Result<(), NoFrame> {
        let room = peer.map_or(&self.context.unknown_callers, |peer| &peer.room);
        if self.outbox.len() > CALLS_MAX {
            return Err(NoFrame::Invalid("the caller does not read its answers"));
        }
        match self.inbox.decode(input, |bytes| room.windows.try_take(bytes))? {
            Arrived::Nothing => {}
            Arrived::Whole { id, head: FrameHead::Request { group, name }, body } => {
                if self.handler.as_ref().is_none_or(|(last, _)| *last != name) {
                    self.pass_on_ordered(peer);
                    let found = self.context.call_handlers.find(&name);
                    self.handler = found.map(|handler| (name.clone(), handler));
                }
                // `OpenCalls::open` rejects a duplicate id itself, so an accepted ordered call needs no check here.
                let is_ordered = matches!(self.handler, Some((_, CallHandler::Ordered(_))));
                if self.running.contains_key(&id)
                    || (!(is_ordered && body.is_some()) && self.ordered.contains(id))
                {
                    return Err(SAME_ID);
                }
                let mut refuse = |status| {
                    self.outbox.push(id, FrameHead::Answer(status), Bytes::new(), None);
                    Ok(())
                };
                let Some((_, handler)) = &self.handler else {
                    return refuse(Status::NoHandler);
                };
                let Some((request, window)) = body else {
                    return refuse(Status::Busy);
                };
                self.has_request = true;
                let CallHandler::Task(handler) = handler else {
                    let call = self.ordered.open(id, (self.from, group), request, Some(window));
                    self.arrived.push(call.ok_or(SAME_ID)?);
                    return Ok(());
                };
                let (cancel, canceled) = oneshot::channel();
                self.running.insert(id, Some(cancel));
                let call = Call { from: self.from, group, request: detach(request), reply: None };
                let answering = answer(handler.clone(), call, self.bytes_max);
                let answering = run(answering, room.backlog(name), canceled);
                self.tasks.spawn(async move {
                    let _window = window;
                    (id, answering.await)
                });
            }
            Arrived::Whole { .. } => {
                return Err(NoFrame::Invalid("the caller sent an answer"));
            }
            Arrived::Cancel { id, was_partial } => {
                if let Some(cancel) = self.running.get_mut(&id) {
                    *cancel = None;
                } else if was_partial
                    || self.ordered.cancel(id)
                    // An answer of up to 16 KiB is cheaper to send than to find and remove.
                    || (1..CLASSES).any(|it| self.outbox.remove(it, id).is_some())
                    || (id == KNOWS_SPARE && !replace(&mut self.outbox.has_spare_lanes, true))
                {
                    self.outbox.cancel(id);
                }
            }
        }
        Ok(())
    }
}

/// Runs a handler until it has answered or the call is canceled. The handler waits while its backlog is full.
async fn run(
    answering: impl Future<Output = (Status, Bytes)>,
    backlog: Arc<Backlog>,
    mut canceled: oneshot::Receiver<()>,
) -> Answer {
    let (mut answering, mut drained) = (pin!(answering), pin!(backlog.drained.notified()));
    poll_fn(|cx| {
        if Pin::new(&mut canceled).poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        while backlog.is_full() {
            ready!(drained.as_mut().poll(cx));
            drained.set(backlog.drained.notified());
        }
        let (status, body) = ready!(answering.as_mut().poll(cx));
        let unwritten = backlog.clone().add(body.len());
        Poll::Ready(Some((status, body, unwritten)))
    })
    .await
}
