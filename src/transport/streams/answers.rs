//! Reads the connection of an outgoing stream. Only a duplex connection carries anything in that direction.
//!
//! `delivery.rs` decodes and delivers the answers, and `send/writer.rs` writes the stream.

use super::delivery::Delivery;
use crate::buf::Pool;
use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::{BoxSocket, ConnectionError, TransportMessage};
use bytes::Bytes;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// The answers to the appends of a connection.
pub(crate) struct Answers<'a, M: TransportMessage> {
    context: &'a TaskContext<M>,
    peer: &'a Peer,
    /// The memory for the answers. Without it, any byte ends the stream.
    pool: Option<Pool>,
    /// The decoder of the answers. It is created at the first byte, so only a leader needs a block of memory.
    delivery: Option<Box<Delivery<'a, M>>>,
}

impl<'a, M: TransportMessage> Answers<'a, M> {
    pub(crate) fn new(context: &'a TaskContext<M>, peer: &'a Peer, pool: Option<Pool>) -> Self {
        Self { context, peer, pool, delivery: None }
    }

    /// Delivers the answers that have arrived. Returns why the connection must end.
    pub(crate) fn poll(
        &mut self,
        socket: &mut BoxSocket,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionError> {
        if let Some(delivery) = &mut self.delivery {
            return delivery.poll(socket, cx);
        }
        let mut first = [0; 1];
        let mut first = ReadBuf::new(&mut first);
        let read = ready!(Pin::new(&mut *socket).poll_read(cx, &mut first));
        let pool = match (read, self.pool.take()) {
            (Err(error), _) => return Poll::Ready(ConnectionError::Io(error)),
            _ if first.filled().is_empty() => return Poll::Ready(ConnectionError::Closed),
            (_, None) => return Poll::Ready(ConnectionError::UnexpectedBytes),
            (_, Some(pool)) => pool,
        };
        let first = Bytes::copy_from_slice(first.filled());
        let delivery = Delivery::of_answers(self.context, self.peer, pool, first);
        self.delivery.insert(Box::new(delivery)).poll(socket, cx)
    }
}
