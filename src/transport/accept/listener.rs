//! Accepts connections from a listener.
//!
//! `connection.rs` serves each of them, and `context/slots.rs` limits their number.

use crate::transport::context::TaskContext;
use crate::transport::{BoxSocket, Event, SocketOptions, TransportError, TransportMessage, lock};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// The pause after an error of the listener, for example if the process has too many open files.
pub(crate) const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// A socket that listens.
#[derive(Debug)]
#[non_exhaustive]
pub enum Listener {
    /// For URLs with `http` and `https`.
    Tcp(tokio::net::TcpListener),
    /// For URLs with `unix` and `unixs`.
    #[cfg(unix)]
    Unix(tokio::net::UnixListener),
}

impl Listener {
    /// Waits for a connection. One over TCP gets the `options`, and has an address.
    ///
    /// # Errors
    ///
    /// Fails if the system does, for example because the process has too many open files.
    pub async fn accept(
        &self,
        options: &SocketOptions,
    ) -> io::Result<(BoxSocket, Option<SocketAddr>)> {
        match self {
            Self::Tcp(listener) => Ok(with_options(listener.accept().await?, options)),
            #[cfg(unix)]
            Self::Unix(listener) => Ok((Box::new(listener.accept().await?.0), None)),
        }
    }

    /// Returns the address, unless only this machine can reach it.
    pub(crate) fn outside_address(&self) -> io::Result<Option<SocketAddr>> {
        match self {
            Self::Tcp(listener) => {
                Ok(Some(listener.local_addr()?).filter(|it| !it.ip().to_canonical().is_loopback()))
            }
            #[cfg(unix)]
            Self::Unix(_) => Ok(None),
        }
    }
}

type Accepted = (BoxSocket, Option<SocketAddr>);

fn with_options((socket, from): (TcpStream, SocketAddr), options: &SocketOptions) -> Accepted {
    // This fails if the other side has already disconnected. Then the first read fails too.
    let _ = options.apply(&socket);
    (Box::new(socket), Some(from))
}

/// A listener that any thread can close at once. Aborting its task would close it only when the runtime runs next.
#[derive(Clone)]
pub(crate) struct Port(Arc<Mutex<Option<Listener>>>);

impl Port {
    pub(crate) fn new(listener: Listener) -> Self {
        Self(Arc::new(Mutex::new(Some(listener))))
    }

    pub(crate) fn close(&self) {
        *lock(&self.0) = None;
    }

    fn poll_accept(
        &self,
        options: &SocketOptions,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Accepted>> {
        match &*lock(&self.0) {
            Some(Listener::Tcp(it)) => it.poll_accept(cx).map_ok(|it| with_options(it, options)),
            #[cfg(unix)]
            Some(Listener::Unix(it)) => it.poll_accept(cx).map_ok(|it| (Box::new(it.0) as _, None)),
            // The task is about to be aborted.
            None => Poll::Pending,
        }
    }
}

/// Passes connections to `serve` until `serve` fails, which means that the transport has stopped.
pub(crate) async fn accept_connections<M: TransportMessage>(
    context: Arc<TaskContext<M>>,
    port: Port,
    serve: impl Fn(BoxSocket, Option<SocketAddr>) -> Result<(), TransportError>,
) {
    loop {
        match poll_fn(|cx| port.poll_accept(&context.config.socket, cx)).await {
            Ok((socket, from)) => {
                if serve(socket, from).is_err() {
                    return;
                }
            }
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                context.emit(&Event::NotAccepted { error: &error });
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

/// Whether the error belongs to the new connection, and not to the listener.
pub(crate) fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
    )
}
