//! Makes single connections, each within a time limit.
//!
//! `mod.rs` decides whether a connection goes to a peer or to its proxy.

use crate::transport::net::names::{HostName, HostNames};
use crate::transport::net::socket::late;
use crate::transport::{BoxSocket, Dial, PeerUrl};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long etcd waits for a response. A proxy may need seconds to resolve a name.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// Makes the connections to peers and to proxies.
#[derive(Clone, Debug)]
pub struct Dialer {
    dial: Arc<dyn Dial>,
    pub(crate) names: HostNames,
    /// How long each step may take, except for a TLS handshake.
    pub(super) timeout: Duration,
    #[cfg(feature = "tls-no-provider")]
    pub(super) tls: Option<crate::tls::Tls>,
}

impl Dialer {
    /// Creates a dialer that cannot use TLS within a tunnel.
    #[must_use]
    pub fn new(dial: Arc<dyn Dial>, timeout: Duration) -> Self {
        Self {
            dial,
            names: HostNames::default(),
            timeout,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
        }
    }

    /// Returns a dialer with these settings for TLS.
    #[cfg(feature = "tls-no-provider")]
    #[must_use]
    pub fn with_tls(self, tls: Option<crate::tls::Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Connects to `url` without a proxy.
    ///
    /// # Errors
    ///
    /// The dial fails, or takes too long.
    pub async fn direct(&self, url: &PeerUrl) -> io::Result<BoxSocket> {
        Ok(self.locate(url).await?.0)
    }

    /// Does the same. If `url` has a host name, it also returns the address that was reached.
    pub(crate) async fn locate(
        &self,
        url: &PeerUrl,
    ) -> io::Result<(BoxSocket, Option<(HostName, SocketAddr)>)> {
        if self.dial.resolve(url).is_none() {
            return Ok((self.in_time(url.is_tls(), self.dial.dial(url)).await?, None));
        }
        let name = self.names.of(url);
        let dial = |address| self.in_time(url.is_tls(), self.dial.dial_at(url, address));
        let (socket, address) = Box::pin(name.connect(|| self.dial.resolve(url), dial)).await?;
        Ok((socket, Some((name, address))))
    }

    /// Returns a dialer for the steps that wait for a response.
    pub(super) fn patient(&self) -> Self {
        Self { timeout: self.timeout.max(RESPONSE_TIME), ..self.clone() }
    }

    /// Runs a step of a dial.
    #[cfg_attr(not(feature = "tls-no-provider"), expect(unused_variables, reason = "no TLS"))]
    pub(super) async fn in_time<T>(
        &self,
        has_handshake: bool,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let within = self.timeout;
        #[cfg(feature = "tls-no-provider")]
        let within = match self.tls.as_ref().filter(|_| has_handshake) {
            Some(tls) => within.saturating_add(tls.config().handshake_timeout),
            None => within,
        };
        timeout(within, step).await.map_err(|_| late(within))?
    }
}
