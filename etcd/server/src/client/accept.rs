//! Accepts connections.

use super::http1::Http1;
use super::places::Places;
use crate::mutex::lock;
use crate::world::AnyListener;
use bytes::BytesMut;
use hyper::body::Incoming;
use hyper::{Request, Response};
use raftwire::tls::{Tls, common_name};
use raftwire::transport::{BoxSocket, Listener, SocketOptions};
use rustix::io::Errno;
use std::error::Error;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, BufReader, join, split};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tracing::{debug, warn};

/// How long to wait after a connection could not be accepted, for example because there are too many.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a connection lives that [`Acceptor::answer`] serves. Later requests must reach the member itself.
const EARLY_TIME_MAX: Duration = Duration::from_secs(30);

/// Anybody who reaches a port can cause any number of rejections. So the log gets only this many lines in a period.
const REJECTIONS_MAX: u32 = 50;
const REJECTIONS_PERIOD: Duration = Duration::from_secs(10);

/// The first byte of a client with TLS. No request in HTTP begins with it.
const TLS_HANDSHAKE: u8 = 22;

/// A socket that listens, with its TLS.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) listener: AnyListener,
    pub(crate) tls: Option<Tls>,
    /// Whether the port also accepts connections without TLS.
    pub(crate) is_tls_optional: bool,
}

impl Port {
    pub(crate) const fn tcp(listener: TcpListener, tls: Option<Tls>) -> Self {
        Self { listener: AnyListener::Os(Listener::Tcp(listener)), tls, is_tls_optional: false }
    }
}

/// What is known about the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    /// It is `None` for a Unix socket.
    pub(crate) address: Option<SocketAddr>,
    pub(crate) is_tls: bool,
    /// The common name of a certificate that was verified.
    pub(crate) common_name: Option<String>,
}

/// Room for the largest record of TLS.
const TLS_RECORD_BYTES: usize = 17 << 10;

/// Limits the connections to several listeners. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct Acceptor {
    pub(super) places: Arc<Places>,
    /// Who connects: `client` or `peer`.
    endpoint: &'static str,
    /// When the period began, and how many connections it has rejected.
    rejections: Arc<Mutex<(Instant, u32)>>,
}

impl Default for Acceptor {
    fn default() -> Self {
        Self {
            places: Arc::default(),
            endpoint: "client",
            rejections: Arc::new(Mutex::new((Instant::now(), 0))),
        }
    }
}

impl Acceptor {
    /// Returns an acceptor with places of its own. A supervisor would restart a member whose probe has to wait.
    pub(crate) fn for_probes(&self) -> Self {
        Self { places: Arc::new(self.places.split_for_probes()), ..self.clone() }
    }

    /// Answers each request with a text, in HTTP/1.1. `endpoint` says in the log who connects.
    pub(crate) async fn answer(
        self,
        port: Port,
        endpoint: &'static str,
        answer: impl Fn(Request<Incoming>) -> Response<String> + Clone + Send + Sync + 'static,
    ) {
        let answer = move |request| std::future::ready(answer(request).map(Body::new));
        let http1 = Arc::new(Http1::new(self.places.clone()));
        let serve = move |socket, _| {
            let (http1, answer) = (http1.clone(), answer.clone());
            async move {
                let serving = http1.serve(socket, BytesMut::new(), |request, _| answer(request));
                timeout(EARLY_TIME_MAX, serving).await?
            }
        };
        Self { endpoint, ..self }.accept(port, serve).await;
    }

    /// Passes each connection to `serve`, with the common name of its certificate. Each gets a task, which
    /// any thread of the runtime may run.
    pub(crate) async fn accept<F>(
        self,
        Port { listener, tls, is_tls_optional }: Port,
        serve: impl Fn(BoxSocket, ConnectionInfo) -> F + Clone + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let mut options = SocketOptions::default();
        // A watcher may stop reading. Pings tell whether it is alive.
        options.user_timeout = None;
        loop {
            let (socket, from) = match listener.accept(&options).await {
                Ok(accepted) => accepted,
                Err(error) => {
                    warn!("cannot accept a connection: {error}");
                    let pause = tokio::time::sleep(ACCEPT_PAUSE);
                    match Errno::from_io_error(&error) {
                        Some(Errno::MFILE | Errno::NFILE) => self.places.make_room(pause).await,
                        _ => pause.await,
                    }
                    continue;
                }
            };
            // One connection for each listener waits here, with one of the reserved files. The others wait in the kernel.
            let place = self.places.take().await;
            let (this, serve, tls) = (self.clone(), serve.clone(), tls.clone());
            tokio::spawn(async move {
                let _place = place;
                let secured = secure(socket, from, tls, is_tls_optional, &this.places).await;
                let (socket, remote) = match secured {
                    Ok(secured) => secured,
                    Err(error) => return this.log_rejection(from, &error),
                };
                if let Err(error) = serve(socket, remote).await {
                    debug!(?from, "the connection of a client ended: {error}");
                }
            });
        }
    }

    fn log_rejection(&self, from: Option<SocketAddr>, error: &io::Error) {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        // Probes connect and close. So do clients of gRPC that dial several addresses, and keep the fastest.
        if matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
        {
            return debug!(?from, "a connection ended before its handshake: {error}");
        }
        let mut rejections = lock(&self.rejections);
        let (begin, count) = &mut *rejections;
        if begin.elapsed() >= REJECTIONS_PERIOD {
            (*begin, *count) = (Instant::now(), 0);
        }
        *count = count.saturating_add(1);
        let (count, endpoint) = (*count, self.endpoint);
        drop(rejections);
        if count <= REJECTIONS_MAX {
            let (from, error) = (from.map(|from| from.to_string()), error.to_string());
            warn!("remote-addr" = from, error, "rejected connection on {endpoint} endpoint");
        } else if count == REJECTIONS_MAX + 1 {
            warn!("too many rejected connections: the next ones are not logged for a few seconds");
        }
    }
}

/// Makes the handshake of TLS, if the port needs it or the client wants it.
async fn secure(
    mut socket: BoxSocket,
    address: Option<SocketAddr>,
    mut tls: Option<Tls>,
    is_tls_optional: bool,
    places: &Places,
) -> io::Result<(BoxSocket, ConnectionInfo)> {
    if is_tls_optional && tls.is_some() {
        let mut first = Vec::with_capacity(1);
        places.while_idle(socket.read_buf(&mut first)).await?;
        tls = tls.filter(|_| first.first() == Some(&TLS_HANDSHAKE));
        let (reader, writer) = split(socket);
        socket = Box::new(join(Cursor::new(first).chain(reader), writer));
    }
    let Some(tls) = tls else {
        return Ok((socket, ConnectionInfo { address, is_tls: false, common_name: None }));
    };
    // Without a buffer, rustls reads only 4 KiB with each system call.
    let socket = BufReader::with_capacity(TLS_RECORD_BYTES, socket);
    let socket = tls.accept(socket, address.map(|address| address.ip())).await?;
    let remote = ConnectionInfo { address, is_tls: true, common_name: common_name(&socket) };
    Ok((Box::new(socket), remote))
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_testkit::authority::Authority;
    use tokio::io::duplex;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_handshake_has_10_s_and_a_port_with_optional_tls_waits_for_its_begin() {
        let (authority, places) = (Authority::new(), Places::new(1));
        let tls = authority.member();
        for (pause_s, is_optional, is_accepted) in
            [(9, false, true), (11, false, false), (100_000, true, true)]
        {
            let (near, far) = duplex(64 << 10);
            let client = async {
                sleep(Duration::from_secs(pause_s)).await;
                tls.connect(near, "127.0.0.1").await
            };
            let server = secure(Box::new(far), None, Some(tls.clone()), is_optional, &places);
            assert_eq!(tokio::join!(client, server).1.is_ok(), is_accepted, "{pause_s}");
        }
    }
}
