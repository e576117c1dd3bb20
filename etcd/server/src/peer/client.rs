//! Sends HTTP requests to other members.

use crate::member::Member;
use crate::world::World;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response, header};
use hyper_util::rt::TokioIo;
use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, Dial, PeerUrl, SocketOptions, TcpDial};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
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
#[derive(Clone, Debug)]
pub(crate) struct PeerClient {
    dial: Arc<dyn Dial>,
    /// How long a TLS handshake may take, after the connection is made.
    handshake_time: Duration,
    /// The last error of TLS that was logged.
    logged: Arc<Mutex<String>>,
    idle: Arc<Mutex<Vec<(PeerUrl, Connection)>>>,
}

impl PeerClient {
    pub(crate) fn of(member: &Member) -> Self {
        Self::new(&*member.world, member.server.node.config().tls.clone())
    }

    pub(crate) fn new(world: &dyn World, tls: Option<Tls>) -> Self {
        let mut options = SocketOptions::default();
        (options.user_timeout, options.keepalive) = (Some(SILENCE_MAX), Some(SILENCE_MAX / 2));
        let handshake_time =
            tls.as_ref().map_or(Duration::ZERO, |it| it.config().handshake_timeout);
        let tcp = TcpDial::new(options, CONNECT_TIME_MAX).with_tls(tls);
        let dial = world.dial(options).unwrap_or_else(|| Arc::new(tcp));
        Self { dial, handshake_time, logged: Arc::default(), idle: Arc::default() }
    }

    /// Returns the first response from one of the addresses of a member.
    pub(crate) async fn ask_any(
        &self,
        urls: &[PeerUrl],
        request: &Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        // The member may have closed an idle connection, so a new one gets the request again.
        if let Some((url, connection)) = self.take_idle(urls)
            && let Ok(response) = self.send(&url, connection, request).await
        {
            return Some(response);
        }
        for url in urls {
            if let Ok(connection) = self.connect(url).await
                && let Ok(response) = self.send(url, connection, request).await
            {
                return Some(response);
            }
        }
        None
    }

    /// Gets a path from one address. The error says why there is no response.
    pub(crate) async fn get(&self, url: &PeerUrl, path: &str) -> io::Result<Response<Bytes>> {
        let request = Request::get(path).body(Bytes::new()).map_err(io::Error::other)?;
        if let Some((_, connection)) = self.take_idle(std::slice::from_ref(url))
            && let Ok(response) = self.send(url, connection, &request).await
        {
            return Ok(response);
        }
        self.send(url, self.connect(url).await?, &request).await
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

    async fn open_socket(&self, url: &PeerUrl) -> io::Result<BoxSocket> {
        let handshake_time = if url.is_tls() { self.handshake_time } else { Duration::ZERO };
        let error = match timeout(CONNECT_TIME_MAX + handshake_time, self.dial.dial(url)).await? {
            Ok(socket) => return Ok(socket),
            Err(error) => error,
        };
        // A member may be down. But a fault of TLS does not go away by itself.
        let is_tls =
            matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Unsupported);
        let text = error.to_string();
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if is_tls && *logged != text {
            warn!(address = url.to_string(), error = text, "cannot use TLS with another member");
            *logged = text;
        } else {
            debug!(address = url.to_string(), error = text, "cannot connect to another member");
        }
        Err(error)
    }

    /// Opens a connection. If the caller gives up during a slow handshake, its next attempt finds the connection idle.
    async fn connect(&self, url: &PeerUrl) -> io::Result<Connection> {
        if !url.is_tls() {
            return self.connect_now(url).await;
        }
        let (this, url, (sender, receiver)) = (self.clone(), url.clone(), oneshot::channel());
        tokio::spawn(async move {
            if let Err(Ok(connection)) = sender.send(this.connect_now(&url).await) {
                this.idle().push((url, connection));
            }
        });
        receiver.await.map_err(io::Error::other)?
    }

    async fn connect_now(&self, url: &PeerUrl) -> io::Result<Connection> {
        let socket = TokioIo::new(self.open_socket(url).await?);
        let (connection, task) = http1::handshake(socket).await.map_err(with_cause)?;
        tokio::spawn(task);
        Ok(connection)
    }

    async fn send(
        &self,
        url: &PeerUrl,
        mut connection: Connection,
        request: &Request<Bytes>,
    ) -> io::Result<Response<Bytes>> {
        let mut request = request.clone().map(Full::new);
        let host = url.authority().parse().map_err(io::Error::other)?;
        request.headers_mut().insert(header::HOST, host);
        connection.ready().await.map_err(with_cause)?;
        let (head, body) = connection.send_request(request).await.map_err(with_cause)?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(io::Error::other)?;
        self.idle().push((url.clone(), connection));
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

/// hyper's text lacks the cause, such as an alert of TLS.
fn with_cause(error: hyper::Error) -> io::Error {
    match std::error::Error::source(&error) {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::OsWorld;
    use raftwire_testkit::authority::Authority;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::sleep;

    #[tokio::test]
    async fn a_caller_that_repeats_short_attempts_gets_through_a_slow_handshake() {
        let authority = Authority::new();
        let (tls, listener) = (authority.member(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let urls = [format!("https://{}", listener.local_addr().unwrap()).parse().unwrap()];
        let client = PeerClient::new(&OsWorld, Some(tls.clone()));
        // Only the first connection gets a handshake.
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.unwrap();
            sleep(CONNECT_TIME_MAX + Duration::from_millis(100)).await;
            let mut socket = tls.accept(socket, None).await.unwrap();
            socket.read_u8().await.unwrap();
            socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            std::future::pending::<()>().await;
        });
        let request = Request::new(Bytes::new());
        let _ = timeout(Duration::from_secs(1), client.ask_any(&urls, &request)).await;
        raftwire_testkit::until(|| client.idle().first().map(drop)).await;
        assert_eq!(client.ask_any(&urls, &request).await.unwrap().status(), 204);
    }
}
