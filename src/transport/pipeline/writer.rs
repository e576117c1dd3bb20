//! Posts the messages of one lane.
//!
//! etcd sends each request on one of four connections, so messages may overtake each other. Here each lane has a
//! connection, and sends a request once the last one is answered. So a lane keeps its order. Each batch of its queue
//! is one request. etcd stalls for up to 5 s if a connection carries several requests at once.
//!
//! Source: etcd 3.7.4, `rafthttp/pipeline.go:64-176`.

use crate::MemberId;
use crate::transport::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::net::first::{First, first};
use crate::transport::net::progress::ProgressTimeout;
use crate::transport::net::progress_reports::{Flow, POSTED_BYTES_MIN, ProgressWatch};
use crate::transport::peer::Peer;
use crate::transport::peer::contact::{Reporter, Role};
use crate::transport::protocol::identity::Process;
use crate::transport::protocol::request::{MESSAGE_LINE, check_post_response, message_head};
use crate::transport::send::batch::BatchFormat;
use crate::transport::send::encoder::RequestEncoder;
use crate::transport::send::queue::{Next, TakenBatch};
use crate::transport::send::writer::poll_write;
use crate::transport::send::{Encoder, PipelineLane, SendQueue};
use crate::transport::{
    ConnectionError, Event, PeerUrl, Redial, StreamKind, TransportConfig, TransportMessage,
};
use bytes::Buf;
use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

const FORMAT: BatchFormat =
    BatchFormat { is_chunked: false, is_vectored: true, is_compressed: false };

/// How long an unused connection may be used again. etcd closes it after 5 s.
const REUSE_MAX: Duration = Duration::from_secs(4);

/// The pause between two probes of a lost peer is the length of its outage, divided by this number.
const OUTAGE_PER_PROBE: u32 = 200;

/// Sends the messages of one lane to one peer.
pub(crate) struct PipelineWriter<M> {
    pub(crate) context: Arc<TaskContext<M>>,
    pub(crate) peer: Arc<Peer>,
    pub(crate) lane: PipelineLane,
}

impl<M: TransportMessage> PipelineWriter<M> {
    /// Opens the lane, so that its queue accepts messages.
    ///
    /// Returns `None` if the peer has no address, or if the queue is closed.
    pub(crate) fn attach(&self) -> Option<OpenLane<M>> {
        let (context, peer, lane) = (self.context.clone(), self.peer.clone(), self.lane);
        let url = peer.contact().url()?;
        let wakes = peer.contact().wakes();
        let number = peer.pipeline(lane).attach(FORMAT, encoder(&context, &peer, &url))?;
        Some(OpenLane {
            context,
            peer,
            lane,
            number,
            url,
            batch: None,
            client: None,
            was_answered: false,
            wakes,
            process: None,
        })
    }

    /// Sends messages until the lane is closed.
    ///
    /// `opened` delivers the lane if the caller has already opened it.
    pub(crate) async fn run(self, opened: oneshot::Receiver<OpenLane<M>>) {
        let mut opened = opened.await.ok();
        let (queue, mut pause) = (self.peer.pipeline(self.lane), Duration::ZERO);
        loop {
            let Some(mut attached) = opened.take().or_else(|| self.attach()) else {
                if queue.is_closed() {
                    return;
                }
                let is_ready = |peer: &Peer| queue.is_closed() || peer.contact().url().is_some();
                self.peer.until(|peer| is_ready(peer).then_some(())).await;
                continue;
            };
            let number = attached.number;
            {
                let mut sending = pin!(first(attached.send_batches(), self.overtaken()));
                // Closing the queue wakes this task, whatever it waits for.
                poll_fn(|cx| match queue.is_attached(number) {
                    true => sending.as_mut().poll(cx).map(drop),
                    false => Poll::Ready(()),
                })
                .await;
            }
            let (wakes, was_answered) = (attached.wakes, attached.was_answered);
            drop(attached);
            // With many groups, a dead peer would be dialed without a pause. While the lane is closed, `send` fails at once.
            let TransportConfig { has_groups, redial, .. } = *self.context.config;
            pause = match was_answered || !has_groups {
                true => Duration::ZERO,
                false => pause.saturating_mul(2).clamp(redial.wait_min, redial.wait_max),
            };
            first(self.peer.pause(pause, wakes), Box::pin(self.await_return())).await;
        }
    }

    /// Probes the peer until it answers. A peer that is back must get a heartbeat before its election timeout.
    async fn await_return(&self) {
        let control = self.peer.pipeline(PipelineLane::Control);
        loop {
            let Redial { wait_min, wait_max } = self.context.config.redial;
            let outage = self.peer.contact().silent_for(Instant::now());
            sleep((outage / OUTAGE_PER_PROBE).min(wait_max / 2).max(wait_min / 2)).await;
            // If the control lane pauses too, it probes for all lanes.
            let probes = matches!(self.lane, PipelineLane::Control) || control.is_open();
            if !probes {
                continue;
            }
            match self.probe().await {
                Some(member) if member == self.peer.id => {
                    return self.peer.contact().responded(Instant::now());
                }
                // The host name also points to another member. Probe less often, because each probe costs that member a handshake.
                Some(_) => sleep(wait_max / 4).await,
                None => {}
            }
        }
    }

    /// Returns the id of the member that answers on a new connection. If the answer has no id, returns the peer's id.
    async fn probe(&self) -> Option<MemberId> {
        let (context, peer) = (&*self.context, &*self.peer);
        let url = peer.contact().url()?;
        let mut client = context.dial(peer, &url).await.ok()?;
        let member = client.greet(context, &url, None).await.ok()?.member.unwrap_or(peer.id);
        if member != peer.id {
            client.shun_address(true);
        }
        Some(member)
    }

    /// Resolves if the peer has opened a stream, while requests to it hang. It then ends the other lanes, and the
    /// caller ends this one.
    ///
    /// The first message on a stream waits for the posted ones. Those may wait for seconds at the peer's last address.
    async fn overtaken(&self) {
        let (peer, kind) = (&self.peer, StreamKind::Message);
        if !matches!(self.lane, PipelineLane::Control) || self.context.identity.dialect.is_none() {
            return std::future::pending().await;
        }
        let opened = |peer: &Peer| peer.contact().opened(Role::Outgoing, kind);
        let mut seen = opened(peer);
        loop {
            seen = peer.until(|peer| Some(opened(peer)).filter(|now| *now != seen)).await;
            let Redial { wait_min, wait_max } = self.context.config.redial;
            let hangs = async {
                sleep(wait_min / 2).await;
                // The requests still wait for the name lookup, and a probe would wait for it too. End them only if they block other requests.
                let (names, url) = (&self.context.dialer.names, peer.contact().url());
                while url.as_ref().is_some_and(|url| names.awaits_first_lookup(url)) {
                    if (peer.queue(kind).level() + peer.answers.level()).messages > 0 {
                        return;
                    }
                    sleep((wait_min / 2).max(Duration::from_millis(1))).await;
                }
                // A request on a new connection takes longer than one that has begun earlier, unless that one hangs.
                let round_trip = peer.probes.stats().round_trip;
                // If the round trip is unknown and the peer is a new process, wait only briefly.
                // The request probably hangs at the old process.
                let is_new = peer.contact().has_new_reader(kind);
                let round_trip = round_trip.or_else(|| is_new.then_some(Duration::ZERO));
                let within = round_trip.map_or(wait_max, |it| wait_min.saturating_add(it * 8));
                let _ = timeout(within, Box::pin(self.probe())).await;
                sleep(wait_min / 2).await;
            };
            if let Some(flushed) = peer.pipeline(self.lane).flush()
                && let First::Right(()) = first(flushed, hangs).await
                && peer.queue(kind).is_open()
            {
                peer.pipeline(PipelineLane::Proposal).end_moved();
                return peer.pipeline(PipelineLane::Append).end_moved();
            }
        }
    }
}

/// A queue that accepts messages. Dropping this drops the messages that are not answered, and reports them.
pub(crate) struct OpenLane<M: TransportMessage> {
    context: Arc<TaskContext<M>>,
    peer: Arc<Peer>,
    lane: PipelineLane,
    number: u64,
    /// The address in the heads of requests.
    url: PeerUrl,
    /// The batch that is not answered.
    batch: Option<TakenBatch>,
    /// The connection, and when it was last used.
    client: Option<(HttpClient, Instant)>,
    /// Whether the peer has accepted a message since the lane was opened.
    was_answered: bool,
    /// The value of `Contact::wakes` when the current batch began. If it has grown since, a failure causes no pause.
    wakes: u64,
    /// The process that was behind the address when the connection was last used.
    process: Option<Process>,
}

impl<M: TransportMessage> OpenLane<M> {
    fn queue(&self) -> &SendQueue {
        self.peer.pipeline(self.lane)
    }

    /// Drops the queued messages without calling the handler.
    pub(crate) fn discard(self) {
        self.queue().end(self.number, None);
        self.queue().take_lost();
    }

    /// Sends batch after batch, until the peer cannot be reached or the queue is closed.
    ///
    /// If the peer refuses a message, its batch is lost. If the peer cannot be reached, all queued messages are
    /// lost. They would be outdated before the peer is back.
    async fn send_batches(&mut self) {
        let reporter = Reporter::Lane(self.lane as u8);
        while self.next_batch().await {
            let Some(url) = self.peer.contact().url() else {
                return;
            };
            if url != self.url {
                self.queue().set_encoder(self.number, encoder(&self.context, &self.peer, &url));
                (self.url, self.client) = (url.clone(), None);
            }
            let peer = self.peer.clone();
            self.wakes = peer.contact().wakes();
            let process = peer.contact().process();
            if std::mem::replace(&mut self.process, process).is_some_and(|it| Some(it) != process) {
                self.client = None;
            }
            // After a move only this batch is lost. The others go to the new address.
            let sent = peer.until_moved(&url, self.send_batch()).await;
            let (error, is_answered) = match sent.unwrap_or_else(|moved| Ok(Some(moved))) {
                Ok(None) => {
                    peer.contact().succeeded(reporter);
                    self.was_answered = true;
                    continue;
                }
                // The peer is not there, so the lane pauses as if nobody had answered.
                Ok(Some(other @ ConnectionError::MemberMismatch)) => (other, false),
                Ok(Some(refusal)) => (refusal, true),
                Err(error) => (error, false),
            };
            self.peer.contact().skip(&self.url);
            let event = Event::NotPosted { peer: peer.id, error: &error };
            self.context.report(&peer, reporter, Some(&url), &error, &event);
            if !is_answered {
                peer.contact().unreached(&error);
                return;
            }
            if let Some(batch) = &self.batch {
                self.queue().count_lost(&batch.batch);
            }
            self.report_lost();
        }
    }

    /// Waits for the next batch. Returns `false` if the queue is closed.
    async fn next_batch(&mut self) -> bool {
        let queue = self.peer.pipeline(self.lane);
        poll_fn(|cx| match queue.next(self.number, self.batch.take(), cx.waker()) {
            Next::Write(batch) => {
                self.batch = Some(batch);
                Poll::Ready(true)
            }
            Next::End => Poll::Ready(false),
            Next::Wait => {
                // The peer closes a connection that is not used. Nothing else can arrive now.
                if let Some((HttpClient { socket, received, .. }, _)) = &mut self.client
                    && pin!(socket.read_buf(received)).poll(cx).is_ready()
                {
                    self.client = None;
                }
                Poll::Pending
            }
        })
        .await
    }

    /// Writes the request of the batch, and reads the response. Returns the refusal, if it is one.
    async fn send_batch(&mut self) -> Result<Option<ConnectionError>, ConnectionError> {
        let Some(TakenBatch { batch, .. }) = &mut self.batch else {
            return Ok(None);
        };
        let mut client = match self.client.take() {
            Some((client, used)) if used.elapsed() < REUSE_MAX => client,
            _ => self.context.dial(&self.peer, &self.url).await?,
        };
        let config = &self.context.config;
        let counters = &self.peer.pipeline_counters;
        // The request was encoded before its way was known. A proxy needs another first line, and a secret one more header.
        if let Cow::Owned(start) = client.addressed(MESSAGE_LINE) {
            batch.buffer().advance(MESSAGE_LINE.len());
            let written = timeout(config.timeouts.head, client.socket.write_all(&start)).await;
            let written = written.map_err(|_| ConnectionError::WriteTimeout(config.timeouts.head));
            written?.map_err(ConnectionError::Io)?;
        }
        let mut progress = ProgressTimeout::new(config.timeouts.head);
        let mut watch = ProgressWatch::new(Flow::Posted);
        let is_large = batch.buffer().len() as u64 >= POSTED_BYTES_MIN;
        let response = poll_fn(|cx| {
            if is_large {
                watch.check(&self.peer.progress, &client.socket, &mut progress);
            }
            if let Poll::Ready(timeout) = progress.poll_expired(cx) {
                return Poll::Ready(Err(ConnectionError::ReadTimeout(timeout)));
            }
            while !batch.buffer().is_empty() {
                match poll_write(&mut client.socket, batch, cx) {
                    Poll::Ready(Ok(bytes)) if bytes > 0 => {
                        batch.buffer().advance(bytes);
                        counters.wrote(bytes);
                    }
                    Poll::Ready(Ok(_)) => return Poll::Ready(Err(ConnectionError::HeadTruncated)),
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(ConnectionError::Io(error))),
                    Poll::Pending => break,
                }
                progress.progress();
            }
            if let Poll::Ready(Err(error)) = Pin::new(&mut client.socket).poll_flush(cx) {
                return Poll::Ready(Err(ConnectionError::Io(error)));
            }
            // The peer may refuse a request before it has received all of it.
            loop {
                match client.take_head()? {
                    Some(head) if head.is_interim() => {}
                    Some(head) => return Poll::Ready(Ok(head)),
                    // Received bytes are not counted as progress. Otherwise a peer could hold the lane for hours, with a
                    // byte now and then.
                    None => {
                        client.received.reserve(1 << 10);
                        ready!(client.poll_receive(cx))?;
                    }
                }
            }
        })
        .await
        .inspect_err(|_| client.failed())?;
        watch.end(&client.socket);
        if response.status != 204 {
            let (text, is_complete) = client.text(&response).await;
            let refusal = check_post_response(&response, &text, &self.context.identity).err();
            if matches!(refusal, Some(ConnectionError::MemberMismatch)) {
                client.shun_address(true);
            }
            // A replaced process gets 409 for each message. Keep the connection, to avoid a handshake for each message.
            let is_idle = is_complete && batch.buffer().is_empty() && client.received.is_empty();
            if response.status == 409 && response.keeps_alive() && is_idle {
                self.client = Some((client, Instant::now()));
            }
            return Ok(refusal);
        }
        if !batch.buffer().is_empty() {
            // The peer cannot have received the whole message. The rest of it must not precede another request.
            return Ok(Some(ConnectionError::UnexpectedBytes));
        }
        counters.wrote_messages(1);
        self.peer.contact().responded(Instant::now());
        // Further bytes would count as the response to the next request.
        if response.keeps_alive() && client.received.is_empty() {
            self.client = Some((client, Instant::now()));
        }
        Ok(None)
    }

    fn report_lost(&self) {
        self.context.report_lost(&self.peer, self.queue(), &self.peer.pipeline_counters);
    }
}

fn encoder<M>(context: &TaskContext<M>, peer: &Peer, url: &PeerUrl) -> Encoder {
    let head = message_head(&context.identity, peer.id, url);
    let mut codec = context.config.codec.clone();
    codec.may_drop_fields = context.identity.dialect.is_none();
    Encoder::Request(RequestEncoder::new(codec, head))
}

impl<M: TransportMessage> Drop for OpenLane<M> {
    fn drop(&mut self) {
        let unanswered = self.batch.take();
        self.queue().end(self.number, unanswered);
        self.report_lost();
    }
}
