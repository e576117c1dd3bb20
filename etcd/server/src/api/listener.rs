//! Accepts connections, and answers requests with HTTP/1.1 and HTTP/2.

use super::metrics::files_max;
use super::router::Router;
use super::{Api, http};
use bytes::BytesMut;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use raftwire::tls::Tls;
use raftwire::transport::{BoxSocket, SocketOptions};
use raftwire_http2::PREFACE;
use std::convert::Infallible;
use std::error::Error;
use std::io::Cursor;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, join, split};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tonic::body::Body;
use tracing::{debug, warn};

/// How long to wait after a connection could not be accepted, for example because there are too many.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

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
    // A client may stop reading for as long as it likes.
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
    let mut received = BytesMut::new();
    while received.len() < PREFACE.len() && PREFACE.starts_with(&received) {
        if socket.read_buf(&mut received).await? == 0 {
            return Ok(());
        }
    }
    if received.starts_with(PREFACE) {
        let stop = api.stopping.cancelled();
        return Ok(raftwire_http2::serve(socket, received, Router(api.clone()), stop).await?);
    }
    let answer = move |request: Request<Incoming>| {
        let api = api.clone();
        async move { http::answer(&api, &request.map(drop)).await }
    };
    serve_http1(socket, received, answer).await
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
    Ok(Builder::new().serve_connection(TokioIo::new(socket), service).await?)
}
