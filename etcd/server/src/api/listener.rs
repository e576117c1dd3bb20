//! Accepts connections, and answers requests with HTTP/1.1 and HTTP/2.

use super::metrics::files_max;
use super::router::Router;
use super::{Api, http};
use bytes::BytesMut;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, SocketOptions};
use raftwire_http2::{Limits, PREFACE, serve_within};
use std::convert::Infallible;
use std::error::Error;
use std::io::{self, Cursor};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, join, split};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::body::Body;
use tracing::{debug, warn};

/// How long to wait after a connection could not be accepted, for example because there are too many.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How long a client may take for the preface of HTTP/2, and for each head of HTTP/1.1 with the pause before it.
const HEAD_TIME_MAX: Duration = Duration::from_secs(30);

/// The longest head of a request in HTTP/1.1.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// As in Go's server, pings are never more frequent.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Files that connections must leave for the log, the database and the other members, as in etcd.
const RESERVED_FILES: u64 = 150;

/// How many connections may be open.
static CONNECTIONS: LazyLock<Semaphore> = LazyLock::new(|| {
    let files = files_max().unwrap_or(u64::MAX).saturating_sub(RESERVED_FILES).max(1);
    Semaphore::new(usize::try_from(files).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS))
});

/// Answers clients that connect to `listener`, until [`Api::stop`] is called.
pub async fn serve(api: Arc<Api>, listener: TcpListener, tls: Option<Tls>) {
    let stopping = api.stopping.clone();
    let accepting = accept(listener, tls, move |socket| serve_client(api.clone(), socket));
    stopping.run_until_cancelled(accepting).await;
}

/// Passes each connection to `listener` to `serve`.
pub(crate) async fn accept<F>(
    listener: TcpListener,
    tls: Option<Tls>,
    serve: impl Fn(BoxSocket) -> F + Clone + Send + Sync + 'static,
) where
    F: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let mut options = SocketOptions::default();
    // A watcher may stop reading. Pings tell whether it is alive.
    options.user_timeout = None;
    loop {
        let permit = CONNECTIONS.acquire().await;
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
            let _permit = permit;
            let socket: BoxSocket = match tls {
                None => Box::new(socket),
                Some(tls) => match tls.accept(socket, Some(from.ip())).await {
                    Ok(socket) => Box::new(socket),
                    Err(error) => {
                        let reason = error.to_string();
                        return warn!(%from, reason, "rejected connection on client endpoint");
                    }
                },
            };
            if let Err(error) = serve(socket).await {
                debug!(%from, "the connection of a client ended: {error}");
            }
        });
    }
}

async fn serve_client(
    api: Arc<Api>,
    mut socket: BoxSocket,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let received = read_preface(&mut socket).await?;
    if received.starts_with(PREFACE) {
        let (router, stop) = (Router::new(api.clone()), api.stopping.cancelled());
        return Ok(serve_within(socket, received, router, stop, &api.connection_limits()).await?);
    }
    let answer = move |request: Request<Incoming>| {
        let api = api.clone();
        async move { http::answer(&api, &request.map(drop)).await }
    };
    serve_http1(socket, received, answer).await
}

/// Reads until it is clear whether the client speaks HTTP/2.
async fn read_preface(socket: &mut BoxSocket) -> io::Result<BytesMut> {
    let reading = async {
        let mut received = BytesMut::new();
        while received.len() < PREFACE.len() && PREFACE.starts_with(&received) {
            if socket.read_buf(&mut received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(received)
    };
    timeout(HEAD_TIME_MAX, reading).await?
}

impl Api {
    fn connection_limits(&self) -> Limits {
        let mut limits = self.limits.clone();
        limits.ping_interval = match self.keepalive_interval {
            Duration::ZERO => Duration::ZERO,
            interval => interval.max(PING_INTERVAL_MIN),
        };
        limits.ping_timeout = self.keepalive_timeout;
        if self.streams_max > 0 {
            limits.streams_max = self.streams_max;
        }
        limits
    }
}

/// Answers requests with HTTP/1.1. `received` has the first bytes of the client.
pub(crate) async fn serve_http1<F: Future<Output = Response<Body>>>(
    socket: BoxSocket,
    received: BytesMut,
    answer: impl Fn(Request<Incoming>) -> F,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (reader, writer) = split(socket);
    let socket = join(Cursor::new(received).chain(reader), writer);
    let service = service_fn(|request| {
        let answer = answer(request);
        async { Ok::<_, Infallible>(answer.await) }
    });
    let mut builder = Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    Ok(builder.serve_connection(TokioIo::new(socket), service).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_preface_that_never_ends_is_cut_off() {
        for len in [0, 10] {
            let ((mut client, server), begin) = (duplex(100), Instant::now());
            client.write_all(&PREFACE[..len]).await.unwrap();
            let error = read_preface(&mut (Box::new(server) as BoxSocket)).await.unwrap_err();
            assert_eq!((error.kind(), begin.elapsed()), (io::ErrorKind::TimedOut, HEAD_TIME_MAX));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_head_has_limits_in_time_and_bytes() {
        let long = format!("GET / HTTP/1.1\r\nName: {}", "a".repeat(HEAD_BYTES_MAX));
        for (head, time) in [("GET / HTTP/1.1\r\n", HEAD_TIME_MAX), (&long, Duration::ZERO)] {
            let ((mut client, server), begin) = (duplex(1 << 20), Instant::now());
            client.write_all(head.as_bytes()).await.unwrap();
            let answer = |_| async { Response::new(Body::empty()) };
            serve_http1(Box::new(server), BytesMut::new(), answer).await.unwrap_err();
            assert_eq!(begin.elapsed(), time);
        }
    }
}
