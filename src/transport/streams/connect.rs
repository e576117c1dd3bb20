//! Opens a stream from a peer.
//!
//! `reader.rs` chooses the address and the time of each dial, and `delivery.rs` reads the open stream.

use super::upgrade::Upgrade;
use crate::http::{Body, ResponseHead};
use crate::transport::context::TaskContext;
use crate::transport::context::remotes::announced_urls;
use crate::transport::net::client::HttpClient;
use crate::transport::peer::Peer;
use crate::transport::protocol::identity::{DUPLEX, KnownFrames, Process, names_duplex};
use crate::transport::protocol::request::{
    check_stream_response, duplex_request, named_probe_request, probe_request, stream_request,
    with_compression,
};
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::{BoxSocket, ConnectionError, PeerUrl};
use bytes::Bytes;

/// A stream that the peer has opened.
pub(super) struct Connected {
    pub(super) codec: StreamCodec,
    pub(super) process: Option<Process>,
    pub(super) socket: BoxSocket,
    pub(super) body: Body,
    /// The part of the body that was read together with the head.
    pub(super) received: Bytes,
    /// Whether the peer reads the answers from this connection.
    pub(super) is_duplex: bool,
    /// The frames that these answers may use.
    pub(super) known_frames: KnownFrames,
    /// Whether the body consists of sections.
    #[cfg(feature = "compression")]
    pub(super) is_compressed: bool,
    /// Whether the upgrade to duplex has failed, and may work later.
    pub(super) may_upgrade: bool,
    /// Whether the connection has no proxy.
    pub(super) is_direct: bool,
}

/// After this many consecutive probes with a status of 500 or higher, the reader also tries an uncompressed stream.
const FAILED_PROBES_MAX: u32 = 3;

/// Opens one stream from `peer` at `url`.
pub(super) struct Opener<'a, M> {
    context: &'a TaskContext<M>,
    peer: &'a Peer,
    codec: StreamCodec,
    url: &'a PeerUrl,
    /// Whether the request asks for compression.
    compresses: bool,
}

impl<'a, M: 'static> Opener<'a, M> {
    pub(super) fn new(
        context: &'a TaskContext<M>,
        peer: &'a Peer,
        codec: StreamCodec,
        url: &'a PeerUrl,
    ) -> Self {
        Self { context, peer, codec, url, compresses: false }
    }

    /// Opens the stream, or the older one of etcd 2 if the peer has no other.
    pub(super) async fn connect(
        mut self,
        upgrade: &mut Upgrade,
    ) -> Result<Connected, ConnectionError> {
        let error = match self.request(upgrade).await {
            Err(error) => error,
            connected => return connected,
        };
        self.codec = self.peer.etcd_2_term.fallback(&error, &self.context.identity).ok_or(error)?;
        self.request(upgrade).await
    }

    /// Asks for a duplex stream, and for no other one if that fails.
    pub(super) async fn connect_duplex(mut self) -> Result<Connected, ConnectionError> {
        self.choose_compression(&mut 0).await?;
        let mut client = self.dial().await?;
        match self.ask_for_offer(&mut client).await? {
            Some(true) => self.upgrade(client).await,
            _ => Err(ConnectionError::Unsupported(self.codec.kind())),
        }
    }

    async fn request(&mut self, upgrade: &mut Upgrade) -> Result<Connected, ConnectionError> {
        let Self { context, peer, codec, url, .. } = *self;
        self.choose_compression(&mut upgrade.failed_probes).await?;
        let mut client = self.dial().await?;
        // Do not ask for an upgrade through a forwarding HTTP proxy, because it removes the `Upgrade` header.
        let mut may_upgrade = context.identity.wants_duplex(codec) && client.forwarder().is_none();
        if may_upgrade && !upgrade.skips_dial() {
            let offer = self.ask_for_offer(&mut client).await?;
            may_upgrade = offer != Some(false);
            if offer == Some(true) {
                client = match self.upgrade(client).await {
                    Err(error @ ConnectionError::DialTimeout(_)) => {
                        upgrade.has_hung = true;
                        return Err(error);
                    }
                    // A proxy may refuse an upgrade that it does not know, as Envoy does, or close the connection.
                    Err(_) => self.dial().await?,
                    opened => return opened,
                };
            }
        }
        let request = stream_request(&context.identity, codec, peer.id, url);
        let head = client.get(&with_compression(request, self.compresses)).await?;
        Ok(Connected { may_upgrade, ..self.finish(client, head, false).await? })
    }

    /// Finds out whether to ask for compression. The peer may be etcd, which must get only requests that it knows.
    ///
    /// The probe has a connection of its own, because a proxy may close it, and `inspect` expects one response in a recording.
    async fn choose_compression(&mut self, failed_probes: &mut u32) -> Result<(), ConnectionError> {
        let identity = &self.context.identity;
        self.compresses = identity.compresses;
        if identity.compresses && identity.dialect.is_none() {
            let mut client = self.dial().await?;
            // The probe must carry this member's id. A peer that has lost its data learns from that id that its
            // old cluster still runs. The peer waits only briefly for such a request.
            let head = client.get(&named_probe_request(identity, self.peer.id, self.url)).await?;
            let (text, _) = client.text(&head).await;
            *failed_probes = if head.status >= 500 { failed_probes.saturating_add(1) } else { 0 };
            // A status of 500 or higher may mean that the peer is still starting, so fail and retry.
            // If the status persists, a proxy may be forwarding only streams. Those streams then stay uncompressed.
            if (1..=FAILED_PROBES_MAX).contains(failed_probes) {
                return Err(ConnectionError::status(head.status, &text));
            }
            self.compresses = identity.compresses_with(&head.headers);
        }
        Ok(())
    }

    async fn dial(&self) -> Result<HttpClient, ConnectionError> {
        self.context.dial(self.peer, self.url).await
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
        let head = client.get(&probe_request(self.url)).await?;
        if !client.text(&head).await.1 || !head.keeps_alive() {
            *client = self.dial().await?;
        }
        Ok((head.status < 500).then(|| head.headers.get(DUPLEX).is_some()))
    }

    /// Asks for duplex. The peer may open a stream without it.
    async fn upgrade(&self, mut client: HttpClient) -> Result<Connected, ConnectionError> {
        let request = duplex_request(&self.context.identity, self.peer.id, self.url);
        let mut head = client.get(&with_compression(request, self.compresses)).await?;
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
            _ => client.text(&head).await.0,
        };
        let checked = check_stream_response(&head, &text, &context.identity, codec);
        let is_other_member = matches!(checked, Err(ConnectionError::MemberMismatch));
        if is_other_member || checked.is_err() && !context.identity.is_cluster_of(&head.headers) {
            client.failed();
        } else if head.status == 404 {
            // This may be the wrong member. A member answers 404 to an unknown sender before it checks the receiver's id.
            client.shun_address(false);
        }
        checked?;
        let process = Process::of(&head.headers);
        client.check_process(peer, process).await?;
        let mut contact = peer.contact();
        contact.announced(announced_urls(&head.headers).unwrap_or_default());
        contact.found(self.url, process);
        drop(contact);
        let HttpClient { socket, received, via, .. } = client;
        let body = if is_duplex { Body::chunked() } else { head.body("GET")? };
        let received = received.freeze();
        Ok(Connected {
            codec,
            process,
            socket,
            body,
            received,
            is_duplex,
            known_frames: KnownFrames::of(&head.headers),
            #[cfg(feature = "compression")]
            is_compressed: context.identity.compresses_with(&head.headers),
            may_upgrade: false,
            is_direct: via.is_none(),
        })
    }
}
