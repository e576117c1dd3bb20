//! Connects to a peer, and finds out who answers there.

pub(crate) mod arrival;
mod greeting;
pub(crate) mod probe;

use crate::MemberId;
use crate::transport::context::TaskContext;
use crate::transport::net::client::HttpClient;
use crate::transport::net::proxy::Purpose;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Finding;
use crate::transport::protocol::identity::Process;
use crate::transport::settings::cleartext::refusal;
use crate::transport::{BoxSocket, Cleartext, ConnectionError, Event, PeerUrl, TransportError};
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the old network waits for the first lookup of a peer's name.
const VERDICT_WAIT_MAX: Duration = Duration::from_millis(50);

impl<M: 'static> TaskContext<M> {
    /// Connects to `peer` at `url`.
    pub(crate) async fn dial(
        &self,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<HttpClient, ConnectionError> {
        self.dial_for(Purpose::Requests, peer, url).await
    }

    /// Connects to `peer` at `url`, greets it if necessary, and records the result in its contact.
    pub(crate) async fn dial_for(
        &self,
        purpose: Purpose,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<HttpClient, ConnectionError> {
        let dialed = match self.config.has_secret() || self.peers.detection.is_on() {
            true => Box::pin(self.dial_and_greet(peer, url)).await,
            false => self.connect(purpose, peer, url).await,
        };
        peer.contact().dialed(url, dialed.as_ref().err());
        dialed
    }

    async fn dial_and_greet(
        &self,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<HttpClient, ConnectionError> {
        // A greeting speaks only for its own connection, so a proxy must open a tunnel.
        let connect = || self.connect(Purpose::Upgrade, peer, url);
        let detection = &self.peers.detection;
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
                if self.dialer.names.awaits_first_lookup(url) {
                    peer.contact().lookup_is_slow();
                }
                connecting.await
            }
        };
        let mut client = connected.inspect_err(not_connected)?;
        let is_reusable = client.introduce(self, peer.id, url).await;
        let error = is_reusable.as_ref().err();
        record(Finding::of_greeting(error, url.is_tls()), error);
        if let Err(ConnectionError::MemberMismatch | ConnectionError::ClusterMismatch) = is_reusable
        {
            client.shun_address(true);
        }
        if is_reusable.inspect_err(|_| client.failed())? { Ok(client) } else { connect().await }
    }

    /// Connects without a greeting.
    pub(crate) async fn connect(
        &self,
        purpose: Purpose,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<HttpClient, ConnectionError> {
        self.config.check_urls(peer.id, std::slice::from_ref(url)).map_err(not_dialed)?;
        let via = self.config.proxies.as_ref().and_then(|it| it.via(url, purpose));
        let (socket, place) = if let Some(via) = &via {
            (Box::pin(via.open(&self.dialer)).await.map_err(ConnectionError::Dial)?, None)
        } else {
            let located = self.dialer.locate(url).await;
            let addresses = self.dialer.names.addresses(url);
            peer.contact().resolved(url, &addresses, None);
            // The error of a late dial contains `DialTimeout`.
            located.map_err(|it| it.downcast().unwrap_or_else(ConnectionError::Dial))?
        };
        self.check_dialed(peer.id, url, &socket, via.is_some())?;
        // Anyone may use the proxy, so its address must not count as that of the peer.
        if via.is_none() {
            let named = place.as_ref().map(|(_, address)| *address);
            let address = named.or_else(|| (*socket).carrier()?.peer_addr().ok());
            peer.contact().resolved(url, &[], address.map(|it| it.ip()));
        }
        let mut client = HttpClient::new(socket, self.config.head, self.config.timeouts.head);
        (client.via, client.place, client.reported) = (via, place, Some(peer.reported.clone()));
        Ok(client)
    }

    /// Checks a socket that was dialed, before anything is written to it.
    fn check_dialed(
        &self,
        peer: MemberId,
        url: &PeerUrl,
        socket: &BoxSocket,
        has_proxy: bool,
    ) -> Result<(), ConnectionError> {
        let config = &self.config;
        // TLS to a proxy does not protect the way from the proxy to the peer.
        let is_plain_behind_proxy = has_proxy && !url.is_tls() && config.has_tls();
        let lacks_tls = is_plain_behind_proxy || config.lacks_tls(socket, Some(url));
        if config.cleartext == Cleartext::Allow || !lacks_tls {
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
            let remedy = "Pass the socket through Tls::connect as a BoxSocket";
            return Err(not_dialed(refusal(&fact, remedy)));
        }
        self.emit(&Event::Cleartext { peer: Some(peer), reason: &fact });
        Ok(())
    }
}

impl HttpClient {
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
}

fn not_dialed(error: TransportError) -> ConnectionError {
    ConnectionError::Dial(io::Error::new(io::ErrorKind::Unsupported, error))
}
