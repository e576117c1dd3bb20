//! Finds the connections that lack TLS although the settings ask for it.
//!
//! TLS itself is in `crate::tls`.

use super::context::TaskContext;
use super::socket::TLS_SETTING;
use super::tasks::Tasks;
use super::{
    BoxSocket, ConnectionError, Event, PeerUrl, TransportConfig, TransportError, TransportMessage,
};
use crate::MemberId;
use std::io;

/// What a transport does with a connection that lacks TLS although the settings ask for it.
///
/// The settings ask for TLS if they have `tls`, or if the URL of this member or of the dialed peer has `https`. A
/// cluster that only uses `http` and has no `tls` is not affected.
///
/// A socket from your own [`Dial`](super::Dial) or [`accept`](super::Transport::accept) counts as TLS if it is a
/// `TlsStream` of tokio-rustls around a `TcpStream` or a [`BoxSocket`]. If you have set `tls` and encrypt in another
/// way, choose [`Allow`](Self::Allow).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cleartext {
    /// Uses the connection, as etcd does, and reports [`Event::Cleartext`].
    #[default]
    Warn,
    /// Sends and accepts nothing without TLS.
    ///
    /// A call that passes such a URL, listener or socket fails with [`TransportError::Cleartext`]. The transport does
    /// not dial such a URL that another member has announced.
    Refuse,
    /// Uses the connection without a warning.
    ///
    /// Choose this while a cluster moves from `http` to `https`, or behind a proxy that ends TLS.
    Allow,
}

impl TransportConfig {
    /// Checks the URLs of a peer, or of this member.
    pub(super) fn check_urls(&self, id: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        if self.cleartext != Cleartext::Refuse {
            return Ok(());
        }
        let can_dial_tls = self.has_tls() || self.dial.is_some() || id == self.id;
        urls.iter().try_for_each(|url| match url.is_tls() {
            false if self.has_tls() || self.has_tls_url() => {
                Err(refusal(&self.plain_url(id, url), "Use https"))
            }
            true if !can_dial_tls => Err(TransportError::Cleartext(format!(
                "member {id} has the URL {url}, which needs {TLS_SETTING}"
            ))),
            _ => Ok(()),
        })
    }

    fn has_tls_url(&self) -> bool {
        self.urls.iter().any(PeerUrl::is_tls)
    }

    fn plain_url(&self, id: MemberId, url: &PeerUrl) -> String {
        let sign = if self.has_tls() { "a certificate" } else { "a URL with TLS" };
        format!("member {id} has the URL {url} without TLS, although this member has {sign}")
    }

    /// Returns whether a socket lacks the TLS that the settings or the `dialed` URL ask for.
    fn lacks_tls(&self, socket: &BoxSocket, dialed: Option<&PeerUrl>) -> bool {
        let is_asked = self.has_tls_url() || dialed.is_some_and(PeerUrl::is_tls);
        match self.has_tls() {
            true => !(**socket).has_tls(),
            // The embedder may encrypt with any library, so only a bare socket is certain.
            false => is_asked && (**socket).as_tcp().is_some(),
        }
    }
}

impl<M: TransportMessage> Tasks<M> {
    /// Checks a listener to whose connections the transport adds no TLS.
    pub(super) fn check_plain_listener(
        &self,
        config: &TransportConfig,
    ) -> Result<(), TransportError> {
        match config.urls.iter().find(|url| url.is_tls()) {
            _ if config.has_tls() => {
                let fact = "a listener has no TLS, although this member has a certificate";
                self.admit(config, fact.to_owned(), "Pass true for needs_tls")
            }
            Some(url) => {
                let fact = format!("a listener has no TLS, although this member has the URL {url}");
                self.admit(config, fact, &format!("Set {TLS_SETTING}"))
            }
            None => Ok(()),
        }
    }

    /// Checks a socket that the embedder has accepted.
    pub(super) fn check_accepted(
        &self,
        config: &TransportConfig,
        socket: &BoxSocket,
    ) -> Result<(), TransportError> {
        if !config.lacks_tls(socket, None) {
            return Ok(());
        }
        let fact = "Transport::accept got a socket that is no TlsStream";
        self.admit(config, fact.to_owned(), "Pass it through Tls::accept as a BoxSocket")
    }

    fn admit(
        &self,
        config: &TransportConfig,
        fact: String,
        remedy: &str,
    ) -> Result<(), TransportError> {
        match config.cleartext {
            Cleartext::Allow => Ok(()),
            Cleartext::Refuse => Err(refusal(&fact, remedy)),
            // The handler runs only in tasks of the transport.
            Cleartext::Warn => self
                .state()
                .spawn(|context| async move {
                    context.emit(&Event::Cleartext { peer: None, reason: &fact })
                })
                .map(drop),
        }
    }
}

impl<M: 'static> TaskContext<M> {
    /// Checks a URL before it is dialed.
    pub(super) fn check_dial(&self, peer: MemberId, url: &PeerUrl) -> Result<(), ConnectionError> {
        self.config.check_urls(peer, std::slice::from_ref(url)).map_err(not_dialed)
    }

    /// Checks a socket that was dialed, before anything is written to it.
    pub(super) fn check_dialed(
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

fn refusal(fact: &str, remedy: &str) -> TransportError {
    TransportError::Cleartext(format!(
        "{fact}. {remedy}, or set TransportConfig::cleartext to Cleartext::Allow"
    ))
}

fn not_dialed(error: TransportError) -> ConnectionError {
    ConnectionError::Dial(io::Error::new(io::ErrorKind::Unsupported, error))
}
