//! The methods that take listeners and sockets from the embedder, and their checks.

use crate::transport::accept::{Listener, Port, accept_connections};
use crate::transport::net::socket::TLS_SETTING;
use crate::transport::settings::cleartext::refusal;
use crate::transport::tasks::Tasks;
use crate::transport::{
    BoxSocket, Cleartext, Event, Transport, TransportConfig, TransportError, TransportMessage,
};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

impl<M: TransportMessage> Transport<M> {
    /// Accepts connections from `listener` until the transport stops. They need TLS if the settings have it.
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or if the listener cannot be made non-blocking. A listener beyond loopback needs
    /// [a secret, a CA or a trusted network](TransportConfig::trusts_network).
    pub fn serve(&self, listener: TcpListener) -> Result<(), TransportError> {
        listener.set_nonblocking(true)?;
        let (_, runtime) = self.tasks.running()?;
        let _runtime = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        self.listen(Listener::Tcp(listener), self.config.has_tls())
    }

    /// Accepts connections from `listener` until the transport stops. They need TLS only with `needs_tls`.
    ///
    /// The listener should belong to the runtime of the transport. Whoever may connect to a Unix socket
    /// gets the limits of a peer's address.
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or if TLS is needed and the settings have none. See also
    /// [`serve`](Self::serve) and [`Cleartext`].
    pub fn listen(&self, listener: Listener, needs_tls: bool) -> Result<(), TransportError> {
        if needs_tls && !self.config.has_tls() {
            return Err(TransportError::Config(
                "a listener needs TLS, and there is no certificate",
            ));
        }
        if !needs_tls {
            self.tasks.check_plain_listener(&self.config)?;
        }
        if let Some(address) = listener.outside_address()? {
            self.config.check_access(address, || needs_tls)?;
        }
        // The task must not keep the transport alive.
        let tasks = Arc::downgrade(&self.tasks);
        let serve = move |socket, from: Option<SocketAddr>| {
            let tasks = tasks.upgrade().ok_or(TransportError::Stopped)?;
            tasks.serve(socket, from, from.is_none(), needs_tls)
        };
        let (mut state, port) = (self.tasks.state(), Port::new(listener));
        let task = state.spawn(|context| accept_connections(context, port.clone(), serve))?;
        state.ports.push(port);
        self.peers.detection.set_own_port();
        state.services.push(task);
        Ok(())
    }

    /// Serves a connection that the embedder accepted, for example one with TLS.
    ///
    /// Pass the address `from` if it is known: connections from the addresses of peers cannot be displaced
    /// by those from unknown addresses. The embedder sets the socket's options, with
    /// [`SocketOptions::apply`](crate::transport::SocketOptions::apply).
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or [refuses](crate::transport::Cleartext) a socket without TLS.
    /// It also needs [a secret, a CA or a trusted network](TransportConfig::trusts_network). A CA counts only for a
    /// `TlsStream` whose client has shown a certificate of that CA.
    pub fn accept(
        &self,
        socket: BoxSocket,
        from: Option<SocketAddr>,
    ) -> Result<(), TransportError> {
        self.tasks.check_accepted(&self.config, &socket)?;
        let way = "the server that calls Transport::accept";
        self.config.check_access(way, || self.config.has_certificate_of_ca(&socket))?;
        self.peers.detection.set_shared_port();
        self.tasks.serve(socket, from, false, false)
    }
}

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
