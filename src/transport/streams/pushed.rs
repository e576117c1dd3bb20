//! Reads a stream on a connection that its sender has dialed. `streams/push.rs` is the other side.

use super::delivery::Delivery;
use super::open::OpenStream;
use crate::buf::Pool;
use crate::http::Body;
use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Role;
use crate::transport::protocol::identity::Process;
use crate::transport::{BoxSocket, ConnectionError, StreamKind, TransportMessage};
use bytes::Bytes;
use std::future::poll_fn;

/// Delivers the messages of the stream until it ends, or until the peer pushes another one of the same kind.
pub(crate) async fn read_pushed<M: TransportMessage>(
    context: &TaskContext<M>,
    peer: &Peer,
    (kind, process): (StreamKind, Option<Process>),
    mut socket: BoxSocket,
    pool: Pool,
    early: Bytes,
) {
    let (connection, _open) = peer.counters(kind).open_incoming();
    let mut open = OpenStream::new(context, peer, kind, Role::Pushed, connection);
    let number = open.number;
    peer.progress.begin_reading(kind.into());
    let has_ended = |peer: &Peer| match peer.is_closed() {
        true => Some(ConnectionError::Stopped),
        false => {
            let contact = peer.contact();
            let is_last = contact.opened(Role::Pushed, kind) == number;
            (!is_last || contact.is_superseded(process)).then_some(ConnectionError::Replaced)
        }
    };
    let codec = context.identity.codec(kind);
    let mut delivery = Delivery::new(context, peer, codec, Body::chunked(), pool, early);
    let delivering = poll_fn(|cx| delivery.poll(&mut socket, cx));
    let (Ok(error) | Err(error)) = peer.unless(has_ended, delivering).await;
    open.error = error;
}
