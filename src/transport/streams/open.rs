//! The events of an open stream, in either direction.

use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Role;
use crate::transport::{ConnectionError, Direction, Event, StreamKind};
use tokio::time::Instant;

/// Reports the events of an open stream. `new` reports that the stream has opened.
///
/// Dropping this reports the end of the stream and the lost messages. It happens on drop because the task of a
/// stream may be aborted at any time.
pub(crate) struct OpenStream<'a, M: 'static> {
    context: &'a TaskContext<M>,
    peer: &'a Peer,
    kind: StreamKind,
    role: Role,
    connection: u64,
    /// The number of the stream among those of its role and kind.
    pub(crate) number: u64,
    /// Why the stream ended.
    pub(crate) error: ConnectionError,
}

impl<'a, M: 'static> OpenStream<'a, M> {
    pub(crate) fn new(
        context: &'a TaskContext<M>,
        peer: &'a Peer,
        kind: StreamKind,
        role: Role,
        connection: u64,
    ) -> Self {
        let number = peer.contact().stream_opened(role, kind, Instant::now());
        let direction = role.direction();
        context.emit(&Event::Opened { peer: peer.id, kind, direction, connection });
        Self { context, peer, kind, role, connection, number, error: ConnectionError::Stopped }
    }
}

impl<M: 'static> Drop for OpenStream<'_, M> {
    fn drop(&mut self) {
        let Self { kind, role, connection, .. } = *self;
        let (peer, direction, error) = (self.peer.id, role.direction(), &self.error);
        self.peer.contact().stream_ended(role, kind, error, Instant::now());
        self.context.emit(&Event::Ended { peer, kind, direction, connection, error });
        if direction == Direction::Outgoing {
            self.context.report_lost(self.peer, self.peer.queue(kind), self.peer.counters(kind));
        }
    }
}
