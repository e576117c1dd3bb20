//! Connects to a peer, and finds out who answers there.

pub(crate) mod arrival;
mod greeting;
pub(crate) mod probe;

use crate::MemberId;
use crate::transport::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Finding;
use crate::transport::protocol::identity::Process;
use crate::transport::settings::cleartext::refusal;
use crate::transport::{
    BoxSocket, Cleartext, ConnectionError, Event, PeerUrl, Purpose, TransportError,
};
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the old network waits for the first lookup of a peer's name.
const VERDICT_WAIT_MAX: Duration = Duration::from_millis(50);

impl HttpClient {
    /// Connects to `peer` at `url`.
    pub(crate) async fn dial<M: 'static>(
        context: &TaskContext<M>,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<Self, ConnectionError> {
        Self::dial_for(Purpose::Requests, context, peer, url).await
    }

    pub(crate) async fn dial_for<M: 'static>(
        purpose: Purpose,
        context: &TaskContext<M>,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<Self, ConnectionError> {
        let dialed = match context.config.has_secret() || context.peers.detection.is_on() {
            true => Box::pin(Self::dial_and_greet(context, peer, url)).await,
            false => Self::connect(purpose, context, peer, url).await,
        };
        peer.contact().dialed(url, dialed.as_ref().err());
        dialed
    }

    async fn dial_and_greet<M: 'static>(
        context: &TaskContext<M>,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<Self, ConnectionError> {
        // A greeting speaks only for its own connection, so a proxy must open a tunnel.
        let connect = || Self::connect(Purpose::Upgrade, context, peer, url);
        let detection = &context.peers.detection;
        let record = |finding, error: Option<&ConnectionError>| {
            if detection.is_on() {
                let mut contact = peer.contact();
                contact.record_finding(finding, Instant::now());
                let has_answered = error.and_then(|it| finding.has_old_server_answered(it));
                contact.dialed_old(url, has_answered);
                if let (Some(error), Some(false)) = (error, has_answered) {
                    contact.failed(Some(url), error, None);
                }
            }
        };
        let not_connected =
            |it: &_| record(Finding::of_connecting(it, detection.has_own_port()), Some(it));
        let mut connecting = pin!(connect());
        let connected = match timeout(VERDICT_WAIT_MAX, &mut connecting).await {
            Ok(connected) => connected,
            Err(_) => {
                if context.dialer.names.awaits_first_lookup(url) {
                    peer.contact().lookup_is_slow();
                }
                connecting.await
            }
        };
        let mut client = connected.inspect_err(not_connected)?;
        let is_reusable = client.introduce(context, peer.id, url).await;
        let error = is_reusable.as_ref().err();
        record(Finding::of_greeting(error, url.is_tls()), error);
        if let Err(ConnectionError::MemberMismatch | ConnectionError::ClusterMismatch) = is_reusable
        {
            client.shun_address(true);
        }
        if is_reusable.inspect_err(|_| client.failed())? { Ok(client) } else { connect().await }
    }

    /// Fails if a replaced process has answered, and the peer's name no longer points to its address.
    ///
    /// While a lookup is slow, a dial tries the last known address. A frozen process may wake up there.
    #[expect(clippy::needless_pass_by_ref_mut, reason = "a socket is not `Sync`")]
    pub(crate) async fn check_process(
        &mut self,
        peer: &Peer,
        process: Option<Process>,
    ) -> Result<(), ConnectionError> {
        let is_contested = peer.contact().is_contested(process);
        match &self.place {
            Some((name, address)) if is_contested && !name.confirms(*address).await => {
                Err(ConnectionError::Moved)
            }
            _ => Ok(()),
        }
    }

    /// Connects without a greeting.
    pub(crate) async fn connect<M: 'static>(
        purpose: Purpose,
        context: &TaskContext<M>,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<Self, ConnectionError> {
        context.check_dial(peer.id, url)?;
        let via = context.config.proxies.as_ref().and_then(|it| it.via(url, purpose));
        let (socket, place) = if let Some(via) = &via {
            (Box::pin(via.open(&context.dialer)).await.map_err(ConnectionError::Dial)?, None)
        } else {
            let located = context.dialer.locate(url).await;
            let addresses = context.dialer.names.addresses(url);
            peer.contact().resolved(url, &addresses, None);
            // The error of a late dial contains `DialTimeout`.
            located.map_err(|it| it.downcast().unwrap_or_else(ConnectionError::Dial))?
        };
        context.check_dialed(peer.id, url, &socket)?;
        // Anyone may use the proxy, so its address must not count as that of the peer.
        if via.is_none() {
            let named = place.as_ref().map(|(_, address)| *address);
            let address = named.or_else(|| (*socket).carrier()?.peer_addr().ok());
            peer.contact().resolved(url, &[], address.map(|it| it.ip()));
        }
        Ok(Self { via, place, reported: Some(peer.reported.clone()), ..Self::new(socket) })
    }
}

impl<M: 'static> TaskContext<M> {
    /// Checks a URL before it is dialed.
    fn check_dial(&self, peer: MemberId, url: &PeerUrl) -> Result<(), ConnectionError> {
        self.config.check_urls(peer, std::slice::from_ref(url)).map_err(not_dialed)
    }

    /// Checks a socket that was dialed, before anything is written to it.
    fn check_dialed(
        &self,
        peer: MemberId,
        url: &PeerUrl,
        socket: &BoxSocket,
    ) -> Result<(), ConnectionError> {
        let config = &self.config;
        if config.cleartext == Cleartext::Allow || !config.lacks_tls(socket, Some(url)) {
            return Ok(());
        }
        let fact = match url.is_tls() {
            true => {
                let peer = config.names.of(peer);
                format!("TransportConfig::dial returned no TlsStream for member {peer} at {url}")
            }
            false => config.plain_url(peer, url),
        };
        if config.cleartext == Cleartext::Refuse {
            return Err(not_dialed(refusal(
                &fact,
                "Pass the socket through Tls::connect as a BoxSocket",
            )));
        }
        self.emit(&Event::Cleartext { peer: Some(peer), reason: &fact });
        Ok(())
    }
}

fn not_dialed(error: TransportError) -> ConnectionError {
    ConnectionError::Dial(io::Error::new(io::ErrorKind::Unsupported, error))
}
