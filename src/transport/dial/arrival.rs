//! Tells a peer that this member is up, without opening a stream.
//!
//! A member that has restarted must get a heartbeat before its election timeout, but the dials of its leader may hang for
//! seconds. The member does not know who leads. So it asks each resting peer whether that one has messages for it.

use crate::http::Headers;
use crate::transport::context::TaskContext;
use crate::transport::context::remotes::sender;
use crate::transport::peer::Peer;
use crate::transport::protocol::identity::Process;
use crate::transport::protocol::request::arrival_request;
use crate::transport::{ConnectionError, HttpResponse};
use tokio::time::Instant;

/// The status with which a member says that it needs no streams.
const NOT_AWAITED: u16 = 204;

/// Returns whether the peer wants streams with this member. Release 0.1.6 always does, and answers with 404.
///
/// A failure needs no report. The first message to the peer dials again.
pub(crate) async fn is_awaited<M: 'static>(context: &TaskContext<M>, peer: &Peer) -> bool {
    let urls = peer.contact().urls();
    let asking = async {
        for url in &urls {
            let Ok(mut client) = context.dial(peer, url).await else { continue };
            let request = arrival_request(&context.identity, peer.id, url);
            if let Ok(head) = client.get(&request).await {
                return head.status != NOT_AWAITED;
            }
        }
        false
    };
    let is_needless =
        |peer: &Peer| (peer.is_closed() || !peer.is_resting()).then_some(ConnectionError::Stopped);
    peer.unless(is_needless, asking).await.unwrap_or(false)
}

/// Answers a peer's request for `/raftwire/arrival`. An unknown sender does not become a remote, because it has no message.
pub(crate) fn answer<M>(context: &TaskContext<M>, headers: &Headers) -> HttpResponse {
    let peer = sender(headers).and_then(|from| context.peers.find(from));
    let Some(peer) = peer.filter(|peer| !peer.is_resting()) else {
        return HttpResponse::new(NOT_AWAITED, "");
    };
    peer.contact().asked(Process::of(headers), Instant::now());
    HttpResponse::new(200, "")
}
