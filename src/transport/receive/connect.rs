//! Opens a stream from a peer.

use crate::http::Body;
use crate::transport::client::{HttpClient, check_stream_response, stream_request};
use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::remotes::announced_urls;
use crate::transport::stream_codec::StreamCodec;
use crate::transport::{BoxSocket, ConnectionError, PeerUrl};
use bytes::Bytes;

/// A stream that the peer has opened.
pub(super) struct Connected {
    pub(super) codec: StreamCodec,
    pub(super) socket: BoxSocket,
    pub(super) body: Body,
    /// The part of the body that was read together with the head.
    pub(super) received: Bytes,
}

/// Opens a stream from `peer` at `url`.
pub(super) async fn connect<M: 'static>(
    context: &TaskContext<M>,
    peer: &Peer,
    codec: StreamCodec,
    url: &PeerUrl,
) -> Result<Connected, ConnectionError> {
    let TaskContext { config, identity, .. } = context;
    let mut client = HttpClient::dial(context, peer, url).await?;
    let request = stream_request(identity, codec, peer.id, url);
    let head = client.get(&request, &config.head, config.timeouts.head).await?;
    let text = match head.status {
        200 => Vec::new(),
        _ => client.text(&head, config.timeouts.head).await.0,
    };
    check_stream_response(&head, &text, identity, codec)?;
    peer.announced(&announced_urls(&head.headers).unwrap_or_default());
    let HttpClient { socket, received } = client;
    Ok(Connected { codec, socket, body: head.body("GET")?, received: received.freeze() })
}
