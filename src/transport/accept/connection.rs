//! Serves an accepted connection: answers its requests until one of them opens a stream, and then writes
//! that stream. A request may also hand the connection over to calls.
//!
//! `http_server.rs` parses the requests, and `route.rs` checks them. Neither does I/O.

use super::http_server::{HttpServer, Refusal, Request, Step, http_date};
use super::route::{Endpoint, moved, without_host};
use super::runtime_choice::RuntimeChoice;
use crate::MemberId;
use crate::error::Fault;
use crate::http::{Body, Headers};
use crate::transport::call_tasks::callee::serve_calls;
use crate::transport::context::TaskContext;
use crate::transport::context::remotes::claim;
use crate::transport::context::slots::{Evicted, Slot};
use crate::transport::dial::arrival;
use crate::transport::net::body::{BodyTimeout, SocketBody};
use crate::transport::net::first::{First, first};
use crate::transport::net::progress_reports::POSTED_BYTES_MIN;
use crate::transport::net::socket::{register_here, write_all};
use crate::transport::peer::contact::Claim;
use crate::transport::pipeline::delivery::{CODEC_LIMITS, Origin, explain_undecodable};
use crate::transport::pipeline::receiver::MessageReceiver;
use crate::transport::protocol::reported_identity::ReportedIdentity;
use crate::transport::protocol::request::precondition;
use crate::transport::protocol::response::{HttpResponse, write_calls_head, write_push_head};
use crate::transport::protocol::snapshot_part::{PartKind, SNAPSHOT, WAITS};
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::report::event::LogDetails;
use crate::transport::send::StreamFraming;
use crate::transport::snapshots::{receive, receive_parts};
use crate::transport::streams::outgoing::Outgoing;
use crate::transport::streams::read_pushed;
use crate::transport::{
    BoxSocket, ConnectionError, Event, HttpRequest, StreamKind, TransportMessage,
};
use jiff::Timestamp;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

/// Serves a connection until it ends.
pub(crate) async fn serve_connection<M: TransportMessage>(
    context: Arc<TaskContext<M>>,
    socket: BoxSocket,
    slot: Slot,
) {
    if context.config.http_handler.is_none() {
        return serve(context, socket, slot, None).await;
    }
    let runtime_choice = RuntimeChoice::default();
    runtime_choice.clone().run(Box::pin(serve(context, socket, slot, Some(runtime_choice)))).await;
}

async fn serve<M: TransportMessage>(
    context: Arc<TaskContext<M>>,
    socket: BoxSocket,
    mut slot: Slot,
    runtime_choice: Option<RuntimeChoice>,
) {
    let mut connection = Connection { runtime_choice, ..Connection::new(&context, socket, &slot) };
    let requested = while_held(&context, &mut slot, connection.answer_requests()).await;
    match requested.flatten() {
        Some(Requested::Stream { codec, to, framing, is_compressed }) => {
            drop(slot);
            let Some(peer) = context.peers.receiver(to) else { return };
            let is_duplex = framing == StreamFraming::DuplexAppends;
            let stream = Outgoing {
                codec,
                framing,
                is_compressed,
                answers: is_duplex.then(|| context.pool_for_answers(connection.is_peer)),
                reader: connection.claim,
                is_raftwire: connection.server.is_raftwire,
                known_frames: connection.server.known_frames,
            };
            stream.write(&context, &peer, connection.socket).await;
        }
        Some(Requested::Calls { from, bytes_max }) => {
            while_held(&context, &mut slot, connection.answer_calls(from, bytes_max)).await;
        }
        Some(Requested::Push { kind, from }) => {
            write_push_head(&context.identity, &mut connection.responses);
            let is_open = connection.write_responses().await.is_some();
            drop(slot);
            if let Some(peer) = context.peers.receiver(from).filter(|_| is_open) {
                let Connection { socket, server, is_peer, claim, .. } = connection;
                let (pool, early) = (context.pool_for(is_peer), server.unparsed.freeze());
                read_pushed(&context, &peer, (kind, claim.process), socket, pool, early).await;
            }
        }
        None => {}
    }
}

/// Runs `work` on a connection. Returns `None` if a newer connection takes its slot.
pub(super) async fn while_held<M: 'static, T>(
    context: &TaskContext<M>,
    slot: &mut Slot,
    work: impl Future<Output = T>,
) -> Option<T> {
    // A request that has arrived is answered first, even if the slot was lost at the same moment.
    match first(work, &mut slot.evicted).await {
        First::Left(done) => Some(done),
        First::Right(Ok(Evicted)) => {
            let (from, reason) = (slot.from, "too many connections");
            context.emit(&Event::Refused { from, status: None, reason });
            None
        }
        First::Right(Err(_)) => None,
    }
}

/// What the rest of a connection carries.
enum Requested {
    Stream { codec: StreamCodec, to: MemberId, framing: StreamFraming, is_compressed: bool },
    Calls { from: MemberId, bytes_max: usize },
    Push { kind: StreamKind, from: MemberId },
}

/// How many bytes of responses may wait while requests are left to answer.
///
/// Requests that arrive together then share a write, and a client that never reads holds little memory.
const RESPONSES_BYTES_MAX: usize = 16 << 10;

/// An accepted connection that has not opened a stream.
struct Connection<'a, M: TransportMessage> {
    context: &'a Arc<TaskContext<M>>,
    socket: BoxSocket,
    from: Option<SocketAddr>,
    /// See [`Slot::is_peer`].
    is_peer: bool,
    /// The client has the address of a member, or has sent a request that only members can send.
    ///
    /// Other clients have [`head`](crate::transport::Timeouts::head) for all their requests together, with
    /// their bodies. If each request had its own deadline, they could hold all slots by sending requests
    /// forever. The connection of a member may be kept alive, for the requests that etcd repeats.
    is_member: bool,
    /// The sender of the last request for a stream or for calls.
    claim: Claim,
    opened: Instant,
    /// The number of the slot.
    slot: u64,
    server: HttpServer,
    body_timeout: BodyTimeout,
    messages: Option<MessageReceiver<M>>,
    /// Responses that are not written yet.
    responses: Vec<u8>,
    /// The sender of the last message since the last read.
    delivered: Option<MemberId>,
    /// Lets the connection change its runtime. Only a transport with an `HttpHandler` has one.
    runtime_choice: Option<RuntimeChoice>,
}

impl<'a, M: TransportMessage> Connection<'a, M> {
    fn new(context: &'a Arc<TaskContext<M>>, socket: BoxSocket, slot: &Slot) -> Self {
        let config = &context.config;
        Self {
            context,
            socket,
            from: slot.from,
            is_peer: slot.is_peer,
            is_member: slot.is_peer || slot.from.is_some_and(|it| context.has_member_at(it.ip())),
            claim: Claim::default(),
            opened: Instant::now(),
            slot: slot.number,
            server: HttpServer::new(config.head, config.http_handler.is_some()),
            body_timeout: BodyTimeout::new(config.timeouts.read),
            messages: None,
            responses: Vec::new(),
            delivered: None,
            runtime_choice: None,
        }
    }

    /// Answers requests until one opens a stream. Returns `None` if the connection ends or times out.
    async fn answer_requests(&mut self) -> Option<Requested> {
        let timeouts = &self.context.config.timeouts;
        // The time for the head of a request.
        let mut head_timeout = timeouts.head;
        loop {
            let within = self.time_left(head_timeout);
            if within.is_zero() {
                // With no time left, `timeout` would still return requests that have already arrived. A client
                // that never pauses could go on forever.
                self.close().await;
                return None;
            }
            let step = timeout(within, self.next_request()).await.ok().flatten()?;
            self.change_runtime(&step).await?;
            match step {
                // The client may have sent many requests at once. Let the streams on this thread run too.
                Step::Read | Step::Answered => yield_now().await,
                #[cfg(feature = "secret")]
                Step::Proven => {
                    (self.is_peer, self.is_member) = (true, true);
                    self.context.slots.authenticated(self.slot, self.from);
                }
                Step::Refused(refusal) => {
                    self.report(&refusal);
                    yield_now().await;
                }
                Step::Receive(Request {
                    endpoint: Endpoint::Calls { from, bytes_max }, ..
                }) => {
                    return Some(Requested::Calls { from, bytes_max });
                }
                Step::Receive(Request { endpoint: Endpoint::Push { kind, from }, .. }) => {
                    return Some(Requested::Push { kind, from });
                }
                Step::Receive(request) => self.answer(request).await?,
                Step::OpenStream { codec, to, framing, is_compressed } => {
                    self.write_responses().await?;
                    return Some(Requested::Stream { codec, to, framing, is_compressed });
                }
                Step::Close(refusal) => {
                    if let Some(refusal) = refusal {
                        self.report(&refusal);
                    }
                    self.close().await;
                    return None;
                }
            }
            if self.responses.len() > RESPONSES_BYTES_MAX {
                self.write_responses().await?;
                yield_now().await;
            }
            head_timeout = timeouts.idle;
        }
    }

    /// Moves the connection to the runtime that must handle `step`.
    /// The HTTP handler may choose the runtime for a member's request. All other steps run on the transport's runtime.
    async fn change_runtime(&mut self, step: &Step) -> Option<()> {
        let Some(runtime_choice) = self.runtime_choice.clone() else { return Some(()) };
        let runtime = match (step, &self.context.config.http_handler) {
            (Step::Receive(Request { endpoint: Endpoint::Other, head, .. }), Some(handler))
                if self.is_member =>
            {
                handler.runtime(without_host(&head.target))
            }
            _ => None,
        };
        let (is_away, wants_away) = (runtime_choice.is_away(), runtime.is_some());
        if is_away || wants_away {
            // Send the pending responses first, because the other runtime may be blocked.
            // This also emits `Event::Delivered` before the connection leaves the transport's runtime.
            self.write_responses().await?;
        }
        if is_away != wants_away {
            runtime_choice.go(runtime).await;
            register_here(&mut self.socket);
        }
        Some(())
    }

    /// Returns how long the client may take for its next head or body. A member may take `for_member`.
    fn time_left(&self, for_member: Duration) -> Duration {
        match self.is_member {
            true => for_member,
            false => self.context.config.timeouts.head.saturating_sub(self.opened.elapsed()),
        }
    }

    /// Reads until a request is complete, or at least its head. Returns `None` if the connection has ended.
    async fn next_request(&mut self) -> Option<Step> {
        let mut has_ended = false;
        loop {
            let membership = |id, headers: &Headers| {
                // The peer may have been added after it connected.
                let has_address = |from: SocketAddr| self.context.peers.have_address(from.ip());
                let is_trusted = self.is_peer || self.from.is_some_and(has_address);
                self.claim = claim(self.from, headers);
                self.context.admit(id, headers, &self.claim, is_trusted)
            };
            let identity = &self.context.identity;
            match self.server.next(identity, membership, Timestamp::now, &mut self.responses) {
                Step::Read if has_ended => return None,
                Step::Read => {}
                step => return Some(step),
            }
            self.write_responses().await?;
            let unparsed = &mut self.server.unparsed;
            unparsed.reserve(1 << 10);
            if self.socket.read_buf(unparsed).await.ok()? == 0 {
                has_ended = true;
                self.server.parse_again();
            }
        }
    }

    /// Writes the responses to all requests so far. Returns `None` if that fails.
    async fn write_responses(&mut self) -> Option<()> {
        if let Some(peer) = self.delivered.take() {
            self.context.emit(&Event::Delivered { peer });
        }
        if !self.responses.is_empty() {
            let write = write_all(&mut self.socket, &self.responses);
            timeout(self.context.config.timeouts.write, write).await.ok()?.ok()?;
            self.responses.clear();
        }
        Some(())
    }

    /// Reads the body of a request and answers it. Returns `None` if the connection must end.
    async fn answer(&mut self, mut request: Request) -> Option<()> {
        let mut origin = self.context.origin(&request.head.headers, self.is_peer);
        if !matches!(request.endpoint, Endpoint::Other | Endpoint::Arrival) {
            self.is_member = true;
            if let Ok(Origin { named: Some(from), .. }) = origin
                && !self.context.hear(from, &request.head.headers)
            {
                origin = Err(moved().with_cluster(&self.context.identity));
            }
        }
        if request.expects_continue() {
            self.responses.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
            self.write_responses().await?;
        }
        let context = self.context;
        let response = match (request.endpoint, origin) {
            (Endpoint::Message, Ok(origin)) => self.answer_message(&mut request, origin).await,
            (Endpoint::Snapshot, Ok(origin)) => {
                self.answer_snapshot(&mut request, origin).await?.with_cluster(&context.identity)
            }
            (Endpoint::SnapshotPart(kind), Ok(origin)) => {
                let (headers, body) = (&request.head.headers, &mut request.body);
                let answer = receive_parts::answer(context, origin, kind, headers, self.body(body));
                let response = answer.await.err().unwrap_or_else(|| HttpResponse::new(204, ""));
                let is_open = kind == PartKind::Open;
                let waits = is_open && receive_parts::waits(context, &request.head.headers);
                let response = if waits { response.with(WAITS, "1") } else { response };
                let response =
                    if is_open { response.with_process(&context.identity) } else { response };
                response
                    .with(SNAPSHOT, "1")
                    .with_compression(context.identity.compresses && is_open)
            }
            (Endpoint::Message | Endpoint::Snapshot | Endpoint::SnapshotPart(_), Err(refused)) => {
                refused
            }
            (Endpoint::Arrival, _) => arrival::answer(context, &request.head.headers),
            _ => self.answer_other(&mut request).await,
        };
        if !request.body.is_over() {
            // The client may still be sending the body of a refused request. Like Go, read a short rest, and then
            // keep the connection.
            let within = self.time_left(LINGER).min(LINGER);
            let _ = timeout(within, self.body(&mut request.body).discard(LINGER_BYTES_MAX)).await;
        }
        // Like etcd, close the connection if raft refuses a message, so that the peer does not go on sending.
        let is_refused = request.endpoint == Endpoint::Message && response.status == 500;
        let closes = !request.can_follow() || is_refused;
        let date = http_date(Timestamp::now());
        response.write(&date, request.head.method == "HEAD", closes, &mut self.responses);
        if response.status >= 400 {
            self.server.refused = ReportedIdentity::of_request(&request.head.headers);
            self.report(&Refusal::of(&response));
        }
        if closes {
            self.close().await;
            return None;
        }
        // The sender keeps each part until it is answered, and the next part may already be here.
        if let Endpoint::SnapshotPart(_) = request.endpoint {
            self.write_responses().await?;
        }
        Some(())
    }

    /// Receives a message and passes it to the handler. Returns the response.
    async fn answer_message(&mut self, request: &mut Request, origin: Origin) -> HttpResponse {
        let Origin { named, group, .. } = origin;
        let context = self.context;
        let peer = named.and_then(|id| context.peers.find(id));
        let counters = peer.as_ref().map(|peer| &peer.pipeline_counters);
        let counters = counters.unwrap_or(&context.peers.unknown_requests);
        let length = request.body.bytes_left().unwrap_or_default();
        let mut receiver = self.messages.take().unwrap_or_else(|| {
            MessageReceiver::new(context.config.codec.clone(), context.pool_for(self.is_peer))
        });
        #[allow(clippy::indexing_slicing, reason = "the array has a place for both values")]
        let room = &context.chunked_room[usize::from(self.is_peer)];
        let is_large = request.body.bytes_left().is_none_or(|bytes| bytes >= POSTED_BYTES_MIN);
        let body = self.body(&mut request.body);
        body.timeout.progress = peer.as_ref().filter(|_| is_large).map(|it| it.progress.clone());
        #[cfg(feature = "compression")]
        let received = match context.identity.compresses_with(&request.head.headers) {
            true => receiver.receive_compressed(body).await,
            false => receiver.receive(body, room).await,
        };
        #[cfg(not(feature = "compression"))]
        let received = receiver.receive(body, room).await;
        let response = match received {
            Ok(message) => {
                self.messages = Some(receiver);
                let from = named.unwrap_or_else(|| message.head().from);
                match context.deliver(from, group, message).await {
                    Ok(is_delivered) => {
                        self.delivered = is_delivered.then_some(from).or(self.delivered);
                        HttpResponse::new(204, "")
                    }
                    Err((403, reason)) => HttpResponse::error(403, reason),
                    Err((status, _)) => {
                        HttpResponse::error(status, "error processing raft message")
                    }
                }
            }
            Err(ConnectionError::Decode(error)) if error.fault() == Fault::Local => {
                HttpResponse::error(503, "no memory for raft message")
            }
            Err(ConnectionError::Decode(error)) => {
                let cause = explain_undecodable(&error, CODEC_LIMITS);
                origin.refusal(400, "error unmarshalling raft message", &cause)
            }
            // etcd has no such limit. So each sender gets the cause, and so does the log.
            Err(
                error @ (ConnectionError::ChunkedLimit(_) | ConnectionError::InvalidCompression(_)),
            ) => HttpResponse::error(400, &format!("error reading raft message: {error}")),
            Err(_) => HttpResponse::error(400, "error reading raft message"),
        };
        if response.status == 204 {
            counters.read(usize::try_from(length).unwrap_or_default());
            counters.received_messages(1);
        } else {
            counters.rejected();
        }
        response.with_cluster(&context.identity)
    }

    /// Receives a snapshot in one request. Returns the response, or `None` if its sender is removed meanwhile.
    async fn answer_snapshot(
        &mut self,
        request: &mut Request,
        origin: Origin,
    ) -> Option<HttpResponse> {
        let context = self.context;
        let _permit = match receive::admit(context, origin) {
            Ok(permit) => permit,
            Err(refused) => return Some(refused),
        };
        let _protected = context.slots.protect(self.slot);
        receive::receive(context, origin, self.body(&mut request.body)).await
    }

    /// Answers the calls of `caller`, whose limit is `bytes_max`, until the connection ends.
    async fn answer_calls(mut self, caller: MemberId, bytes_max: usize) -> Option<()> {
        let (context, from) = (self.context, self.from);
        let refusal = if context.peers.receiver(caller).is_some_and(|caller| caller.is_cut()) {
            Some((503, "the caller is cut off by cut_peer"))
        } else {
            // Otherwise anyone could fill the memory for calls on a member that has no use for them.
            context.call_handlers.is_empty().then_some((404, "this member answers no calls"))
        };
        if let Some((status, text)) = refusal {
            let response = HttpResponse::error(status, text).with_cluster(&context.identity);
            response.write(&http_date(Timestamp::now()), false, true, &mut self.responses);
            self.close().await;
            return None;
        }
        context
            .peers
            .receiver(caller)
            .inspect(|it| it.contact().asked(self.claim.process, Instant::now()));
        write_calls_head(&context.identity, context.config.call_bytes_max, &mut self.responses);
        self.write_responses().await?;
        // The connection stays open for long, so it would be the first one that a stranger evicts.
        let peer = context.peers.find(caller);
        let permit = peer.as_ref().and_then(|peer| peer.calls.protected.try_acquire().ok());
        let _protected = permit.as_ref().map(|_| context.slots.protect(self.slot));
        let bytes_max = bytes_max.min(context.config.call_bytes_max);
        let error =
            serve_calls(context, caller, bytes_max, (self.socket, self.server.unparsed)).await;
        if let ConnectionError::InvalidCall(_) = error {
            let reason = &format!("member {caller}: {error}");
            context.emit(&Event::Refused { from, status: None, reason });
        }
        None
    }

    /// Passes a request to the embedder.
    async fn answer_other(&mut self, request: &mut Request) -> HttpResponse {
        let Some(handler) = &self.context.config.http_handler else {
            return HttpResponse::not_found();
        };
        let answer_timeout = self.context.config.timeouts.head;
        let within = self.time_left(answer_timeout);
        let mut body = self.body(&mut request.body);
        match timeout(within, body.read_all(HttpRequest::BODY_BYTES_MAX)).await {
            Ok(Ok(Some(body))) => {
                let mut head = request.head.clone();
                head.target = without_host(&head.target).to_owned();
                let answer = handler.answer(HttpRequest { head, body, from: self.from });
                let answer = timeout(answer_timeout, answer).await;
                answer.unwrap_or_else(|_| HttpResponse::error(503, "request timed out"))
            }
            Ok(Ok(None)) => HttpResponse::error(413, "request body too large"),
            Ok(Err(_)) | Err(_) => HttpResponse::error(400, "error reading body"),
        }
    }

    fn body<'b>(&'b mut self, body: &'b mut Body) -> SocketBody<'b> {
        self.body_timeout = BodyTimeout::new(self.context.config.timeouts.read);
        SocketBody {
            socket: &mut self.socket,
            unparsed: &mut self.server.unparsed,
            body,
            timeout: &mut self.body_timeout,
        }
    }

    fn report(&self, refusal: &Refusal) {
        let Refusal { status, text } = refusal;
        let event = Event::Refused { from: self.from, status: Some(*status), reason: text };
        let (sender, error) = (&self.server.refused, precondition(text.as_bytes()));
        let difference = sender.difference(&error, None, &self.context.config);
        let (sender, difference) = (sender.member, difference.as_deref());
        self.context.emit_with(&event, LogDetails { address: None, sender, difference });
    }

    /// Writes the last responses, and closes the connection.
    ///
    /// If unread bytes were left, the system would reset the connection, and the client might lose the response.
    async fn close(&mut self) {
        if self.write_responses().await.is_some() {
            let _ = self.socket.shutdown().await;
            let _ = timeout(LINGER, discard(&mut self.socket)).await;
        }
    }
}

/// How long the server reads after a refusal. Closing with unread bytes would reset the connection, and lose the response.
const LINGER: Duration = Duration::from_millis(500);
/// How many bytes the server reads in that time. Go's server discards as many of an unread body.
const LINGER_BYTES_MAX: usize = 256 << 10;

async fn discard(socket: &mut BoxSocket) {
    let mut room = vec![0; 4 << 10];
    let mut discarded = 0;
    while discarded < LINGER_BYTES_MAX {
        match socket.read(&mut room).await {
            Ok(bytes @ 1..) => discarded += bytes,
            _ => return,
        }
    }
}
