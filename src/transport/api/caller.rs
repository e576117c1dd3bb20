//! The caller's side: the methods of the transport, and the task that dials a peer and carries the calls to it.
//!
//! `calls/link.rs` holds the open calls, and `calls/duplex.rs` has the socket.

use super::tasks::Phase;
use crate::transport::calls::Call;
use crate::transport::calls::duplex::Duplex;
use crate::transport::calls::frame::{Head, class_of};
use crate::transport::calls::handlers::{ERROR_BYTES_MAX, Handler, answer, outcome};
use crate::transport::calls::inbox::{Inbox, Received};
use crate::transport::calls::link::{Link, ORDERED, Ordered, Sink, check_length};
use crate::transport::calls::replies::OpenCalls;
use crate::transport::connections::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Reporter;
use crate::transport::protocol::identity::Process;
use crate::transport::protocol::request::{calls_request, check_calls_response};
use crate::transport::report::call_error::{CallError, CallErrorKind, NAME_BYTES_MAX, Texts};
use crate::transport::{ConnectionError, PeerUrl, Purpose, Transport, TransportMessage};
use crate::{GroupId, MemberId};
use bytes::Bytes;
use std::error::Error;
use std::future::{Future, poll_fn};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{self, Instant};

impl<M: TransportMessage> Transport<M> {
    /// Sets the handler for the [calls](Self::call) with this name. It replaces an earlier one.
    ///
    /// The handler runs in a task on the transport's runtime. If this member calls itself, it runs in the caller's task.
    /// The handler must not block. Its future is dropped if the caller gives up or the connection breaks. The caller
    /// gets the text of an error. Names that begin with `raftwire.` belong to the adapters.
    ///
    /// The futures of a handler are not polled while 64 MiB of its answers wait to be written to the same caller. A
    /// handler that holds the transport forms a reference cycle, which [`stop`](Self::stop) breaks.
    pub fn answer_calls<H, F>(&self, name: &str, handler: H)
    where
        H: Fn(Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Bytes, Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        self.handlers.set(name, &Handler::Task(Arc::new(move |call| Box::pin(handler(call)))));
    }

    /// Sets a handler that gets its calls in the order of their arrival, in the task of their connection.
    ///
    /// The handler must not block. It may call [`Call::answer`] after it has returned.
    /// Requests of up to 2 KiB share one buffer, so a kept request keeps that buffer allocated.
    #[doc(hidden)]
    pub fn answer_ordered_calls(&self, name: &str, handler: impl Fn(Call) + Send + Sync + 'static) {
        self.handlers.set(name, &Handler::Ordered(Arc::new(handler)));
    }

    /// Sends `request` to the [handler](Self::answer_calls) `name` of `peer`, and returns its answer.
    ///
    /// The handler runs at most once. Dropping this future cancels the call, and so does the `timeout`. With
    /// `Duration::MAX` a call still fails once the peer is silent for the [read timeout](crate::transport::Timeouts::read).
    /// `peer` may be a peer, a remote, or this member itself.
    ///
    /// All calls to a peer share one connection, which the first call opens. If nothing arrives on it, new calls open another one.
    /// Calls run at the same time, in any order, and delay no raft message.
    /// Requests and answers alternate, so that a short one does not wait for a much longer one.
    /// Requests of up to 16 KiB, of up to 1 MiB, and larger ones have a window each.
    /// A call waits if the unanswered requests of its size have 16 MiB, 32 MiB, or four times
    /// [`call_bytes_max`](crate::transport::TransportConfig::call_bytes_max). Each request counts 1 KiB more than its length.
    ///
    /// ```
    /// # use raftwire::transport::{Driver, Transport, TransportConfig};
    /// # use raftwire::{ClusterId, MemberId, raftpb::Message};
    /// # use std::{net::TcpListener, sync::Arc, time::Duration};
    /// # let driver = Driver::start()?;
    /// # let [one, two] = [1, 2].map(|id| Transport::new(TransportConfig::new(MemberId(id), ClusterId(7))).unwrap());
    /// # for member in [&one, &two] {
    /// #     member.start(Arc::new(|_, _: Message| {}), driver.handle())?;
    /// # }
    /// # let listener = TcpListener::bind("127.0.0.1:0")?;
    /// # one.add_peer(MemberId(2), &[format!("http://{}", listener.local_addr()?).parse()?])?;
    /// # two.serve(listener)?;
    /// two.answer_calls("greet", |call| async move {
    ///     Ok(format!("hello, {}", str::from_utf8(&call.request)?).into())
    /// });
    ///
    /// let call = one.call(MemberId(2), "greet", "world".into(), Duration::from_secs(60));
    /// // Within tokio, use `call.await`.
    /// assert_eq!(driver.handle().block_on(call)?, "hello, world");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError::may_have_run`] tells whether it is safe to repeat the call.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime with time enabled.
    pub async fn call(
        &self,
        peer: MemberId,
        name: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.call_in(GroupId(0), peer, name, request, timeout).await
    }

    /// Makes a [`call`](Self::call) whose handler learns `group`. The transport need not have groups.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub async fn call_in(
        &self,
        group: GroupId,
        peer: MemberId,
        name: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let mut may_have_run = false;
        let call = self.call_without_timeout(group, peer, name, request, &mut may_have_run);
        let result = time::timeout(timeout, call).await;
        let result = result.unwrap_or(Err(CallErrorKind::Timeout(timeout)));
        result.map_err(|kind| self.call_error(peer, name, kind, may_have_run))
    }

    /// Begins a call that overtakes no earlier ordered call to this peer and group. Returns its id.
    ///
    /// `sink` later gets `token` and the result, in the task of the connection. An answer of up to 2 KiB shares its memory with
    /// others. The call has no timeout: see [`withdraw_call`](Self::withdraw_call).
    ///
    /// # Errors
    ///
    /// The call has not begun. If earlier calls wait for a silent connection, withdraw them, and begin them again.
    #[doc(hidden)]
    pub fn begin_ordered_call(
        &self,
        (to, group): (MemberId, GroupId),
        name: &str,
        request: Bytes,
        (sink, token): (&Sink, u64),
    ) -> Result<u64, CallErrorKind> {
        self.check_call(name, &request)?;
        let peer = self.peers.receiver(to).ok_or(ConnectionError::Stopped)?;
        let link = self.link(&peer);
        let links = lock(&peer.calls.links);
        let older = links.iter().filter(|it| it.as_ptr() != Arc::as_ptr(&link));
        if older.filter_map(Weak::upgrade).any(|it| it.has_unsent(group)) {
            return Err(ConnectionError::Replaced.into());
        }
        // Take the id under the lock, so that ordered calls are queued in the order of their ids.
        let id = ORDERED | peer.calls.last_ordered.fetch_add(1, Ordering::Relaxed);
        link.begin(id, name, request, Ordered { group, sink: sink.clone(), token })?;
        Ok(id)
    }

    /// Withdraws an ordered call if its handler cannot have run, and returns whether it has done so. The sink then gets no result.
    ///
    /// With `cancels`, any other call is canceled.
    #[doc(hidden)]
    #[must_use]
    pub fn withdraw_call(
        &self,
        (to, group): (MemberId, GroupId),
        id: u64,
        (sink, token): (&Sink, u64),
        cancels: bool,
    ) -> bool {
        let Some(peer) = self.peers.receiver(to) else { return false };
        let (links, caller) =
            (lock(&peer.calls.links), Ordered { group, sink: sink.clone(), token });
        links.iter().filter_map(Weak::upgrade).any(|link| link.withdraw(id, &caller, cancels))
    }

    /// Completes the error of a call.
    #[doc(hidden)]
    #[must_use]
    pub fn call_error(
        &self,
        peer: MemberId,
        name: &str,
        kind: CallErrorKind,
        may_have_run: bool,
    ) -> CallError {
        let (kind, circumstances) = match &kind {
            CallErrorKind::Connection(error) => match **error {
                ConnectionError::Stopped if self.takes_calls() => {
                    (CallErrorKind::UnknownPeer, String::new())
                }
                ConnectionError::Stopped => (CallErrorKind::Stopped, String::new()),
                _ => (kind.clone(), self.circumstances(peer, error)),
            },
            _ => (kind, String::new()),
        };
        let texts = Box::new(Texts { peer: self.config.names.of(peer), circumstances });
        CallError { peer, kind, may_have_run, name: name.into(), texts }
    }

    fn takes_calls(&self) -> bool {
        matches!(self.tasks.state().phase, Phase::Started { .. })
    }

    fn check_call(&self, name: &str, request: &Bytes) -> Result<(), CallErrorKind> {
        check_length(request, self.config.call_bytes_max)?;
        (name.len() <= NAME_BYTES_MAX).ok_or(CallErrorKind::NameTooLong)
    }

    async fn call_without_timeout(
        &self,
        group: GroupId,
        to: MemberId,
        name: &str,
        request: Bytes,
        may_have_run: &mut bool,
    ) -> Result<Bytes, CallErrorKind> {
        let bytes_max = self.config.call_bytes_max;
        self.check_call(name, &request)?;
        if to == self.config.id {
            self.takes_calls().ok_or(CallErrorKind::Stopped)?;
            let handler = self.handlers.find(name).ok_or(CallErrorKind::NoHandler)?;
            *may_have_run = true;
            let (status, body) = match handler {
                Handler::Task(handler) => {
                    answer(handler, Call { from: to, group, request, reply: None }, bytes_max).await
                }
                Handler::Ordered(handler) => {
                    let calls = OpenCalls::new(bytes_max);
                    handler(calls.open(0, (to, group), request, None));
                    let answer = poll_fn(|cx| {
                        let mut answer = Poll::Pending;
                        calls.take_ready(cx.waker(), |it| answer = Poll::Ready((it.1, it.2)));
                        answer
                    });
                    answer.await
                }
            };
            return outcome(status, body, bytes_max);
        }
        loop {
            let peer = self.peers.receiver(to).ok_or(CallErrorKind::UnknownPeer)?;
            let head = Head::Request { group, name: name.into() };
            let result = self.link(&peer).call(head, request.clone(), may_have_run).await;
            let Err(CallErrorKind::Connection(error)) = &result else {
                return result;
            };
            match **error {
                ConnectionError::Moved | ConnectionError::Replaced if !*may_have_run => {}
                _ => return result,
            }
        }
    }

    /// Returns the link to a peer. Starts a new one if the last one has ended, or has missed a link heartbeat.
    fn link(&self, peer: &Arc<Peer>) -> Arc<Link> {
        let mut last = lock(&peer.calls.link);
        let silence_max = self.config.timeouts.heartbeat * 3 / 2;
        if let Some(link) = last.as_ref().filter(|link| link.takes_calls(silence_max)) {
            return link.clone();
        }
        let refused_at = last.as_ref().and_then(|link| link.refused_at());
        let link = last.insert(Arc::new(Link::new())).clone();
        let mut links = lock(&peer.calls.links);
        links.retain(|it| it.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        drop((links, last));
        // If the transport does not run, the task is dropped, which ends the link. Its sinks must run outside of the lock.
        let (hand_over, handed_over) = oneshot::channel::<LinkTask>();
        let _ = self.tasks.state().spawn(|context| async move {
            if let Ok(task) = handed_over.await {
                task.run(context, refused_at).await;
            }
        });
        drop(hand_over.send(LinkTask { link: link.clone(), peer: peer.clone() }));
        link
    }
}

/// The task yields after it has read this many answers.
///
/// The woken callers can then send their next calls, so that both nodes work at the same time.
/// Without a limit, each node is idle while the other works. A limit of 32 was slower, because it needs more system calls.
const ANSWERS_PER_POLL: usize = 64;

/// Carries the calls of a link. Dropping this ends the link, because the task may be aborted at any time.
struct LinkTask {
    link: Arc<Link>,
    peer: Arc<Peer>,
}

impl LinkTask {
    async fn run<M: 'static>(self, context: Arc<TaskContext<M>>, refused_at: Option<Instant>) {
        let Self { link, peer } = &self;
        let carrying = async {
            // Otherwise callers that retry would dial a dead peer in a tight loop.
            if let Some(at) = refused_at {
                let pause = context.config.redial.wait_min.saturating_sub(at.elapsed());
                let wakes = peer.contact().wakes();
                peer.pause(pause, wakes).await;
            }
            let mut why = ConnectionError::NoUrl.into();
            let urls = peer.contact().urls();
            for url in urls {
                why = match peer.while_at(&url, self.carry(&context, &url)).await {
                    Ok(Err(not_opened)) => not_opened,
                    Ok(Ok(error)) | Err(error) => return error.into(),
                };
                if let CallErrorKind::Connection(error) = &why {
                    context.report_refused_calls(peer, &url, error);
                }
                peer.contact().skip(&url);
            }
            why
        };
        let occupant = peer.contact().process();
        let interrupted = |peer: &Peer| match () {
            () if peer.is_cut() => Some(ConnectionError::Cut),
            () if peer.is_closed() => Some(ConnectionError::Stopped),
            // The dial may hang at the address of a replaced process. End it, so that the waiting calls dial again.
            () => (link.is_dialing() && peer.contact().is_superseded(occupant))
                .then_some(ConnectionError::Moved),
        };
        link.end(peer.unless(interrupted, carrying).await.unwrap_or_else(Into::into));
    }

    /// Opens the connection and runs it. Returns why it ended, or an error if it did not open.
    async fn carry<M: 'static>(
        &self,
        context: &TaskContext<M>,
        url: &PeerUrl,
    ) -> Result<ConnectionError, CallErrorKind> {
        let (Self { link, peer }, config) = (self, &context.config);
        let mut client = HttpClient::dial_for(Purpose::Upgrade, context, peer, url).await?;
        let request = calls_request(&context.identity, peer.id, url, config.call_bytes_max);
        let response = client.get(&request, &config.head, config.timeouts.head).await?;
        let text = match response.status {
            101 => Vec::new(),
            _ => client.text(&response, config.timeouts.head).await.0,
        };
        let bytes_max =
            check_calls_response(&response, &text, &context.identity)?.min(config.call_bytes_max);
        let process = Process::of(&response.headers);
        // A replaced process answers at the address again, so record it as the peer.
        // Otherwise every new link would end at once, and the caller would dial in a tight loop.
        if peer.contact().is_superseded(process) {
            peer.contact().found(url, process);
        }
        peer.contact().succeeded(Reporter::Calls);
        link.open(bytes_max);
        let mut duplex = Duplex::new(client.socket, client.received, config, peer.receipts.clone());
        let mut inbox = Inbox::new(bytes_max.max(ERROR_BYTES_MAX));
        // The length of an incomplete frame, which each poll sees again.
        let mut known_bytes = 0;
        let error = poll_fn(|cx| {
            if link.should_yield() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let mut has_bytes = false;
            let read = duplex.read(cx, ANSWERS_PER_POLL, |input| {
                has_bytes |= std::mem::replace(&mut known_bytes, input.len()) != input.len();
                let received = inbox.decode(input, |bytes| {
                    if class_of(bytes) > 1 {
                        link.offer_spare_lanes();
                    }
                    Some(())
                })?;
                known_bytes = 0;
                if let Received::Whole { .. } = received {
                    peer.calls.answered.fetch_add(1, Ordering::Relaxed);
                }
                link.receive(received)
            });
            if has_bytes {
                link.heard();
            }
            if link.end_if_retired() {
                return Poll::Ready(ConnectionError::Replaced);
            }
            let waker = cx.waker();
            let result = read.and_then(|has_more| {
                let written = duplex.write(cx, |out| link.encode(out, waker));
                // Ignore a write error until all received answers are delivered. A later poll fails again.
                written.or_else(|error| has_more.ok_or(error))
            });
            result.err().map_or(Poll::Pending, Poll::Ready)
        });
        let (Ok(error) | Err(error)) = peer.until_superseded(process, error).await;
        Ok(error)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for LinkTask {
    fn drop(&mut self) {
        self.link.end(CallErrorKind::Stopped);
    }
}
