//! Sends a snapshot in parts, each with a checksum, and continues after a broken connection.
//!
//! The sender keeps each part until the peer has answered it. On a new connection it sends those parts again. So the
//! body is read once, and need not be able to seek.
//!
//! While either side waits for its application, the sender keeps asking. So neither a timeout nor a proxy ends the
//! snapshot, and both sides still notice a dead peer.
//!
//! `protocol/snapshot_part.rs` describes the requests, and `snapshots/receive_parts.rs` is the other side.

use super::pieces::Pieces;
use super::send::Target;
use crate::buf::WriteQueue;
use crate::http::ResponseHead;
use crate::transport::net::client::HttpClient;
#[cfg(feature = "compression")]
use crate::transport::protocol::compression::PartCompressor;
use crate::transport::protocol::identity::Process;
use crate::transport::protocol::request::{
    check_post_response, part_head, with_compression, with_header,
};
use crate::transport::protocol::snapshot_part::{
    BUSY, DAMAGED, PartHead, PartKind, SNAPSHOT, WAITS, WINDOW_PARTS,
};
use crate::transport::{ConnectionError, PeerUrl, SnapshotBody, TransportMessage};
use bytes::Buf;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

/// The most bytes of responses that are read during a write. The responses to a whole window of parts need a tenth of this.
const RESPONSES_BYTES_MAX: usize = 64 << 10;

/// A snapshot that the peer expects.
pub(super) struct Opened {
    client: HttpClient,
    /// Whether both members use [`PartKind::Wait`] and [`BUSY`].
    pub(super) waits: bool,
    /// The id of the receiving process. `None` if the response has no process id.
    pub(super) process: Option<Process>,
    /// Set if both members compress.
    #[cfg(feature = "compression")]
    compressor: Option<PartCompressor>,
}

/// Announces a snapshot. Returns `None` if parts cannot be sent.
pub(super) async fn open<M: TransportMessage>(
    target: &Target<'_, M>,
    id: u64,
    url: &PeerUrl,
) -> Result<Option<Opened>, ConnectionError> {
    let Target { context, peer, .. } = *target;
    let request = bodiless_head(target, PartKind::Open, id, url);
    let waits = context.config.snapshot_limits.waits;
    let request = if waits { with_header(request, WAITS, "1") } else { request };
    let mut client = context.dial(peer, url).await?;
    // Parts need many unanswered requests on one connection, which few proxies allow.
    if client.forwarder().is_some() {
        return Ok(None);
    }
    let response = client.get(&request).await?;
    if response.headers.get(SNAPSHOT).is_none() {
        return Ok(None);
    }
    let (text, _) = client.text(&response).await;
    check_post_response(&response, &text, &context.identity)?;
    Ok(Some(Opened {
        client,
        waits: waits && response.headers.get(WAITS).is_some(),
        process: Process::of(&response.headers),
        #[cfg(feature = "compression")]
        compressor: context
            .identity
            .compresses_with(&response.headers)
            .then(PartCompressor::default),
    }))
}

/// Tells the peer that no more parts follow. If that fails, the peer gives up by itself.
pub(super) async fn cancel<M: TransportMessage>(target: &Target<'_, M>, id: u64) {
    let Target { context, peer, .. } = *target;
    let Some(url) = peer.contact().url() else { return };
    let request = bodiless_head(target, PartKind::Cancel, id, &url);
    if let Ok(mut client) = context.dial(peer, &url).await {
        let _ = client.get(&request).await;
    }
}

/// Sends a snapshot that the peer expects. Returns the length of the database.
pub(super) async fn send<M: TransportMessage>(
    target: &Target<'_, M>,
    id: u64,
    (opened, mut url): (Opened, PeerUrl),
    envelope: WriteQueue,
    body: SnapshotBody,
) -> Result<u64, ConnectionError> {
    let Target { context, peer, .. } = *target;
    let envelope_bytes = envelope.len() as u64;
    let uses_threads = context.config.snapshot_limits.uses_threads;
    let pieces = Pieces::new(Some(envelope), body, context.pacer.piece_bytes(), uses_threads);
    let unanswered = VecDeque::new();
    let mut sender = Sender {
        target,
        id,
        pieces,
        offset: 0,
        unanswered,
        waits: opened.waits,
        window: 1,
        part_time: Duration::ZERO,
        reading_since: None,
        broken_since: None,
        #[cfg(feature = "compression")]
        compressor: opened.compressor,
    };
    let mut client = Ok(opened.client);
    loop {
        let failure = match client {
            Ok(client) => {
                let sent = peer.until_moved(&url, sender.send_on(client, &url)).await;
                sent.unwrap_or_else(|moved| Err(Interruption::Broken(moved)))
            }
            Err(error) => Err(Interruption::Broken(error)),
        };
        let error = match failure {
            Ok(()) => return Ok(sender.offset.saturating_sub(envelope_bytes)),
            Err(Interruption::Final(error)) => return Err(error),
            Err(Interruption::Broken(error)) => error,
        };
        let broken_since = sender.broken_since.get_or_insert_with(Instant::now);
        if broken_since.elapsed() >= context.config.timeouts.resume {
            return Err(error);
        }
        peer.contact().skip(&url);
        sleep(context.config.redial.wait_min).await;
        url = peer.contact().url().ok_or(ConnectionError::NoUrl)?;
        client = peer.while_at(&url, context.dial(peer, &url)).await.and_then(|it| it);
    }
}

/// Returns a request about snapshot `id` that carries no part.
fn bodiless_head<M>(target: &Target<'_, M>, kind: PartKind, id: u64, url: &PeerUrl) -> Vec<u8> {
    let head = PartHead { id, ..PartHead::default() };
    part_head(&target.context.identity, kind, head, 0, (target.peer.id, target.group), url)
}

/// Returns the next response if it has arrived.
async fn ready_response(client: &mut HttpClient) -> Result<Option<ResponseHead>, Interruption> {
    let mut response = pin!(client.response());
    match poll_fn(|cx| Poll::Ready(response.as_mut().poll(cx))).await {
        Poll::Ready(response) => response.map(Some).map_err(Interruption::Broken),
        Poll::Pending => Ok(None),
    }
}

/// Why a connection carries no more parts.
enum Interruption {
    /// Another connection may continue.
    Broken(ConnectionError),
    /// The snapshot is lost.
    Final(ConnectionError),
}

/// A part that was read from the body. One without bytes is the end.
struct Part {
    head: PartHead,
    bytes: Vec<u8>,
    /// The body of the request, if the part is compressed.
    compressed: Option<Vec<u8>>,
}

struct Sender<'a, M> {
    target: &'a Target<'a, M>,
    id: u64,
    pieces: Pieces,
    /// How many bytes were read from the body.
    offset: u64,
    unanswered: VecDeque<Part>,
    /// When the sender has begun to wait for the next part of the body.
    reading_since: Option<Instant>,
    waits: bool,
    /// How many parts may be unanswered. It is 0 while the peer is busy.
    window: usize,
    /// How long the response to a single part has taken.
    part_time: Duration,
    /// When the first connection broke since the peer's last response.
    broken_since: Option<Instant>,
    #[cfg(feature = "compression")]
    compressor: Option<PartCompressor>,
}

impl<M: TransportMessage> Sender<'_, M> {
    /// Sends the unanswered parts and all further ones, until the peer has accepted the end.
    async fn send_on(&mut self, mut client: HttpClient, url: &PeerUrl) -> Result<(), Interruption> {
        // The first part is answered before the second leaves. So a peer that refuses the snapshot gets little of it.
        self.window = self.window.min(1);
        let mut written = 0;
        // After this time, a peer that cannot be told to wait has given up.
        let stall_max = self.target.context.config.timeouts.snapshot_pause_max();
        loop {
            let has_end = self.unanswered.back().is_some_and(|part| part.bytes.is_empty());
            // Answers are read early. Otherwise a connection that breaks would lose them, and their parts be sent again.
            let early = if written > 0 { ready_response(&mut client).await? } else { None };
            let may_write = early.is_none() && written < self.window;
            if may_write && written < self.unanswered.len() {
                self.write_part(&mut client, written, url).await.map_err(Interruption::Broken)?;
                written += 1;
            } else if may_write
                && !has_end
                && self.read_part().await.map_err(Interruption::Final)?
            {
                // The next round writes the part.
            } else if written > 0 {
                let is_end = has_end && self.unanswered.len() == 1;
                let start = Instant::now();
                let is_ready = self.read_response(&mut client, early, is_end).await?;
                written -= 1;
                match (is_end, is_ready) {
                    (true, true) => return Ok(()),
                    (true, false) => continue,
                    (false, _) if self.window == 1 => self.part_time = start.elapsed(),
                    (false, _) => {}
                }
                self.pieces.spare = self.unanswered.pop_front().map_or(Vec::new(), |it| it.bytes);
                self.window = if is_ready { WINDOW_PARTS } else { 0 };
            } else if self.waits {
                let head = bodiless_head(self.target, PartKind::Wait, self.id, url);
                let within = self.target.context.config.timeouts.write;
                write(&mut client, &head, &[], within).await.map_err(Interruption::Broken)?;
                let is_ready = self.read_response(&mut client, None, false).await?;
                self.window = if is_ready { self.window.max(1) } else { 0 };
            } else if self.reading_since.is_some_and(|since| since.elapsed() >= stall_max) {
                return Err(Interruption::Final(ConnectionError::WriteTimeout(stall_max)));
            }
        }
    }

    /// Returns false if the body has no part yet, and it is time to tell that to the peer.
    async fn read_part(&mut self) -> Result<bool, ConnectionError> {
        let within = self.target.context.config.timeouts.heartbeat;
        self.reading_since.get_or_insert_with(Instant::now);
        let Ok(piece) = timeout(within, poll_fn(|cx| self.pieces.poll_next(cx))).await else {
            return Ok(false);
        };
        self.reading_since = None;
        let piece = piece?;
        let checksum = piece.checksum.unwrap_or_default();
        let head = PartHead { id: self.id, offset: self.offset, checksum };
        self.offset += piece.bytes.len() as u64;
        #[cfg(feature = "compression")]
        let compressed =
            self.compressor.as_mut().and_then(|compressor| compressor.compress(&piece.bytes));
        #[cfg(not(feature = "compression"))]
        let compressed = None;
        self.unanswered.push_back(Part { head, bytes: piece.bytes, compressed });
        Ok(true)
    }

    /// Writes the unanswered part at `position`.
    #[allow(
        clippy::needless_pass_by_ref_mut,
        reason = "with a shared borrow, the future is not Send"
    )]
    async fn write_part(
        &mut self,
        client: &mut HttpClient,
        position: usize,
        url: &PeerUrl,
    ) -> Result<(), ConnectionError> {
        let Target { context, peer, group } = *self.target;
        let Part { head, bytes, compressed } = &self.unanswered[position];
        let body = compressed.as_ref().unwrap_or(bytes);
        let kind = if bytes.is_empty() { PartKind::End } else { PartKind::Part };
        let head = part_head(&context.identity, kind, *head, body.len(), (peer.id, group), url);
        let head = with_compression(head, compressed.is_some());
        context.pacer.admit(bytes.len()).await;
        // On a slow link, full buffers hide all progress until the next response.
        write(client, &head, body, context.config.timeouts.write.max(self.part_time * 2)).await
    }

    /// Reads the response to the oldest request, whose head may have arrived `early`. Returns false if the peer is busy.
    async fn read_response(
        &mut self,
        client: &mut HttpClient,
        early: Option<ResponseHead>,
        is_end: bool,
    ) -> Result<bool, Interruption> {
        let context = self.target.context;
        let timeouts = &context.config.timeouts;
        // A peer that cannot say that it is busy answers the end once it has saved the snapshot.
        let is_silent = is_end && !self.waits;
        // The slowest link that a receiver accepts needs four read timeouts for a part.
        let within = if is_silent { timeouts.snapshot } else { timeouts.read * 4 };
        let response = match early {
            Some(response) => response,
            None => match timeout(within, client.response()).await {
                Ok(response) => response.map_err(Interruption::Broken)?,
                Err(_) if is_silent => {
                    return Err(Interruption::Final(ConnectionError::ReadTimeout(within)));
                }
                Err(_) => return Err(Interruption::Broken(ConnectionError::ReadTimeout(within))),
            },
        };
        let (text, _) = client.text(&response).await;
        if response.headers.get(SNAPSHOT).is_none() || response.status == DAMAGED {
            return Err(Interruption::Broken(ConnectionError::status(response.status, &text)));
        }
        let is_busy = self.waits && response.status == BUSY;
        if !is_busy {
            check_post_response(&response, &text, &context.identity)
                .map_err(Interruption::Final)?;
        }
        self.broken_since = None;
        Ok(!is_busy)
    }
}

/// Writes a request. It fails if the socket takes nothing `within` this time, and no response to an earlier one arrives.
async fn write(
    client: &mut HttpClient,
    head: &[u8],
    body: &[u8],
    within: Duration,
) -> Result<(), ConnectionError> {
    let head = client.addressed(head);
    let HttpClient { socket, received, .. } = client;
    let stalled = |_| ConnectionError::WriteTimeout(within);
    let mut request = Buf::chain(&head[..], body);
    while request.has_remaining() {
        let progress = poll_fn(|cx| {
            let written = pin!(socket.write_buf(&mut request)).poll(cx);
            if written.is_ready() || received.len() > RESPONSES_BYTES_MAX {
                return written;
            }
            pin!(socket.read_buf(received)).poll(cx)
        });
        if timeout(within, progress).await.map_err(stalled)?.map_err(ConnectionError::Io)? == 0 {
            return Err(ConnectionError::HeadTruncated);
        }
    }
    timeout(within, socket.flush()).await.map_err(stalled)?.map_err(ConnectionError::Io)
}
