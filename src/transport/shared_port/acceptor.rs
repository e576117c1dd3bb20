//! Passes one accepted connection to the transport, or back to the application.
//!
//! `owner.rs` decides from its first bytes who gets a connection, and `listener.rs` accepts the connections.

use super::owner::{Owner, owner};
use crate::transport::net::first::{First, first};
use crate::transport::tasks::Tasks;
use crate::transport::{Cleartext, Event, Transport, TransportConfig, TransportMessage};
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// A peer's first request has less than 1 KiB, and its first message of TLS about 2 KiB.
const PEEK_BYTES_MAX: usize = 8 << 10;

/// The pause between two looks at an incomplete request doubles within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(64);

/// Takes the connections of peers out of your own accept loop. [`Transport::acceptor`] creates it.
///
/// A peer names raftwire in its `User-Agent`. With TLS it offers the protocol `raftwire` by ALPN, and gets a handshake with the
/// transport's certificates. If you have your own [`Dial`](crate::transport::Dial) with TLS, offer that protocol after `http/1.1`.
///
/// A transport with TLS admits peers without it only with [`Cleartext::Allow`]. Those peers show no certificate,
/// so the transport then needs a secret or a trusted network.
#[derive(Clone)]
pub struct Acceptor {
    config: Arc<TransportConfig>,
    /// The application's server must not keep the transport alive.
    transport: Weak<dyn Receiver>,
}

impl<M: TransportMessage> Transport<M> {
    /// Returns a filter for the connections of a server that cannot take the listener of [`share`](Self::share).
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or if it has a URL with `https` and [no certificate](crate::transport::Cleartext).
    /// Your server's own checks never see a peer's connection. So a shared port needs
    /// [a secret, a CA or a trusted network](TransportConfig::trusts_network), also on loopback.
    pub fn acceptor(&self) -> io::Result<Acceptor> {
        self.tasks.running()?;
        #[cfg(feature = "tls-no-provider")]
        if self.config.tls.as_ref().is_some_and(|tls| tls.config().protocols.is_empty()) {
            let text =
                "a shared port recognises peers by ALPN: keep the default of TlsConfig::protocols";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        if !self.config.has_tls() {
            self.tasks.check_plain_listener(&self.config)?;
        }
        self.config
            .check_access("the shared port", || self.config.cleartext != Cleartext::Allow)?;
        self.peers.detection.set_shared_port();
        let transport: Weak<Tasks<M>> = Arc::downgrade(&self.tasks);
        Ok(Acceptor { config: self.config.clone(), transport })
    }
}

impl Acceptor {
    /// Gives the connection to the transport if it comes from a peer. Otherwise returns it, with all its bytes unread.
    ///
    /// Call this in the connection's own task, because it waits for the first bytes. It returns a silent connection after
    /// [`Timeouts::first_byte`](crate::transport::Timeouts::first_byte), and one with a part of a request after
    /// [`Timeouts::head`](crate::transport::Timeouts::head). Once the transport has stopped, it closes the connections of peers.
    pub async fn filter(&self, socket: TcpStream) -> Option<TcpStream> {
        self.filter_until(socket, pending()).await
    }

    /// If `deadline` resolves before the owner is known, the connection goes to the application.
    pub(super) async fn filter_until(
        &self,
        socket: TcpStream,
        deadline: impl Future<Output = ()>,
    ) -> Option<TcpStream> {
        let owner = timeout(self.config.timeouts.head, self.find_owner(&socket));
        let First::Left(Ok(Ok(Owner::Transport { has_tls }))) = first(owner, deadline).await else {
            return Some(socket);
        };
        // A peer that must use TLS gets an alert from the handshake, which tells it so.
        let adds_tls = has_tls || self.config.cleartext != Cleartext::Allow;
        // This fails if the peer has left or the transport has stopped.
        let _ = self.transport.upgrade()?.take(socket, adds_tls);
        None
    }

    async fn find_owner(&self, socket: &TcpStream) -> io::Result<Owner> {
        timeout(self.config.timeouts.first_byte, socket.peek(&mut [0])).await??;
        let mut pause = PAUSE_MIN;
        loop {
            let is_closed = socket.ready(Interest::READABLE).await?.is_read_closed();
            let mut bytes = vec![0; PEEK_BYTES_MAX];
            let len = socket.peek(&mut bytes).await?;
            bytes.truncate(len);
            match owner(&bytes, &self.config.head) {
                Some(owner) => return Ok(owner),
                None if is_closed || len == PEEK_BYTES_MAX => return Ok(Owner::Application),
                // A slow connection holds no buffer while it waits.
                None => drop(bytes),
            }
            // A socket with unread bytes is always readable, so the task cannot wait for further ones.
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    pub(super) fn report(&self, error: &io::Error) {
        self.transport.upgrade().inspect(|transport| transport.report(error));
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("member", &self.config.id).finish_non_exhaustive()
    }
}

/// A transport with any type of message.
trait Receiver: Send + Sync {
    fn take(&self, socket: TcpStream, adds_tls: bool) -> io::Result<()>;
    fn report(&self, error: &io::Error);
}

impl<M: TransportMessage> Receiver for Tasks<M> {
    fn take(&self, socket: TcpStream, adds_tls: bool) -> io::Result<()> {
        let ((context, runtime), from) = (self.running()?, socket.peer_addr()?);
        let _ = context.config.socket.apply(&socket);
        // Move the socket to the transport's runtime. Otherwise each read would wake a thread of the application first.
        let _runtime = runtime.enter();
        let socket = TcpStream::from_std(socket.into_std()?)?;
        Ok(self.serve(Box::new(socket), Some(from), false, adds_tls)?)
    }

    fn report(&self, error: &io::Error) {
        // The handler runs only in tasks of the transport.
        let error = io::Error::new(error.kind(), error.to_string());
        let _ = self.state().spawn(|context| async move {
            context.emit(&Event::NotAccepted { error: &error });
        });
    }
}

/// Puts an [`Acceptor`] in front of an acceptor of the crate `axum-server`, such as the one for TLS.
///
/// It uses your own dependency `axum_server`, from release 0.7 on. That server sees a peer's connection as a failed handshake.
///
/// ```no_run
/// # async fn run(transport: raftwire::transport::Transport<raftwire::raftpb::Message>, address: std::net::SocketAddr,
/// #     tls: axum_server::tls_rustls::RustlsConfig, app: axum::Router) -> std::io::Result<()> {
/// let peers = transport.acceptor()?;
/// axum_server::bind_rustls(address, tls)
///     .map(|tls| raftwire::transport::axum_server_acceptor!(peers, tls))
///     .serve(app.into_make_service())
///     .await
/// # }
/// ```
#[macro_export]
macro_rules! axum_server_acceptor {
    ($acceptor:expr, $inner:expr $(,)?) => {{
        #[derive(Clone)]
        struct PeersFirst<A>($crate::transport::Acceptor, A);

        impl<A, S> ::axum_server::accept::Accept<::tokio::net::TcpStream, S> for PeersFirst<A>
        where
            A: ::axum_server::accept::Accept<::tokio::net::TcpStream, S, Future: Send>,
            A: Clone + Send + 'static,
            S: Send + 'static,
        {
            type Stream = A::Stream;
            type Service = A::Service;
            type Future = ::std::pin::Pin<
                Box<
                    dyn ::std::future::Future<Output = ::std::io::Result<(A::Stream, A::Service)>>
                        + Send,
                >,
            >;

            fn accept(&self, socket: ::tokio::net::TcpStream, service: S) -> Self::Future {
                let Self(peers, inner) = self.clone();
                Box::pin(async move {
                    let taken = || ::std::io::Error::other("raftwire has taken the connection");
                    let socket = peers.filter(socket).await.ok_or_else(taken)?;
                    inner.accept(socket, service).await
                })
            }
        }

        PeersFirst($acceptor, $inner)
    }};
}
