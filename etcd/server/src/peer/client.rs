//! Sends HTTP requests to other members.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response, header};
use hyper_util::rt::TokioIo;
use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, Dial, PeerUrl, SocketOptions, TcpDial};
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The maximum size of a response, as in etcd. The keys of a lease may be many.
const RESPONSE_BYTES_MAX: usize = 100 << 20;
/// How long connecting may take. After that, another address of the member gets its turn.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// How long the other host may acknowledge nothing. After that, a new connection gets the request.
///
/// A partition or a firewall can leave connections hanging for longer than a lease lives. A member that is only
/// slow keeps its connections, because its kernel acknowledges.
const SILENCE_MAX: Duration = Duration::from_secs(2);

type Connection = SendRequest<Full<Bytes>>;

/// An HTTP client that keeps its connections open.
#[derive(Debug)]
pub(crate) struct PeerClient {
    dial: TcpDial,
    /// The last error of TLS that was logged.
    logged: Mutex<String>,
    idle: Mutex<Vec<(PeerUrl, Connection)>>,
}

impl PeerClient {
    pub(crate) fn new(tls: Option<Tls>) -> Self {
        let mut options = SocketOptions::default();
        (options.user_timeout, options.keepalive) = (Some(SILENCE_MAX), Some(SILENCE_MAX / 2));
        let dial = TcpDial::new(options, CONNECT_TIME_MAX).with_tls(tls);
        Self { dial, logged: Mutex::default(), idle: Mutex::default() }
    }

    /// Returns the first response from one of the addresses of a member.
    pub(crate) async fn ask_any(
        &self,
        urls: &[PeerUrl],
        request: &Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        // The member may have closed an idle connection, so a new one gets the request again.
        if let Some((url, connection)) = self.take_idle(urls)
            && let Some(response) = self.send(&url, connection, request).await
        {
            return Some(response);
        }
        for url in urls {
            if let Some(connection) = self.connect(url).await
                && let Some(response) = self.send(url, connection, request).await
            {
                return Some(response);
            }
        }
        None
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(PeerUrl, Connection)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_idle(&self, urls: &[PeerUrl]) -> Option<(PeerUrl, Connection)> {
        let mut idle = self.idle();
        idle.retain(|(_, connection)| !connection.is_closed());
        let position = idle.iter().rposition(|(url, _)| urls.contains(url))?;
        Some(idle.remove(position))
    }

    async fn open_socket(&self, url: &PeerUrl) -> Option<BoxSocket> {
        let error = match timeout(CONNECT_TIME_MAX, self.dial.dial(url)).await.ok()? {
            Ok(socket) => return Some(socket),
            Err(error) => error,
        };
        // A member may be down. But a fault of TLS does not go away by itself.
        let is_tls =
            matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Unsupported);
        let (error, mut logged) = (error.to_string(), self.logged.lock().ok()?);
        if is_tls && *logged != error {
            warn!(address = url.to_string(), error, "cannot use TLS with another member");
            *logged = error;
        } else {
            debug!(address = url.to_string(), error, "cannot connect to another member");
        }
        None
    }

    async fn connect(&self, url: &PeerUrl) -> Option<Connection> {
        let socket = self.open_socket(url).await?;
        let (connection, task) = http1::handshake(TokioIo::new(socket)).await.ok()?;
        tokio::spawn(task);
        Some(connection)
    }

    async fn send(
        &self,
        url: &PeerUrl,
        mut connection: Connection,
        request: &Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        let mut request = request.clone().map(Full::new);
        request.headers_mut().insert(header::HOST, url.authority().parse().ok()?);
        connection.ready().await.ok()?;
        let (head, body) = connection.send_request(request).await.ok()?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.ok()?;
        self.idle().push((url.clone(), connection));
        Some(Response::from_parts(head, body.to_bytes()))
    }
}
