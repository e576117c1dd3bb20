//! Sends HTTP requests to other members.

use super::protocol::{CLUSTER_ID, KEEP_ALIVE, PROMOTE, TIME_TO_LIVE};
use crate::member::Member;
use crate::mutex::lock;
use crate::world::World;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{self, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use raftwire::tls::Tls;
use raftwire::transport::internal::{Dialer, Purpose, Via};
use raftwire::transport::{BoxSocket, PeerUrl, Proxies, SocketOptions, TcpDial};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tracing::{debug, warn};

/// The maximum size of a response, as in etcd. The keys of a lease may be many.
const RESPONSE_BYTES_MAX: usize = 100 << 20;
/// How long connecting may take. After that, another address of the member is tried.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// How long the peer's machine may acknowledge nothing. After that, a new connection gets the request.
///
/// A partition or a firewall can leave connections hanging for longer than a lease lives. A member that is only
/// slow keeps its connections, because its kernel acknowledges.
const SILENCE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The proxy, if the connection has one.
    via: Option<Via>,
}

/// An HTTP client that keeps its connections open.
#[derive(Clone, Debug)]
pub(crate) struct PeerClient {
    dialer: Dialer,
    proxies: Option<Proxies>,
    /// The last error of TLS that was logged.
    logged: Arc<Mutex<String>>,
    idle: Arc<Mutex<Vec<(PeerUrl, Connection)>>>,
}

impl PeerClient {
    pub(crate) fn of(member: &Member) -> Self {
        Self::new(&*member.world, member.node.config().tls.clone())
    }

    pub(crate) fn new(world: &dyn World, tls: Option<Tls>) -> Self {
        let mut options = SocketOptions::default();
        (options.user_timeout, options.keepalive) = (Some(SILENCE_MAX), Some(SILENCE_MAX / 2));
        let tcp = TcpDial::new(options, CONNECT_TIME_MAX).with_tls(tls.clone());
        let dial = world.dial(options).unwrap_or_else(|| Arc::new(tcp));
        let dialer = Dialer::new(dial, CONNECT_TIME_MAX).with_tls(tls);
        Self { dialer, proxies: world.proxies(), logged: Arc::default(), idle: Arc::default() }
    }

    /// Tries the addresses of a member in turn, and returns the first response.
    ///
    /// An error response that may come from a proxy or a balancer is returned only if no address gives a better one.
    pub(crate) async fn ask_any(
        &self,
        urls: &[PeerUrl],
        request: &Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        let response = self.ask_each(urls, request).await?;
        if response.status() != StatusCode::LENGTH_REQUIRED {
            return Some(response);
        }
        // The request for a hash is a `GET` with a body. The proxy Squid passes that on only in chunks.
        let mut request = request.clone();
        request
            .headers_mut()
            .insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        self.ask_each(urls, &request).await
    }

    async fn ask_each(
        &self,
        urls: &[PeerUrl],
        request: &Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        let (mut refusal, mut refused_at) = (None, None);
        // The member may have closed an idle connection, so a new one gets the request again.
        if let Some((url, connection)) = self.take_idle(urls)
            && let Ok(response) = self.send(&url, connection, request).await
        {
            if !may_be_from_stranger(&response) {
                return Some(response);
            }
            (refusal, refused_at) = (Some(response), Some(url));
        }
        for url in urls.iter().filter(|url| Some(*url) != refused_at.as_ref()) {
            if let Ok(connection) = self.connect(url).await
                && let Ok(response) = self.send(url, connection, request).await
            {
                if !may_be_from_stranger(&response) {
                    return Some(response);
                }
                refusal = Some(response);
            }
        }
        refusal
    }

    /// Gets a path from `url`. The error says why there is no response.
    pub(crate) async fn get(&self, url: &PeerUrl, path: &str) -> io::Result<Response<Bytes>> {
        let request = Request::get(path).body(Bytes::new()).map_err(io::Error::other)?;
        if let Some((_, connection)) = self.take_idle(std::slice::from_ref(url))
            && let Ok(response) = self.send(url, connection, &request).await
        {
            return Ok(response);
        }
        self.send(url, self.connect(url).await?, &request).await
    }

    fn take_idle(&self, urls: &[PeerUrl]) -> Option<(PeerUrl, Connection)> {
        let mut idle = lock(&self.idle);
        idle.retain(|(_, it)| !it.sender.is_closed());
        let position = idle.iter().rposition(|(url, _)| urls.contains(url))?;
        Some(idle.remove(position))
    }

    async fn open_socket(&self, url: &PeerUrl) -> io::Result<(BoxSocket, Option<Via>)> {
        let via = self.proxies.as_ref().and_then(|it| it.via(url, Purpose::Requests));
        let dialed = match &via {
            Some(via) => via.open(&self.dialer).await,
            None => self.dialer.direct(url).await,
        };
        let error = match dialed {
            Ok(socket) => return Ok((socket, via)),
            Err(error) => error,
        };
        // A member may be down. But a fault of TLS does not go away by itself.
        let is_tls =
            matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::Unsupported);
        let text = error.to_string();
        let mut logged = lock(&self.logged);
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
                lock(&this.idle).push((url, connection));
            }
        });
        receiver.await.map_err(io::Error::other)?
    }

    async fn connect_now(&self, url: &PeerUrl) -> io::Result<Connection> {
        let (socket, via) = self.open_socket(url).await?;
        let (sender, task) = http1::handshake(TokioIo::new(socket)).await.map_err(with_cause)?;
        tokio::spawn(task);
        Ok(Connection { sender, via })
    }

    async fn send(
        &self,
        url: &PeerUrl,
        mut connection: Connection,
        request: &Request<Bytes>,
    ) -> io::Result<Response<Bytes>> {
        let path = request.uri().path();
        let mut request = request.clone().map(Full::new);
        let host = url.authority().parse().map_err(io::Error::other)?;
        request.headers_mut().insert(header::HOST, host);
        let Connection { sender, via } = &mut connection;
        let forwarder = via.as_ref().filter(|via| via.forwards());
        if let Some(via) = forwarder {
            address_to_proxy(&mut request, url, via)?;
        }
        sender.ready().await.map_err(with_cause)?;
        let (head, body) = sender.send_request(request).await.map_err(with_cause)?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let response = Response::from_parts(head, body.map_err(io::Error::other)?.to_bytes());
        // For other paths, a balancer's 404 must reach the caller. The caller then uses a path that etcd has too.
        let reaches_client =
            [KEEP_ALIVE, TIME_TO_LIVE].contains(&path) || path.starts_with(PROMOTE);
        if (forwarder.is_some() || reaches_client) && is_from_proxy(path, &response) {
            let status = response.status().as_u16();
            let text = || format!("a server that is no member answered with status {status}");
            return Err(
                forwarder.map_or_else(|| io::Error::other(text()), |via| via.refusal(status))
            );
        }
        if !may_be_from_stranger(&response) {
            lock(&self.idle).push((url.clone(), connection));
        }
        Ok(response)
    }
}

/// Makes a request fit for a proxy that reads it.
fn address_to_proxy<B>(request: &mut Request<B>, url: &PeerUrl, via: &Via) -> io::Result<()> {
    *request.uri_mut() = format!("{url}{}", request.uri()).parse().map_err(io::Error::other)?;
    // A cache must not answer for a member that is down.
    request
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store"));
    if let Some(login) = via.authorization() {
        let login = login.parse().map_err(io::Error::other)?;
        request.headers_mut().insert(header::PROXY_AUTHORIZATION, login);
    }
    Ok(())
}

/// Returns whether an error response may come from a server that is not a member.
///
/// A member is recognized by the header with the cluster id, or by one of etcd's two texts for status 404.
fn may_be_from_stranger(response: &Response<Bytes>) -> bool {
    !response.status().is_success()
        && !response.headers().contains_key(CLUSTER_ID)
        && !matches!(response.body().trim_ascii_end(), b"lease not found" | b"404 page not found")
}

/// Whether a proxy, a balancer or a firewall has made this response, and not the member.
///
/// A 404 matters most. From a member it says that a lease or a learner does not exist.
fn is_from_proxy(path: &str, response: &Response<Bytes>) -> bool {
    let text = response.body().trim_ascii_end();
    !response.headers().contains_key(CLUSTER_ID)
        && match response.status().as_u16() {
            404 if [KEEP_ALIVE, TIME_TO_LIVE].contains(&path) => text != b"lease not found",
            404 => text != b"404 page not found" || path.starts_with(PROMOTE),
            503 => text != b"the member is starting",
            status => matches!(status, 403 | 407 | 410 | 502 | 504),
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
    use tokio::time::{sleep, timeout};

    #[test]
    fn the_404_of_a_proxy_does_not_end_a_lease() {
        let is_proxy = |path, text: &'static str| {
            is_from_proxy(path, &Response::builder().status(404).body(text.into()).unwrap())
        };
        for path in [KEEP_ALIVE, TIME_TO_LIVE] {
            assert!(is_proxy(path, "") && is_proxy(path, "404 page not found\n"));
            assert!(!is_proxy(path, "lease not found\n"));
        }
        assert!(is_proxy("/members/promote/7", "404 page not found\n"));
        assert!(!is_proxy("/raftwire/leases", "404 page not found\n"));
    }

    /// Returns the address of a server that answers one request with `status`.
    async fn answering(status: u16) -> PeerUrl {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.read_u8().await.unwrap();
            let head = format!("HTTP/1.1 {status} A\r\nContent-Length: 0\r\n\r\n");
            socket.write_all(head.as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        });
        url
    }

    #[tokio::test]
    async fn asks_at_the_next_address_if_a_stranger_refuses() {
        for status in [302, 400, 401, 403, 404, 500, 502, 503] {
            let client = PeerClient::new(&OsWorld::default(), None);
            let urls = [answering(status).await, answering(200).await];
            let response = client.ask_any(&urls, &Request::new(Bytes::new())).await;
            assert_eq!(response.unwrap().status(), 200);
            assert!(client.take_idle(&urls[..1]).is_none());
        }
    }

    #[tokio::test]
    async fn the_404_of_a_balancer_does_not_end_a_lease() {
        let url = answering(404).await;
        let error =
            PeerClient::new(&OsWorld::default(), None).get(&url, KEEP_ALIVE).await.unwrap_err();
        assert_eq!(error.to_string(), "a server that is no member answered with status 404");
    }

    #[tokio::test]
    async fn a_caller_that_repeats_short_attempts_gets_through_a_slow_handshake() {
        let authority = Authority::new();
        let (tls, listener) = (authority.member(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let urls = [format!("https://{}", listener.local_addr().unwrap()).parse().unwrap()];
        let client = PeerClient::new(&OsWorld::default(), Some(tls.clone()));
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
        raftwire_testkit::until(|| lock(&client.idle).first().map(drop)).await;
        assert_eq!(client.ask_any(&urls, &request).await.unwrap().status(), 204);
    }
}
