//! Opens a stream from a peer.

use crate::http::Body;
use crate::transport::client::{
    HttpClient, check_stream_response, duplex_request, probe_request, stream_request,
};
use crate::transport::context::TaskContext;
use crate::transport::identity::{DUPLEX, names_duplex};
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
    /// Whether the peer reads the answers from this connection.
    pub(super) is_duplex: bool,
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
    let mut asks_for_duplex = identity.wants_duplex(codec);
    // The peer may be etcd, which must get only requests that it knows. It knows the probe, and the response shows whether the
    // peer offers duplex.
    if asks_for_duplex && identity.dialect.is_none() {
        let head = client.get(&probe_request(url), &config.head, config.timeouts.head).await?;
        asks_for_duplex = head.headers.get(DUPLEX).is_some();
        if !client.text(&head, config.timeouts.head).await.1 || !head.keeps_alive() {
            client = HttpClient::dial(context, peer, url).await?;
        }
    }
    let mut head = loop {
        let request = match asks_for_duplex {
            true => duplex_request(identity, peer.id, url),
            false => stream_request(identity, codec, peer.id, url),
        };
        let head = client.get(&request, &config.head, config.timeouts.head).await?;
        if !asks_for_duplex || matches!(head.status, 101 | 200) {
            break head;
        }
        // A proxy may refuse an upgrade that it does not know. Envoy does.
        (client, asks_for_duplex) = (HttpClient::dial(context, peer, url).await?, false);
    };
    let is_duplex = asks_for_duplex && head.status == 101 && names_duplex(&head.headers);
    if is_duplex {
        // The remaining checks are the same as for a stream in one direction.
        head.status = 200;
    }
    let text = match head.status {
        200 => Vec::new(),
        _ => client.text(&head, config.timeouts.head).await.0,
    };
    check_stream_response(&head, &text, identity, codec)?;
    peer.announced(&announced_urls(&head.headers).unwrap_or_default());
    let HttpClient { socket, received } = client;
    let body = if is_duplex { Body::chunked() } else { head.body("GET")? };
    Ok(Connected { codec, socket, body, received: received.freeze(), is_duplex })
}
