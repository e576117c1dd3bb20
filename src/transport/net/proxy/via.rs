//! What a connection through a proxy must know about that proxy.
//!
//! `tunnel.rs` speaks with the proxy.

use super::dialer::Dialer;
use super::server::Server;
use super::tunnel::refusal;
use crate::transport::{BoxSocket, PeerUrl};
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// What a connection will carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// Only HTTP.
    Requests,
    /// HTTP, and then another protocol. That needs a tunnel.
    Upgrade,
}

/// The proxy of a connection.
#[derive(Clone, Debug)]
pub struct Via {
    server: Arc<Server>,
    url: PeerUrl,
    is_tunnel: bool,
}

impl Via {
    pub(super) fn new(server: &Arc<Server>, url: &PeerUrl, purpose: Purpose) -> Self {
        let is_tunnel = purpose == Purpose::Upgrade || !server.forwards(url);
        Self { server: server.clone(), url: url.clone(), is_tunnel }
    }

    /// Connects to the peer through the proxy.
    ///
    /// # Errors
    ///
    /// The proxy or the peer cannot be reached. The error names the proxy.
    pub async fn open(&self, dialer: &Dialer) -> io::Result<BoxSocket> {
        let opened = self.server.open(dialer, &self.url, self.is_tunnel).await;
        opened.map_err(|error| self.explain(&error))
    }

    /// Whether the proxy reads the requests. Then each needs a whole URL, and the proxy may answer it itself.
    #[must_use]
    pub const fn forwards(&self) -> bool {
        !self.is_tunnel
    }

    /// Returns the value of the header `Proxy-Authorization`.
    #[must_use]
    pub fn authorization(&self) -> Option<String> {
        self.server.authorization()
    }

    /// Returns the start of a request as the proxy needs it. `start` contains at least the first line.
    pub(crate) fn forwarded(&self, start: &[u8]) -> Vec<u8> {
        self.server.forwarded(start, &self.url)
    }

    /// Returns the error for a response that the proxy has made itself.
    #[must_use]
    pub fn refusal(&self, status: u16) -> io::Error {
        self.explain(&refusal(status))
    }

    /// Adds the proxy and a remedy to an error.
    fn explain(&self, error: &io::Error) -> io::Error {
        // Only TLS errors keep their kind. With `ConnectionRefused`, a stopped proxy would look like a crashed peer.
        let kind = match error.kind() {
            kind @ (ErrorKind::InvalidData | ErrorKind::Unsupported) => kind,
            _ => ErrorKind::Other,
        };
        let remedy = "To reach the peer directly, add its host to NO_PROXY";
        io::Error::new(kind, format!("through the proxy {}: {error}. {remedy}", self.server))
    }
}
