//! Opens a stream. A member of etcd 2.0 offers only the older `msgapp` stream.
//!
//! That stream carries the messages of one term, and the request names the term. A follower that has accepted an
//! append knows the term of the leader. At a new term either of them ends the stream, and the follower dials again.
//!
//! `codec::msgapp` has the frames, and `accept/etcd_2.rs` is the other side.
//!
//! Source: etcd 2.2.5, `rafthttp/stream.go:291-329` (`streamReader.run`) and `377-387` (`updateMsgAppTerm`).

use super::connect::{self, Connected};
use super::upgrade::Upgrade;
use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::{ConnectionError, PeerUrl, StreamKind, Version};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

/// Opens a stream from `peer` at `url`.
pub(super) async fn connect<M: 'static>(
    context: &TaskContext<M>,
    peer: &Peer,
    codec: StreamCodec,
    url: &PeerUrl,
    upgrade: &mut Upgrade,
) -> Result<Connected, ConnectionError> {
    let accepts_2_0 = Version::UNREPORTED.is_at_least(&context.identity.version_min);
    match connect::connect(context, peer, codec, url, upgrade).await {
        Err(ConnectionError::Unsupported(StreamKind::MsgApp)) if accepts_2_0 => {}
        connected => return connected,
    }
    match peer.term() {
        Some(term) => {
            connect::connect(context, peer, StreamCodec::MsgApp { term }, url, upgrade).await
        }
        None => Err(ConnectionError::Unsupported(StreamKind::MsgApp)),
    }
}

/// Delivers the messages of a stream until it ends, or until its term has passed.
pub(super) async fn deliver(
    peer: &Peer,
    codec: StreamCodec,
    delivery: impl Future<Output = ConnectionError>,
) -> ConnectionError {
    let StreamCodec::MsgApp { term } = codec else {
        return delivery.await;
    };
    let (mut delivery, mut passed) = (pin!(delivery), pin!(peer.term_above(term)));
    poll_fn(|cx| match delivery.as_mut().poll(cx) {
        Poll::Pending => passed.as_mut().poll(cx).map(|()| ConnectionError::Aborted),
        // An idle etcd 2.0 sends nothing, so its silence is no failure.
        Poll::Ready(ConnectionError::ReadTimeout(_)) => Poll::Ready(ConnectionError::Aborted),
        ended => ended,
    })
    .await
}
