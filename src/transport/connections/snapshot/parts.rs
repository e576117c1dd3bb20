//! Sends a snapshot in parts, each with a checksum, and continues after a broken connection.
//!
//! The sender keeps each part until the peer has answered it. On a new connection it sends those parts again. So the
//! body is read once, and need not be able to seek.
//!
//! `snapshot_part.rs` describes the requests, and `accept/snapshot_parts.rs` is the other side.

use super::Target;
use super::pieces::Pieces;
use crate::buf::WriteQueue;
use crate::http::{HeadLimits, ResponseHead};
use crate::transport::net::client::HttpClient;
#[cfg(feature = "compression")]
use crate::transport::protocol::compression::PartPacker;
use crate::transport::protocol::request::{check_post_response, part_head, with_compression};
use crate::transport::protocol::snapshot_part::{DAMAGED, PartHead, PartKind, SNAPSHOT};
use crate::transport::{ConnectionError, PeerUrl, SnapshotBody, TransportMessage};
use bytes::Buf;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

/// How many parts may be unanswered. Together they have 8 MiB, which fills 1 Gbit/s at a round trip of 60 ms.
const WINDOW_PARTS: usize = 32;

/// A snapshot that the peer expects.
pub(super) struct Opened {
    client: HttpClient,
    /// Set if both members compress.
    #[cfg(feature = "compression")]
    packer: Option<PartPacker>,
}

/// Announces a snapshot. Returns `None` if parts cannot be sent.
pub(super) async fn open<M: TransportMessage>(
    target: &Target<'_, M>,
    id: u64,
    url: &PeerUrl,
) -> Result<Option<Opened>, ConnectionError> {
    let Target { context, peer, group } = *target;
    let (config, head) = (&context.config, PartHead { id, ..PartHead::default() });
    let request = part_head(&context.identity, PartKind::Open, head, 0, (peer.id, group), url);
    let mut client = HttpClient::dial(context, peer, url).await?;
    // Parts need many unanswered requests on one connection, which few proxies allow.
    if client.forwarder().is_some() {
        return Ok(None);
    }
    let response = client.get(&request, &config.head, config.timeouts.head).await?;
    if response.headers.get(SNAPSHOT).is_none() {
        return Ok(None);
    }
    let (text, _) = client.text(&response, config.timeouts.head).await;
    check_post_response(&response, &text, &context.identity)?;
    Ok(Some(Opened {
        client,
        #[cfg(feature = "compression")]
        packer: context.identity.compresses_with(&response.headers).then(PartPacker::default),
    }))
}

/// Tells the peer that no more parts follow. If that fails, the peer gives up by itself.
pub(super) async fn cancel<M: TransportMessage>(target: &Target<'_, M>, id: u64) {
    let Target { context, peer, group } = *target;
    let Some(url) = peer.urls().current() else { return };
    let (config, head) = (&context.config, PartHead { id, ..PartHead::default() });
    let request = part_head(&context.identity, PartKind::Cancel, head, 0, (peer.id, group), &url);
    if let Ok(mut client) = HttpClient::dial(context, peer, &url).await {
        let _ = client.get(&request, &config.head, config.timeouts.head).await;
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
        broken_since: None,
        #[cfg(feature = "compression")]
        packer: opened.packer,
    };
    let mut client = Ok(opened.client);
    loop {
        let failure = match client {
            Ok(client) => {
                let sent = peer.until_moved(&url, sender.send_on(client, &url)).await;
                sent.unwrap_or_else(|moved| Err(Failure::Broken(moved)))
            }
            Err(error) => Err(Failure::Broken(error)),
        };
        let error = match failure {
            Ok(()) => return Ok(sender.offset.saturating_sub(envelope_bytes)),
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::Broken(error)) => error,
        };
        let broken_since = sender.broken_since.get_or_insert_with(Instant::now);
        if broken_since.elapsed() >= context.config.timeouts.resume {
            return Err(error);
        }
        peer.urls().failed(&url);
        sleep(context.config.redial.wait_min).await;
        url = peer.urls().current().ok_or(ConnectionError::NoUrl)?;
        client = peer.while_at(&url, HttpClient::dial(context, peer, &url)).await.and_then(|it| it);
    }
}

/// Returns the next response if it has arrived.
async fn ready_response(
    client: &mut HttpClient,
    limits: &HeadLimits,
) -> Result<Option<ResponseHead>, Failure> {
    let mut response = pin!(client.response(limits));
    match poll_fn(|cx| Poll::Ready(response.as_mut().poll(cx))).await {
        Poll::Ready(response) => response.map(Some).map_err(Failure::Broken),
        Poll::Pending => Ok(None),
    }
}

/// Why a connection carries no more parts.
enum Failure {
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
    packed: Option<Vec<u8>>,
}

struct Sender<'a, M> {
    target: &'a Target<'a, M>,
    id: u64,
    pieces: Pieces,
    /// How many bytes were read from the body.
    offset: u64,
    unanswered: VecDeque<Part>,
    /// When the first connection broke since the peer last accepted a part.
    broken_since: Option<Instant>,
    #[cfg(feature = "compression")]
    packer: Option<PartPacker>,
}

impl<M: TransportMessage> Sender<'_, M> {
    /// Sends the unanswered parts and all further ones, until the peer has accepted the end.
    async fn send_on(&mut self, mut client: HttpClient, url: &PeerUrl) -> Result<(), Failure> {
        // The first part is answered before the second leaves. So a peer that refuses the snapshot gets little of it.
        let (mut written, mut window) = (0, 1);
        let limits = &self.target.context.config.head;
        loop {
            let has_end = self.unanswered.back().is_some_and(|part| part.bytes.is_empty());
            // Answers are read early. Otherwise a connection that breaks would lose them, and their parts be sent again.
            let early = if written > 0 { ready_response(&mut client, limits).await? } else { None };
            let may_write = early.is_none() && written < window;
            if may_write && written < self.unanswered.len() {
                self.write(&mut client, written, url).await.map_err(Failure::Broken)?;
                written += 1;
            } else if may_write && !has_end {
                self.read_part().await.map_err(Failure::Final)?;
            } else {
                let is_end = has_end && self.unanswered.len() == 1;
                let response = match early {
                    Some(response) => response,
                    None => self.await_response(&mut client, is_end).await?,
                };
                self.check(&mut client, &response).await?;
                if is_end {
                    return Ok(());
                }
                self.pieces.spare = self.unanswered.pop_front().map_or(Vec::new(), |it| it.bytes);
                (written, window, self.broken_since) = (written - 1, WINDOW_PARTS, None);
            }
        }
    }

    async fn read_part(&mut self) -> Result<(), ConnectionError> {
        let within = self.target.context.config.timeouts.write;
        let piece = timeout(within, poll_fn(|cx| self.pieces.poll_next(cx))).await;
        let piece = piece.map_err(|_| ConnectionError::WriteTimeout(within))??;
        let checksum = piece.checksum.unwrap_or_default();
        let head = PartHead { id: self.id, offset: self.offset, checksum };
        self.offset += piece.bytes.len() as u64;
        #[cfg(feature = "compression")]
        let packed = self.packer.as_mut().and_then(|packer| packer.pack(&piece.bytes));
        #[cfg(not(feature = "compression"))]
        let packed = None;
        self.unanswered.push_back(Part { head, bytes: piece.bytes, packed });
        Ok(())
    }

    /// Writes the unanswered part at `position`.
    async fn write(
        &mut self,
        client: &mut HttpClient,
        position: usize,
        url: &PeerUrl,
    ) -> Result<(), ConnectionError> {
        let Target { context, peer, group } = *self.target;
        let Part { head, bytes, packed } = &self.unanswered[position];
        let body = packed.as_ref().unwrap_or(bytes);
        let kind = if bytes.is_empty() { PartKind::End } else { PartKind::Part };
        let head = part_head(&context.identity, kind, *head, body.len(), (peer.id, group), url);
        let head = with_compression(head, packed.is_some());
        let head = client.addressed(&head);
        context.pacer.admit(bytes.len()).await;
        let within = context.config.timeouts.write;
        let stalled = |_| ConnectionError::WriteTimeout(within);
        let mut request = Buf::chain(&head[..], &body[..]);
        while request.has_remaining() {
            let written = timeout(within, client.socket.write_buf(&mut request)).await;
            if written.map_err(stalled)?.map_err(ConnectionError::Io)? == 0 {
                return Err(ConnectionError::HeadTruncated);
            }
        }
        timeout(within, client.socket.flush()).await.map_err(stalled)?.map_err(ConnectionError::Io)
    }

    /// Waits for the response to the oldest part. The peer answers the end once it has saved the snapshot.
    async fn await_response(
        &mut self,
        client: &mut HttpClient,
        is_end: bool,
    ) -> Result<ResponseHead, Failure> {
        let config = &self.target.context.config;
        // The slowest link that a receiver accepts needs four read timeouts for a part.
        let within = if is_end { config.timeouts.snapshot } else { config.timeouts.read * 4 };
        match timeout(within, client.response(&config.head)).await {
            Ok(response) => response.map_err(Failure::Broken),
            Err(_) if is_end => Err(Failure::Final(ConnectionError::ReadTimeout(within))),
            Err(_) => Err(Failure::Broken(ConnectionError::ReadTimeout(within))),
        }
    }

    /// Reads the rest of a response, and checks that the peer has accepted the part.
    async fn check(
        &mut self,
        client: &mut HttpClient,
        response: &ResponseHead,
    ) -> Result<(), Failure> {
        let (text, _) = client.text(response, self.target.context.config.timeouts.head).await;
        let is_from_peer = response.headers.get(SNAPSHOT).is_some();
        match (is_from_peer, check_post_response(response, &text, &self.target.context.identity)) {
            (true, Ok(())) => Ok(()),
            (true, Err(error)) if response.status != DAMAGED => Err(Failure::Final(error)),
            _ => Err(Failure::Broken(ConnectionError::status(response.status, &text))),
        }
    }
}
