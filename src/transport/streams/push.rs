//! Dials a stream to a peer that cannot dial this member.
//!
//! Usually the receiver of a stream dials. Without a stream, each message is a request that takes a round trip. So if this
//! member reaches a peer that opens no stream, it opens one itself. A stream that the peer dials later replaces it.
//! Plain RPC also sends on the sender's connection. Without this, a leader with many groups would be far slower than on plain RPC.
//!
//! Only raftwire's own dialects have pushed streams. They are neither duplex nor compressed. `streams/pushed.rs` is the other side.

use super::outgoing::Outgoing;
use crate::transport::context::TaskContext;
use crate::transport::net::proxy::Purpose;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Claim;
use crate::transport::protocol::identity::{KnownFrames, Process};
use crate::transport::protocol::request::push_request;
use crate::transport::send::StreamFraming;
use crate::transport::{BoxSocket, ConnectionError, StreamKind, TransportMessage};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The longest pause after failures. A proxy that does not know the upgrade refuses it for ever.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Pushes the stream of this kind whenever the peer lacks it, until the peer is closed.
pub(crate) async fn push_streams<M: TransportMessage>(
    context: Arc<TaskContext<M>>,
    peer: Arc<Peer>,
    kind: StreamKind,
) {
    let is_needless =
        |peer: &Peer| peer.is_closed() || peer.is_resting() || !peer.contact().lacks_stream(kind);
    let needless = |peer: &Peer| is_needless(peer).then_some(ConnectionError::Replaced);
    // At first the peer gets its longest pause to dial. Once it has needed a pushed stream, the next one follows sooner.
    let redial = context.config.redial;
    let mut pause = redial.wait_max;
    loop {
        peer.until(|peer| (peer.is_closed() || !is_needless(peer)).then_some(())).await;
        let pushed = match timeout(pause, peer.until(needless)).await {
            Ok(error) => Err(error),
            Err(_) => peer.unless(needless, open(&context, &peer, kind)).await,
        };
        pause = match pushed {
            _ if peer.is_closed() => return,
            Ok(Some((socket, stream))) => {
                stream.write(&context, &peer, socket).await;
                if peer.queue(kind).is_open() { redial.wait_max } else { redial.wait_min }
            }
            Ok(None) => pause.saturating_mul(2).min(PAUSE_MAX),
            Err(_) => redial.wait_max,
        };
    }
}

/// A failure needs no report, because the messages are still posted.
async fn open<M: TransportMessage>(
    context: &TaskContext<M>,
    peer: &Peer,
    kind: StreamKind,
) -> Option<(BoxSocket, Outgoing)> {
    let url = peer.contact().url()?;
    let opening = async {
        let mut client = context.dial_for(Purpose::Upgrade, peer, &url).await.ok()?;
        let request = push_request(&context.identity, kind, peer.id, &url);
        let head = client.get(&request).await.ok()?;
        let process = Some(Process::of(&head.headers).filter(|_| head.status == 101)?);
        peer.contact().found(&url, process);
        let stream = Outgoing {
            codec: context.identity.codec(kind),
            framing: StreamFraming::Chunked,
            is_compressed: false,
            answers: None,
            reader: Claim { process, ..Claim::default() },
            is_raftwire: true,
            known_frames: KnownFrames::of(&head.headers),
        };
        Some((client.socket, stream))
    };
    peer.while_at(&url, opening).await.ok()?
}
