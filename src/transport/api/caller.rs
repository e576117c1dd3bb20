//! The caller's side: the methods of the transport, and the task that dials a peer and carries the calls to it.
//!
//! `calls/link.rs` holds the open calls, and `calls/duplex.rs` has the socket.

use super::tasks::Phase;
use crate::transport::calls::Call;
use crate::transport::calls::duplex::Duplex;
use crate::transport::calls::frame::Head;
use crate::transport::calls::handlers::{ERROR_BYTES_MAX, Handler, answer, outcome};
use crate::transport::calls::inbox::{Inbox, Received};
use crate::transport::calls::link::{Link, check_length};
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
use std::sync::{Arc, PoisonError};
use std::task::Poll;
use std::time::Duration;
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
        let handler: Handler = Arc::new(move |call| Box::pin(handler(call)));
        self.handlers.set(name, &handler);
    }

    /// Sends `request` to the [handler](Self::answer_calls) `name` of `peer`, and returns its answer.
    ///
    /// The handler runs at most once. Dropping this future cancels the call, and so does the `timeout`. With
    /// `Duration::MAX` a call still fails once the peer is silent for the [read timeout](crate::transport::Timeouts::read).
    /// `peer` may be a peer, a remote, or this member itself.
    ///
    /// All calls to a peer share one connection, which the first call opens. If nothing arrives on it, new calls open another one.
    /// Calls run at the same time, in any order, and delay no raft message.
    /// Requests of up to 16 KiB, of up to 1 MiB, and larger ones alternate.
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
        result.map_err(|kind| {
            let circumstances = match &kind {
                CallErrorKind::Connection(error) => self.circumstances(peer, error),
                _ => String::new(),
            };
            let texts = Box::new(Texts { peer: self.config.names.of(peer), circumstances });
            CallError { peer, kind, may_have_run, name: name.into(), texts }
        })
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
        check_length(&request, bytes_max)?;
        if name.len() > NAME_BYTES_MAX {
            return Err(CallErrorKind::NameTooLong);
        }
        let is_running = || matches!(self.tasks.state().phase, Phase::Started { .. });
        if to == self.config.id {
            let handler = self.handlers.find(name).ok_or(CallErrorKind::NoHandler);
            let handler = if is_running() { handler? } else { return Err(CallErrorKind::Stopped) };
            *may_have_run = true;
            let (status, body) =
                answer(handler, Call { from: to, group, request }, bytes_max).await;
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
                ConnectionError::Stopped if is_running() => return Err(CallErrorKind::UnknownPeer),
                ConnectionError::Stopped => return Err(CallErrorKind::Stopped),
                _ => return result,
            }
        }
    }

    /// Returns the link to a peer. Starts a new one if the last one has ended, or has missed a link heartbeat.
    fn link(&self, peer: &Arc<Peer>) -> Arc<Link> {
        let mut last = peer.calls.link.lock().unwrap_or_else(PoisonError::into_inner);
        let silence_max = self.config.timeouts.heartbeat * 3 / 2;
        if let Some(link) = last.as_ref().filter(|link| link.takes_calls(silence_max)) {
            return link.clone();
        }
        let refused_at = last.as_ref().and_then(|link| link.refused_at());
        let link = last.insert(Arc::new(Link::new())).clone();
        drop(last);
        let task = LinkTask { link: link.clone(), peer: peer.clone() };
        // If the transport does not run, the task is dropped, which ends the link.
        let _ = self.tasks.state().spawn(|context| task.run(context, refused_at));
        link
    }
}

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
        let error = poll_fn(|cx| {
            let mut has_bytes = false;
            let read = duplex.read(cx, |input| {
                has_bytes = true;
                let received = inbox.decode(input, |_| Some(()))?;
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
            let result = read.and_then(|()| duplex.write(cx, |out| link.encode(out, waker)));
            result.err().map_or(Poll::Pending, Poll::Ready)
        });
        let (Ok(error) | Err(error)) = peer.until_superseded(process, error).await;
        Ok(error)
    }
}

impl Drop for LinkTask {
    fn drop(&mut self) {
        self.link.end(CallErrorKind::Stopped);
    }
}
