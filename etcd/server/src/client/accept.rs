//! Accepts connections.

use super::http1::serve_http1;
use crate::config::files_max;
use bytes::BytesMut;
use hyper::body::Incoming;
use hyper::{Request, Response};
use raftwire::tls::{Tls, common_name};
use raftwire::transport::{BoxSocket, SocketOptions};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tonic::body::Body;
use tracing::{debug, warn};

/// How long to wait after a connection could not be accepted, for example because there are too many.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Files that connections must leave for the log, the database and the other members, as in etcd.
const RESERVED_FILES: u64 = 150;

/// A socket that listens, with its TLS.
#[derive(Debug)]
pub(crate) struct Port {
    listener: TcpListener,
    tls: Option<Tls>,
}

impl Port {
    pub(crate) const fn tcp(listener: TcpListener, tls: Option<Tls>) -> Self {
        Self { listener, tls }
    }
}

/// What is known about the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Remote {
    /// It is `None` for a Unix socket.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) is_tls: bool,
    /// The common name of a certificate that was verified.
    pub(crate) common_name: Option<String>,
}

/// Limits the connections to several listeners. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct Acceptor {
    connections: Arc<Semaphore>,
}

impl Default for Acceptor {
    fn default() -> Self {
        let files =
            usize::try_from(files_max().saturating_sub(RESERVED_FILES)).unwrap_or(usize::MAX);
        Self { connections: Arc::new(Semaphore::new(files.clamp(1, Semaphore::MAX_PERMITS))) }
    }
}

impl Acceptor {
    /// Answers each request with a text, in HTTP/1.1.
    pub(crate) async fn answer(
        self,
        port: Port,
        answer: impl Fn(Request<Incoming>) -> Response<String> + Clone + Send + Sync + 'static,
    ) {
        let answer = move |request| std::future::ready(answer(request).map(Body::new));
        let serve = move |socket, _| serve_http1(socket, BytesMut::new(), answer.clone());
        self.accept(port, serve).await;
    }

    /// Passes each connection to `serve`, with the common name of its certificate. Each gets a task, which
    /// any thread of the runtime may run.
    pub(crate) async fn accept<F>(
        self,
        Port { listener, tls }: Port,
        serve: impl Fn(BoxSocket, Remote) -> F + Clone + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let mut options = SocketOptions::default();
        // A watcher may stop reading. Pings tell whether it is alive.
        options.user_timeout = None;
        loop {
            let permit = self.connections.clone().acquire_owned().await;
            let (socket, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!("cannot accept a connection: {error}");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // The connection may have ended already.
            let _ = options.apply(&socket);
            let (serve, tls) = (serve.clone(), tls.clone());
            tokio::spawn(async move {
                let (_permit, is_tls) = (permit, tls.is_some());
                let (socket, name): (BoxSocket, _) = match tls {
                    None => (Box::new(socket), None),
                    Some(tls) => match tls.accept(socket, Some(from.ip())).await {
                        Ok(socket) => {
                            let name = common_name(&socket);
                            (Box::new(socket), name)
                        }
                        Err(error) => {
                            let reason = error.to_string();
                            return warn!(%from, reason, "rejected connection on client endpoint");
                        }
                    },
                };
                if let Err(error) =
                    serve(socket, Remote { address: Some(from), is_tls, common_name: name }).await
                {
                    debug!(%from, "the connection of a client ended: {error}");
                }
            });
        }
    }
}
