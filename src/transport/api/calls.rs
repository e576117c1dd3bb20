//! The methods that make and answer calls. `call_tasks` carries the calls.

use crate::transport::call_tasks::caller::CallerTask;
use crate::transport::calls::Call;
use crate::transport::calls::frame::FrameHead;
use crate::transport::calls::handlers::{CallHandler, answer, outcome};
use crate::transport::calls::link::{CallLink, check_length};
use crate::transport::calls::replies::OpenCalls;
use crate::transport::peer::Peer;
use crate::transport::report::call_error::{CallError, CallErrorKind, NAME_BYTES_MAX};
use crate::transport::{ConnectionError, Transport, TransportMessage, lock};
use crate::{GroupId, MemberId};
use bytes::Bytes;
use std::error::Error;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time;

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
        self.handlers.set(name, &CallHandler::Task(Arc::new(move |call| Box::pin(handler(call)))));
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

    pub(super) fn check_call(&self, name: &str, request: &Bytes) -> Result<(), CallErrorKind> {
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
            self.tasks.running().is_ok().ok_or(CallErrorKind::Stopped)?;
            let handler = self.handlers.find(name).ok_or(CallErrorKind::NoHandler)?;
            *may_have_run = true;
            let (status, body) = match handler {
                CallHandler::Task(handler) => {
                    answer(handler, Call { from: to, group, request, reply: None }, bytes_max).await
                }
                CallHandler::Ordered(handler) => {
                    let calls = OpenCalls::new(bytes_max, false);
                    handler(Vec::from_iter(calls.open(0, (to, group), request, None)).drain(..));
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
            let head = FrameHead::Request { group, name: name.into() };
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
    pub(super) fn link(&self, peer: &Arc<Peer>) -> Arc<CallLink> {
        let mut last = lock(&peer.calls.link);
        if let Some(link) = last.as_ref().filter(|link| link.takes_calls()) {
            return link.clone();
        }
        let refused_at = last.as_ref().and_then(|link| link.refused_at());
        let silence_max = self.config.timeouts.heartbeat * 3 / 2;
        let link = last.insert(Arc::new(CallLink::new(silence_max))).clone();
        let mut links = lock(&peer.calls.links);
        links.retain(|it| it.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        drop((links, last));
        // If the transport does not run, the task is dropped, which ends the link.
        let task = CallerTask { link: link.clone(), peer: peer.clone() };
        let _ = self.tasks.spawn_unlocked(|context| task.run(context, refused_at));
        link
    }
}
