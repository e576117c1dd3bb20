//! Checks the listeners and sockets that the embedder passes in, if the settings ask for TLS.

use super::tasks::Tasks;
use crate::transport::net::socket::TLS_SETTING;
use crate::transport::settings::cleartext::refusal;
use crate::transport::{
    BoxSocket, Cleartext, Event, TransportConfig, TransportError, TransportMessage,
};

impl<M: TransportMessage> Tasks<M> {
    /// Checks a listener to whose connections the transport adds no TLS.
    pub(crate) fn check_plain_listener(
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
    pub(crate) fn check_accepted(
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
