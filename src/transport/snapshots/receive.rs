//! Receives a `MsgSnap` and its database, which are the body of a request.
//!
//! The handler saves the database, which it reads from `handler/snapshot_reader.rs`. `receive_parts.rs` joins parts first.
//!
//! Source: etcd 3.7.4, `rafthttp/http.go:208-334` (`snapshotHandler`).

use crate::MemberId;
use crate::error::{DecodeError, DecodeErrorKind};
use crate::http::{Body, BodyError, BodyErrorKind};
use crate::raftpb::MessageType;
use crate::transport::context::TaskContext;
use crate::transport::handler::snapshot_reader::SnapshotReader;
use crate::transport::net::body::{BodyTimeout, SocketBody};
use crate::transport::net::first::{First, first};
use crate::transport::pipeline::delivery::{CODEC_LIMITS, Origin, explain_undecodable};
use crate::transport::pipeline::receiver::MessageReceiver;
use crate::transport::protocol::response::HttpResponse;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::{ConnectionError, Event, TransportMessage};
use bytes::BytesMut;
use std::future::pending;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::spawn_blocking;

/// Takes one of the places for snapshots. The error is the response.
pub(crate) fn admit<M: 'static>(
    context: &TaskContext<M>,
    origin: Origin,
) -> Result<OwnedSemaphorePermit, HttpResponse> {
    // A transfer that is dropped counts as failed.
    let count_failure = || drop(context.peers.snapshots_from(origin.named).start());
    context
        .handler
        .expect_snapshot(origin.group)
        .inspect_err(|_| count_failure())
        .map_err(|it| failed(&it))?;
    #[allow(clippy::indexing_slicing, reason = "the array has a place for both values")]
    let permits = context.snapshot_permits[usize::from(origin.is_peer)].clone();
    permits.try_acquire_owned().map_err(|_| {
        count_failure();
        let max = context.config.snapshot_limits.receiving_max;
        let cause = format!("the limit is {max} at once (SnapshotLimits::receiving_max)");
        origin.refusal(503, "too many snapshots", &cause)
    })
}

/// Receives a snapshot, and returns the response. Returns `None` if its sender or its group is removed meanwhile.
pub(crate) async fn receive<M: TransportMessage>(
    context: &TaskContext<M>,
    origin: Origin,
    incoming: SocketBody<'_>,
) -> Option<HttpResponse> {
    let counters = context.peers.snapshots_from(origin.named);
    let transfer = counters.start();
    let peer = origin.named.and_then(|id| context.peers.find(id));
    let group = context.handler.expect_snapshot(origin.group).ok()?;
    let peer_closed = async {
        match &peer {
            Some(peer) => peer.closed().await,
            None => pending().await,
        }
    };
    let group_ended = async {
        match group {
            Some(mut group) => drop(group.changed().await),
            None => pending().await,
        }
    };
    let receiving = save_and_deliver(context, origin, incoming, &counters);
    let First::Right(received) = first(first(peer_closed, group_ended), receiving).await else {
        return None;
    };
    Some(received.err().unwrap_or_else(|| {
        transfer.succeeded();
        HttpResponse::new(204, "")
    }))
}

/// Passes the database and then the message to the handler. The error is the response.
async fn save_and_deliver<M: TransportMessage>(
    context: &TaskContext<M>,
    origin: Origin,
    mut incoming: SocketBody<'_>,
    counters: &Arc<SnapshotCounters>,
) -> Result<(), HttpResponse> {
    let (message, piece) = receive_envelope(context, origin, &mut incoming).await?;
    let from = origin.named.unwrap_or_else(|| message.head().from);
    let refused = |(status, reason)| {
        HttpResponse::error(status, &format!("failed to process raft message ({reason})"))
    };
    // etcd checks this only after it has saved the database.
    context.check(from, &message).map_err(refused)?;
    let message = save_database(context, from, origin, message, piece, incoming, counters).await?;
    if context.deliver(from, origin.group, message).await.map_err(refused)? {
        context.emit(&Event::Delivered { peer: from });
    }
    Ok(())
}

/// Reads the `MsgSnap`. Also returns the first bytes of the database. The error is the response.
async fn receive_envelope<M: TransportMessage>(
    context: &TaskContext<M>,
    origin: Origin,
    body: &mut SocketBody<'_>,
) -> Result<(M, BytesMut), HttpResponse> {
    let mut codec = context.config.codec.clone();
    let bytes_max = context.config.snapshot_limits.message_bytes_max;
    codec.limits.message_bytes_max = bytes_max;
    let mut receiver = MessageReceiver::<M>::new(codec, context.pool_for(origin.is_peer));
    let mut piece = BytesMut::new();
    let message = receiver.receive_frame(&mut piece, body).await.map_err(|error| {
        let text = match error {
            ConnectionError::Closed => "EOF".to_owned(),
            ConnectionError::Body(BodyError { kind: BodyErrorKind::Truncated, .. })
            | ConnectionError::Decode(DecodeError {
                kind: DecodeErrorKind::Truncated | DecodeErrorKind::Overrun,
                ..
            }) => "unexpected EOF".to_owned(),
            ConnectionError::Decode(
                error @ DecodeError { kind: DecodeErrorKind::Limit { limit, .. }, .. },
            ) => {
                let setting = if limit == bytes_max {
                    "SnapshotLimits::message_bytes_max"
                } else {
                    CODEC_LIMITS
                };
                let text = "failed to decode raft message (rafthttp: error limit exceeded)";
                return origin.refusal(400, text, &explain_undecodable(&error, setting));
            }
            error => error.to_string(),
        };
        undecodable(&text)
    })?;
    if message.head().message_type != MessageType::SNAP {
        return Err(HttpResponse::error(400, "wrong raft message type"));
    }
    // etcd 3.6 and 3.7 panic here.
    if message.snapshot().is_none() {
        return Err(undecodable("the message has no snapshot"));
    }
    Ok((message, piece))
}

fn undecodable(text: &str) -> HttpResponse {
    HttpResponse::error(400, &format!("failed to decode raft message ({text})"))
}

fn failed(error: &io::Error) -> HttpResponse {
    HttpResponse::error(500, &format!("failed to save KV snapshot ({error})"))
}

/// Passes the database to the handler. The error is the response.
async fn save_database<M: TransportMessage>(
    context: &TaskContext<M>,
    from: MemberId,
    origin: Origin,
    message: M,
    piece: BytesMut,
    SocketBody { socket, unparsed, body, timeout }: SocketBody<'_>,
    counters: &Arc<SnapshotCounters>,
) -> Result<M, HttpResponse> {
    // Dropped when this task ends, so that the reader returns an error.
    let (_waiting, canceled) = oneshot::channel();
    let limits = &context.config.snapshot_limits;
    let mut reader = SnapshotReader {
        group: origin.group,
        socket: std::mem::replace(socket, Box::new(tokio::io::empty())),
        unparsed: std::mem::take(unparsed),
        body: std::mem::replace(body, Body::until_close()),
        piece,
        bytes_left_max: limits.database_bytes_max,
        is_too_large: false,
        reads_are_large: false,
        counters: counters.clone(),
        timeout: BodyTimeout::new(timeout.timeout),
        runtime: Some(Handle::current()),
        canceled,
        installation: None,
    };
    let received = match limits.uses_threads {
        true => Ok(()),
        false => reader.receive_all(limits.message_bytes_max).await,
    };
    let handler = Arc::clone(&context.handler);
    let saving = move || {
        let saved = received.and_then(|()| {
            let save = || handler.save_snapshot(from, &message, &mut reader);
            let saved = catch_unwind(AssertUnwindSafe(save));
            saved.unwrap_or_else(|_| Err(io::Error::other("the handler panicked")))
        });
        (saved.and_then(|()| reader.finish()), message, reader)
    };
    let (saved, message, reader) = match limits.uses_threads {
        true => spawn_blocking(saving).await.map_err(|error| failed(&error.into()))?,
        false => saving(),
    };
    (*socket, *unparsed, *body) = (reader.socket, reader.unparsed, reader.body);
    saved.map_err(|error| match reader.is_too_large {
        true => {
            let max = limits.database_bytes_max;
            let cause = format!("the limit is {max} bytes (SnapshotLimits::database_bytes_max)");
            origin.refusal(500, &format!("failed to save KV snapshot ({error})"), &cause)
        }
        false => failed(&error),
    })?;
    if let Some(installation) = reader.installation {
        installation.await.unwrap_or_else(|error| Err(error.into())).map_err(|it| failed(&it))?;
    }
    Ok(message)
}
