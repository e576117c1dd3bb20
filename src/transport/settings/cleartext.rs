//! Finds the connections that lack TLS although the settings ask for it.
//!
//! TLS itself is in `crate::tls`.

use crate::MemberId;
use crate::transport::net::socket::TLS_SETTING;
use crate::transport::{BoxSocket, PeerUrl, TransportConfig, TransportError};

/// What a transport does with a connection that lacks TLS although the settings ask for it.
///
/// The settings ask for TLS if they have `tls`, or if the URL of this member or of the dialed peer has `https`. A
/// cluster that only uses `http` and has no `tls` is not affected.
///
/// A socket from your own [`Dial`](crate::transport::Dial) or [`accept`](crate::transport::Transport::accept) counts as TLS if it is a
/// `TlsStream` of tokio-rustls around a `TcpStream` or a [`BoxSocket`]. If you have set `tls` and encrypt in another
/// way, choose [`Allow`](Self::Allow).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cleartext {
    /// Uses the connection, as etcd does, and reports [`Event::Cleartext`](crate::transport::Event::Cleartext).
    Warn,
    /// Sends and accepts nothing without TLS.
    ///
    /// A call that passes such a URL, listener or socket fails with [`TransportError::Cleartext`]. The transport does
    /// not dial such a URL that another member has announced.
    #[default]
    Refuse,
    /// Uses the connection without a warning.
    ///
    /// Choose this while a cluster moves from `http` to `https`, or behind a proxy that ends TLS.
    Allow,
}

impl TransportConfig {
    /// Checks the URLs of a peer, or of this member.
    pub(crate) fn check_urls(&self, id: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        if self.cleartext != Cleartext::Refuse {
            return Ok(());
        }
        let can_dial_tls = self.has_tls() || self.dial.is_some() || id == self.id;
        urls.iter().try_for_each(|url| match url.is_tls() {
            false if self.has_tls() || self.has_tls_url() => {
                Err(refusal(&self.plain_url(id, url), "Use https"))
            }
            true if !can_dial_tls => Err(TransportError::Cleartext(format!(
                "member {} has the URL {url}, which needs {TLS_SETTING}",
                self.names.of(id)
            ))),
            _ => Ok(()),
        })
    }

    pub(crate) fn has_tls_url(&self) -> bool {
        self.urls.iter().any(PeerUrl::is_tls)
    }

    pub(crate) fn plain_url(&self, id: MemberId, url: &PeerUrl) -> String {
        let sign = if self.has_tls() { "a certificate" } else { "a URL with TLS" };
        let id = self.names.of(id);
        format!("member {id} has the URL {url} without TLS, although this member has {sign}")
    }

    /// Returns whether a socket lacks the TLS that the settings or the `dialed` URL ask for.
    pub(crate) fn lacks_tls(&self, socket: &BoxSocket, dialed: Option<&PeerUrl>) -> bool {
        let is_asked = self.has_tls_url() || dialed.is_some_and(PeerUrl::is_tls);
        match self.has_tls() {
            true => !(**socket).has_tls(),
            // The embedder may encrypt with any library, so only a bare socket is certain.
            false => is_asked && (**socket).as_tcp().is_some(),
        }
    }
}

pub(crate) fn refusal(fact: &str, remedy: &str) -> TransportError {
    TransportError::Cleartext(format!(
        "{fact}. {remedy}, or set TransportConfig::cleartext to Cleartext::Allow"
    ))
}
