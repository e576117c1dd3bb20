//! Answers requests with HTTP/1.1.
//!
//! ```text
//! exchange   how far a connection is with a request
//! socket     ends a download that is in the way, and lets the last response arrive
//! ```

mod exchange;
mod socket;

use super::places::Places;
use bytes::{Bytes, BytesMut};
use exchange::{Exchange, Followed, Phase};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use raftwire::transport::BoxSocket;
use raftwire_http2::{Budget, Download, Subscription};
use socket::Socket;
use std::convert::Infallible;
use std::error::Error;
use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;

/// How long a client may take for a head after its first byte, as in etcd.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5 * 60);

/// The longest head of a request in HTTP/1.1.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Returns whether other clients lack what an unread [`Download`] holds.
type IsScarce = Arc<dyn Fn() -> bool + Send + Sync>;

/// The body of a request.
pub(super) type RequestBody = Followed<Incoming>;

/// What all connections of HTTP/1.1 share.
pub(super) struct Http1 {
    /// Whether the names of header fields are written as by Go, such as `X-Etcd-Index`.
    pub(super) capitalizes: bool,
    pub(super) is_scarce: IsScarce,
    /// Limits what stalled downloads hold together.
    pub(super) memory: Budget,
    pub(super) places: Arc<Places>,
    /// Tells each connection to close after its current request.
    pub(super) stopping: CancellationToken,
    /// Counts the requests until the socket has their responses. A [`Subscription`] counts until it begins.
    pub(super) calls: TaskTracker,
}

impl Http1 {
    /// Returns the settings for a port whose connections are limited only in their number.
    pub(super) fn new(places: Arc<Places>) -> Self {
        let (memory, stopping, calls) = Default::default();
        Self { capitalizes: false, is_scarce: Arc::new(|| false), memory, places, stopping, calls }
    }

    /// Answers the requests of a connection. `received` has the first bytes of the client.
    ///
    /// After an upgrade it returns, and [`hyper::upgrade::on`] has the socket. Pass the body of a request to the second
    /// argument of `answer`, so that a response before the end of that body closes the connection.
    pub(super) async fn serve<F: Future<Output = Response<Body>>>(
        &self,
        socket: BoxSocket,
        received: BytesMut,
        answer: impl Fn(Request<Incoming>, &dyn Fn(Incoming) -> RequestBody) -> F,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let exchange = Exchange::default();
        let socket = Socket::new(
            socket,
            received.freeze(),
            exchange.clone(),
            self.is_scarce.clone(),
            self.memory.clone(),
        );
        let service = service_fn(|request| {
            exchange.begin(self.calls.token());
            let answer = answer(request, &|body| exchange.request_body(body));
            let exchange = exchange.clone();
            async move { Ok::<_, Infallible>(follow(answer.await, &exchange)) }
        });
        let mut builder = Builder::new();
        // The timeout of `hyper` would include the pause before a head.
        builder
            .title_case_headers(self.capitalizes)
            .header_read_timeout(None)
            .max_buf_size(HEAD_BYTES_MAX);
        let mut connection =
            pin!(builder.serve_connection(TokioIo::new(socket), service).with_upgrades());
        // Each poll locks the token, so each connection has its own.
        let mut stop = pin!(self.stopping.child_token().cancelled_owned());
        let (mut is_stopping, mut known) = (false, (Phase::Idle, 0));
        let mut limit = pin!(self.limit(Phase::Idle));
        let serving = poll_fn(|cx| {
            // The connection comes first, so that it begins a request that has arrived.
            let mut ended = connection.as_mut().poll(cx);
            if ended.is_pending() && !is_stopping && stop.as_mut().poll(cx).is_ready() {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
                ended = connection.as_mut().poll(cx);
            }
            if let Poll::Ready(ended) = ended {
                return Poll::Ready(ended.map_err(Into::into));
            }
            let state = exchange.state();
            let now = (state.phase, state.requests);
            drop(state);
            if std::mem::replace(&mut known, now) != now {
                limit.set(self.limit(now.0));
            }
            limit.as_mut().poll(cx).map(|reason| Err(reason.into()))
        });
        serving.await
    }

    /// Waits until a connection that stays in `phase` has to end. Returns the reason.
    async fn limit(&self, phase: Phase) -> io::Error {
        match phase {
            Phase::Idle => self.places.evicted().await,
            Phase::Head => {
                timeout(HEAD_TIME_MAX, self.places.evicted()).await.unwrap_or_else(Into::into)
            }
            Phase::Answering | Phase::Flushing => pending().await,
        }
    }
}

/// Tells the exchange about a response.
fn follow(mut response: Response<Body>, exchange: &Exchange) -> Response<Followed<Body>> {
    let mut state = exchange.state();
    state.is_download = response.extensions().get::<Download>().is_some();
    state.owed.take_if(|_| response.extensions().get::<Subscription>().is_some());
    if state.is_cut_off {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    drop(state);
    response.map(|body| exchange.response_body(body))
}

/// Returns a response with a text.
pub(crate) fn respond(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::task::JoinHandle;
    use tokio::time::{Instant, sleep};

    const GET: &[u8] = b"GET / HTTP/1.1\r\n\r\n";
    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Connects to a server that answers after 10 s, with `body_bytes`.
    async fn connect(http1: &Arc<Http1>, body_bytes: usize) -> (DuplexStream, JoinHandle<bool>) {
        let ((client, server), http1) = (duplex(1 << 20), http1.clone());
        let place = http1.places.take().await;
        let serving = tokio::spawn(async move {
            let _place = place;
            let answer = || async {
                sleep(Duration::from_secs(10)).await;
                respond(StatusCode::OK, "text/plain", "a".repeat(body_bytes))
            };
            http1.serve(Box::new(server), BytesMut::new(), |_, _| answer()).await.is_ok()
        });
        (client, serving)
    }

    fn with_places(count: usize) -> Arc<Http1> {
        Arc::new(Http1::new(Arc::new(Places::new(count))))
    }

    #[tokio::test(start_paused = true)]
    async fn a_head_has_limits_in_time_and_bytes() {
        let long = format!("GET / HTTP/1.1\r\nName: {}", "a".repeat(HEAD_BYTES_MAX));
        for (head, is_slow) in [("GET / HTTP/1.1\r\n", true), (&long, false)] {
            let (mut client, serving) = connect(&with_places(1), 0).await;
            sleep(DAY).await;
            let (begin, mut response) = (Instant::now(), String::new());
            client.write_all(head.as_bytes()).await.unwrap();
            client.read_to_string(&mut response).await.unwrap();
            assert_eq!(begin.elapsed(), if is_slow { HEAD_TIME_MAX } else { Duration::ZERO });
            assert_eq!(response.starts_with("HTTP/1.1 431"), !is_slow);
            assert!(!serving.await.unwrap());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_stays_until_its_place_is_needed() {
        let http1 = with_places(1);
        let (mut client, serving) = connect(&http1, 0).await;
        for _ in 0..3 {
            sleep(DAY).await;
            client.write_all(GET).await.unwrap();
            assert!(client.read(&mut [0; 1000]).await.unwrap() > 0);
        }
        assert!(!serving.is_finished());
        http1.places.take().await;
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_not_idle_before_the_socket_has_its_response() {
        let http1 = with_places(1);
        let (mut client, _serving) = connect(&http1, (1 << 20) + 1000).await;
        client.write_all(GET).await.unwrap();
        timeout(Duration::from_secs(100), http1.places.take()).await.unwrap_err();
        assert_eq!(http1.calls.len(), 1);
        client.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
        http1.places.take().await;
        assert!(http1.calls.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_closes_each_connection_after_its_request() {
        let http1 = with_places(2);
        let ((mut busy, _), (mut idle, _)) = (connect(&http1, 0).await, connect(&http1, 0).await);
        idle.write_all(GET).await.unwrap();
        assert!(idle.read(&mut [0; 1000]).await.unwrap() > 0);
        busy.write_all(GET).await.unwrap();
        http1.stopping.cancel();
        let (begin, mut response) = (Instant::now(), String::new());
        assert_eq!((idle.read(&mut [0]).await.unwrap(), begin.elapsed()), (0, Duration::ZERO));
        busy.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("connection: close"));
    }
}
