//! Opens a stream from a peer.
//!
//! `reader.rs` chooses the address and the time of each dial, and `delivery.rs` reads the open stream.

use super::upgrade::Upgrade;
use crate::http::{Body, ResponseHead};
use crate::transport::client::{
    HttpClient, check_stream_response, duplex_request, probe_request, stream_request,
};
use crate::transport::context::TaskContext;
use crate::transport::identity::{DUPLEX, names_duplex};
use crate::transport::peer::Peer;
use crate::transport::remotes::announced_urls;
use crate::transport::stream_codec::StreamCodec;
use crate::transport::{BoxSocket, ConnectionError, PeerUrl, Via};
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
    /// Whether the upgrade to duplex has failed, and may work later.
    pub(super) may_upgrade: bool,
    /// The proxy, if the connection has one.
    pub(super) via: Option<Via>,
}

/// Opens a stream from `peer` at `url`.
pub(super) async fn connect<M: 'static>(
    context: &TaskContext<M>,
    peer: &Peer,
    codec: StreamCodec,
    url: &PeerUrl,
    upgrade: &mut Upgrade,
) -> Result<Connected, ConnectionError> {
    let opener = Opener { context, peer, codec, url };
    let mut client = opener.dial().await?;
    // A proxy that reads the requests removes the upgrade.
    let mut may_upgrade = context.identity.wants_duplex(codec) && client.forwarder().is_none();
    if may_upgrade && !upgrade.skips_dial() {
        let offer = opener.ask_for_offer(&mut client).await?;
        may_upgrade = offer != Some(false);
        if offer == Some(true) {
            client = match opener.upgrade(client).await {
                Err(error @ ConnectionError::DialTimeout(_)) => {
                    upgrade.has_hung = true;
                    return Err(error);
                }
                // A proxy may refuse an upgrade that it does not know, as Envoy does, or close the connection.
                Err(_) => opener.dial().await?,
                opened => return opened,
            };
        }
    }
    let head =
        opener.get(&mut client, &stream_request(&context.identity, codec, peer.id, url)).await?;
    Ok(Connected { may_upgrade, ..opener.finish(client, head, false).await? })
}

/// Asks for a duplex stream, and for no other one if that fails.
pub(super) async fn connect_duplex<M: 'static>(
    context: &TaskContext<M>,
    peer: &Peer,
    codec: StreamCodec,
    url: &PeerUrl,
) -> Result<Connected, ConnectionError> {
    let opener = Opener { context, peer, codec, url };
    let mut client = opener.dial().await?;
    match opener.ask_for_offer(&mut client).await? {
        Some(true) => opener.upgrade(client).await,
        _ => Err(ConnectionError::Unsupported(codec.kind())),
    }
}

/// The steps that open a stream.
struct Opener<'a, M> {
    context: &'a TaskContext<M>,
    peer: &'a Peer,
    codec: StreamCodec,
    url: &'a PeerUrl,
}

impl<M: 'static> Opener<'_, M> {
    async fn dial(&self) -> Result<HttpClient, ConnectionError> {
        HttpClient::dial(self.context, self.peer, self.url).await
    }

    async fn get(
        &self,
        client: &mut HttpClient,
        request: &[u8],
    ) -> Result<ResponseHead, ConnectionError> {
        let config = &self.context.config;
        client.get(request, &config.head, config.timeouts.head).await
    }

    /// Returns whether the peer offers duplex, or `None` if it cannot tell yet. `client` is ready for a request afterwards.
    ///
    /// The peer may be etcd, which must get only requests that it knows. It knows the probe.
    async fn ask_for_offer(
        &self,
        client: &mut HttpClient,
    ) -> Result<Option<bool>, ConnectionError> {
        if self.context.identity.dialect.is_some() {
            return Ok(Some(true));
        }
        let head = self.get(client, &probe_request(self.url)).await?;
        if !client.text(&head, self.context.config.timeouts.head).await.1 || !head.keeps_alive() {
            *client = self.dial().await?;
        }
        Ok((head.status < 500).then(|| head.headers.get(DUPLEX).is_some()))
    }

    /// Asks for duplex. The peer may open a stream without it.
    async fn upgrade(&self, mut client: HttpClient) -> Result<Connected, ConnectionError> {
        let request = duplex_request(&self.context.identity, self.peer.id, self.url);
        let mut head = self.get(&mut client, &request).await?;
        let is_duplex = head.status == 101 && names_duplex(&head.headers);
        if !is_duplex && head.status != 200 {
            return Err(ConnectionError::status(head.status, &[]));
        }
        // The remaining checks are the same as for a stream in one direction.
        head.status = 200;
        self.finish(client, head, is_duplex).await
    }

    /// Checks that the response opens the stream.
    async fn finish(
        &self,
        mut client: HttpClient,
        head: ResponseHead,
        is_duplex: bool,
    ) -> Result<Connected, ConnectionError> {
        let Self { context, peer, codec, .. } = *self;
        let text = match head.status {
            200 => Vec::new(),
            _ => client.text(&head, context.config.timeouts.head).await.0,
        };
        check_stream_response(&head, &text, &context.identity, codec)?;
        peer.announced(&announced_urls(&head.headers).unwrap_or_default());
        let HttpClient { socket, received, via } = client;
        let body = if is_duplex { Body::chunked() } else { head.body("GET")? };
        let received = received.freeze();
        Ok(Connected { codec, socket, body, received, is_duplex, may_upgrade: false, via })
    }
}
