//! Answers requests with HTTP/1.1.

use super::stall::StallLimit;
use bytes::{Bytes, BytesMut};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use raftwire::transport::BoxSocket;
use raftwire_http2::Download;
use std::convert::Infallible;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::body::Body;

/// How long a client may take for the preface of HTTP/2, and for each head of HTTP/1.1 with the pause before it.
pub(super) const HEAD_TIME_MAX: Duration = Duration::from_secs(30);

/// The longest head of a request in HTTP/1.1.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// Answers requests with HTTP/1.1. `received` has the first bytes of the client.
///
/// After an upgrade it returns, and [`hyper::upgrade::on`] has the socket. With `capitalizes`, the names of header
/// fields are written as by Go, such as `X-Etcd-Index`.
pub(crate) async fn serve_http1<F: Future<Output = Response<Body>>>(
    socket: BoxSocket,
    received: BytesMut,
    capitalizes: bool,
    answer: impl Fn(Request<Incoming>) -> F,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let is_download = Arc::new(AtomicBool::new(false));
    let socket = StallLimit::new(socket, received.freeze(), is_download.clone());
    let service = service_fn(|request| {
        let (answer, is_download) = (answer(request), is_download.clone());
        async move {
            let response = answer.await;
            is_download.store(response.extensions().get::<Download>().is_some(), Ordering::Relaxed);
            Ok::<_, Infallible>(response)
        }
    });
    let mut builder = Builder::new();
    builder
        .title_case_headers(capitalizes)
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    Ok(builder.serve_connection(TokioIo::new(socket), service).with_upgrades().await?)
}

/// Returns a response with a text.
pub(crate) fn respond(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = status;
    let kind = hyper::header::HeaderValue::from_static(kind);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_head_has_limits_in_time_and_bytes() {
        let long = format!("GET / HTTP/1.1\r\nName: {}", "a".repeat(HEAD_BYTES_MAX));
        for (head, time) in [("GET / HTTP/1.1\r\n", HEAD_TIME_MAX), (&long, Duration::ZERO)] {
            let ((mut client, server), begin) = (duplex(1 << 20), Instant::now());
            client.write_all(head.as_bytes()).await.unwrap();
            let answer = |_| async { Response::new(Body::empty()) };
            serve_http1(Box::new(server), BytesMut::new(), false, answer).await.unwrap_err();
            assert_eq!(begin.elapsed(), time);
        }
    }
}
