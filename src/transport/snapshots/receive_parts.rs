//! Receives a snapshot in parts, which may arrive on several connections.
//!
//! ```text
//! requests ──checked parts──▶ channel ──▶ JoinedParts, as a socket ──▶ receive::receive
//! ```
//!
//! A task of its own receives the snapshot, so the handler does not notice a broken connection.
//!
//! A slow handler does not block the connection. The channel has room for the sender's whole window, and the status
//! `BUSY` holds back further parts. So the sender can tell a slow handler from a dead link.
//!
//! `protocol/snapshot_part.rs` describes the requests, and `receive.rs` decodes their joined bytes.

use super::receive;
use crate::http::{Body, Headers};
use crate::transport::context::TaskContext;
use crate::transport::context::parted_snapshots::{ArrivedParts, Parted, SnapshotKey, stopped};
use crate::transport::net::body::{BodyTimeout, SocketBody};
use crate::transport::net::first::{First, first};
use crate::transport::pipeline::delivery::Origin;
#[cfg(feature = "compression")]
use crate::transport::protocol::compression::decompress_part;
use crate::transport::protocol::response::HttpResponse;
use crate::transport::protocol::snapshot_part::{
    BUSY, DAMAGED, PART_BYTES_MAX, PartHead, PartKind, WAITS, WINDOW_PARTS,
};
use crate::transport::{BoxSocket, TransportMessage};
use bytes::{Bytes, BytesMut};
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// How many checked parts may wait for the handler before the sender is held back.
const WAITING_PARTS: usize = 4;

/// How long a request waits for the handler at most, before it gets the status [`BUSY`].
const BUSY_AFTER: Duration = Duration::from_secs(1);

/// The read timeout for a sender that knows [`PartKind::Wait`]. Its requests show that it is alive, so it may send no data for long.
const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Answers one request of a snapshot in parts. The error is the response too.
pub(crate) async fn answer<M: TransportMessage>(
    context: &Arc<TaskContext<M>>,
    origin: Origin,
    kind: PartKind,
    headers: &Headers,
    mut body: SocketBody<'_>,
) -> Result<(), HttpResponse> {
    let head = PartHead::read(headers)
        .ok_or_else(|| HttpResponse::error(400, "invalid snapshot header"))?;
    let key = (origin.named, head.id, origin.is_peer);
    let all = || context.parted_snapshots.all();
    // The sender may have become a peer since it opened the snapshot.
    let known_key = if all().contains_key(&key) { key } else { (key.0, key.1, false) };
    let parted = match kind {
        PartKind::Open => return open(context, origin, key, waits(context, headers)),
        PartKind::Cancel => {
            all().remove(&known_key);
            return Ok(());
        }
        PartKind::Part | PartKind::Wait | PartKind::End => all().get(&known_key).cloned(),
    };
    let parted = parted.ok_or_else(|| HttpResponse::error(404, "unknown snapshot"))?;
    parted.has_ended.send_modify(|_| {});
    // With room for the whole part, its pieces need not be joined.
    let announced = body.body.bytes_left().and_then(|bytes| usize::try_from(bytes).ok());
    let room = announced.unwrap_or_default().min(PART_BYTES_MAX);
    body.unparsed.reserve(room.saturating_sub(body.unparsed.len()));
    let bytes = match body.read_all(PART_BYTES_MAX).await {
        Ok(Some(bytes)) if bytes.is_empty() != (kind == PartKind::Part) => bytes,
        Ok(_) => return Err(HttpResponse::error(400, "invalid length of a part")),
        Err(_) => return Err(HttpResponse::error(DAMAGED, "error reading a part")),
    };
    #[cfg(feature = "compression")]
    let bytes = if context.identity.compresses_with(headers) {
        let damaged = || HttpResponse::error(DAMAGED, "invalid compressed part");
        decompress_part(&bytes).ok_or_else(damaged)?.into()
    } else {
        bytes
    };
    let timeouts = &context.config.timeouts;
    let added = async {
        if kind != PartKind::Wait {
            parted.add(head, bytes).await?;
        }
        if !parted.waits {
            return parted.await_handler(kind).await;
        }
        let within = BUSY_AFTER.min(timeouts.heartbeat).min(timeouts.snapshot / 2);
        let ready = timeout(within, parted.await_handler(kind)).await;
        ready.unwrap_or_else(|_| Err(HttpResponse::new(BUSY, "")))
    };
    let added = timeout(timeouts.snapshot, added);
    added.await.unwrap_or_else(|_| Err(HttpResponse::error(500, "the handler is busy")))
}

/// Returns whether both members use [`PartKind::Wait`] and [`BUSY`]. The headers are those of `open`.
pub(crate) fn waits<M>(context: &TaskContext<M>, headers: &Headers) -> bool {
    context.config.snapshot_limits.waits && headers.get(WAITS).is_some()
}

/// Starts the task that receives a snapshot.
fn open<M: TransportMessage>(
    context: &Arc<TaskContext<M>>,
    origin: Origin,
    key: SnapshotKey,
    waits: bool,
) -> Result<(), HttpResponse> {
    let permit = receive::admit(context, origin)?;
    let (parts, waiting) = mpsc::channel(WAITING_PARTS + WINDOW_PARTS);
    let (has_ended, requests) = watch::channel(false);
    let (finish, outcome) = watch::channel(None);
    let input = ArrivedParts { bytes: 0, checksum: 0, parts }.into();
    context.parted_snapshots.insert(key, Parted { input, waits, has_ended, outcome });
    let shared = context.clone();
    (context.spawner.task)(Box::pin(async move {
        let joined = JoinedParts { waiting, current: Bytes::new(), has_ended: false };
        let pause_max = shared.config.timeouts.snapshot_pause_max();
        let incoming = SocketBody {
            socket: &mut (Box::new(tokio::io::join(joined, tokio::io::sink())) as BoxSocket),
            unparsed: &mut BytesMut::new(),
            body: &mut Body::until_close(),
            timeout: &mut BodyTimeout::new(if waits { NO_TIMEOUT } else { pause_max }),
        };
        let receiving = receive::receive(&shared, origin, incoming);
        let silence =
            async { if waits { silence(requests, pause_max).await } else { pending().await } };
        let response = match first(receiving, silence).await {
            First::Left(response) => response,
            First::Right(()) => None,
        };
        drop(permit);
        finish.send_replace(Some(response.unwrap_or_else(stopped)));
    }));
    Ok(())
}

/// Resolves if no request arrives for `pause_max` before the end.
async fn silence(mut has_ended: watch::Receiver<bool>, pause_max: Duration) {
    while let Ok(request) = timeout(pause_max, has_ended.changed()).await {
        // The reader learns of a cancellation from the channel of the parts.
        if request.is_err() || *has_ended.borrow() {
            pending::<()>().await;
        }
    }
}

/// The parts of a snapshot as one stream of bytes.
struct JoinedParts {
    waiting: mpsc::Receiver<Bytes>,
    current: Bytes,
    has_ended: bool,
}

impl AsyncRead for JoinedParts {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.current.is_empty() && !self.has_ended {
            let canceled = || io::Error::new(io::ErrorKind::UnexpectedEof, "it was canceled");
            // If the snapshot is canceled, the handler does not get the parts that still wait for it.
            if self.waiting.is_closed() && self.waiting.len() > WAITING_PARTS {
                return Poll::Ready(Err(canceled()));
            }
            self.current = ready!(self.waiting.poll_recv(cx)).ok_or_else(canceled)?;
            self.has_ended = self.current.is_empty();
        }
        let len = self.current.len().min(room.remaining());
        room.put_slice(&self.current.split_to(len));
        Poll::Ready(Ok(()))
    }
}
