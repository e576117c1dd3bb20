//! Runs a stream to a peer, on a connection that either side has dialed.

use super::answers::Answers;
use super::open::OpenStream;
use crate::buf::Pool;
use crate::transport::context::TaskContext;
use crate::transport::net::socket::limit_unsent;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::{Claim, Role};
use crate::transport::protocol::identity::KnownFrames;
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::send::{Encoder, StreamFraming, StreamWriter};
use crate::transport::{BoxSocket, Event, StreamKind, TransportMessage};

/// A stream on which both sides have agreed.
pub(crate) struct Outgoing {
    pub(crate) codec: StreamCodec,
    pub(crate) framing: StreamFraming,
    pub(crate) is_compressed: bool,
    /// The memory for the answers on a duplex connection.
    pub(crate) answers: Option<Pool>,
    pub(crate) reader: Claim,
    /// Whether the reader is raftwire, and not etcd.
    pub(crate) is_raftwire: bool,
    pub(crate) known_frames: KnownFrames,
}

impl Outgoing {
    /// Replaces the open stream of this kind, and writes until the connection ends.
    pub(crate) async fn write<M: TransportMessage>(
        self,
        context: &TaskContext<M>,
        peer: &Peer,
        socket: BoxSocket,
    ) {
        let (kind, config) = (self.codec.kind(), &context.config);
        if let (StreamKind::Message, Some(bytes)) = (kind, config.socket.unsent_bytes) {
            limit_unsent(&socket, bytes);
        }
        let on_written = |messages| context.emit(&Event::Written { peer: peer.id, kind, messages });
        peer.contact().set_reader(kind, self.reader);
        let mut codec = config.codec.clone();
        codec.may_drop_fields = !self.is_raftwire;
        let writer = StreamWriter::attach(
            &socket,
            peer.queue(kind),
            Encoder::stream(self.codec, codec).for_reader(self.known_frames),
            peer.counters(kind),
            &config.timeouts,
            self.framing,
            self.is_compressed,
            &on_written,
            &peer.progress,
        );
        let Some(writer) = writer.map(|it| it.of_stream(kind, self.is_raftwire)) else { return };
        let mut open = OpenStream::new(context, peer, kind, Role::Outgoing, writer.number());
        if kind == StreamKind::Message {
            peer.move_backlog::<M>();
        }
        // The writer counts its unwritten messages as lost when it is dropped, and `open` then reports them. So
        // declare the writer last, to drop it first.
        let (mut socket, mut writer) = (socket, writer);
        let mut answers = Answers::new(context, peer, self.answers);
        open.error = writer.run(&mut socket, |socket, cx| answers.poll(socket, cx)).await;
    }
}
