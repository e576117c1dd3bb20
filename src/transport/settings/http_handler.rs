//! The trait that the embedder implements to answer other requests on the peer port.
//!
//! The paths of raft never reach it: `accept/route.rs` takes those first.

use crate::http::RequestHead;
use crate::transport::HttpResponse;
use bytes::Bytes;
use std::fmt;
use std::net::SocketAddr;
use std::pin::Pin;
use tokio::runtime::Handle;

/// Answers the requests on the peer port that are not for raft, such as `/version` and `/members`.
///
/// Set it as [`TransportConfig::http_handler`](crate::transport::TransportConfig::http_handler). Without it, they get 404.
///
/// The handler is created before its transport. If it needs the transport, pass it later, in a
/// [`OnceLock`](std::sync::OnceLock). For `/metrics`, a clone of the Prometheus registry is enough.
///
/// ```
/// use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
///
/// struct Version;
///
/// impl HttpHandler for Version {
///     fn answer(&self, request: HttpRequest) -> ResponseFuture {
///         let response = match request.head.target.as_str() {
///             "/version" => HttpResponse::new(200, r#"{"etcdserver":"3.6.0","etcdcluster":"3.6.0"}"#)
///                 .with("Content-Type", "application/json"),
///             _ => HttpResponse::error(404, "404 page not found"),
///         };
///         Box::pin(async { response })
///     }
/// }
/// ```
pub trait HttpHandler: Send + Sync + 'static {
    /// Answers a request. The connection reads no further request before the future resolves.
    ///
    /// The future runs on the transport's runtime and must not block. Pass work that takes long to
    /// `tokio::task::spawn_blocking`. A panic closes the connection.
    ///
    /// After [`Timeouts::head`](crate::transport::Timeouts::head) the future is dropped, and the client gets 503.
    fn answer(&self, request: HttpRequest) -> ResponseFuture;

    /// Returns the runtime that handles members' requests for the path `target`.
    ///
    /// `None` selects the transport's runtime. The handler may use only one other runtime, which must have I/O and timers enabled.
    ///
    /// The connection stays on that runtime until it gets another kind of request. On Unix, the later requests of a TCP
    /// connection are then answered even while the transport's thread is blocked.
    ///
    /// The transport also calls [`answer`](Self::answer) and reports the connection's events on the returned runtime.
    /// If the returned runtime is blocked, the connection may stay open after the transport has stopped.
    #[doc(hidden)]
    fn runtime(&self, target: &str) -> Option<Handle> {
        let _ = target;
        None
    }
}

/// The response of an [`HttpHandler`].
pub type ResponseFuture = Pin<Box<dyn Future<Output = HttpResponse> + Send>>;

/// A request on the peer port that is not for raft. The sender is not checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HttpRequest {
    /// The method, target and headers.
    pub head: RequestHead,
    /// The body, of at most [`BODY_BYTES_MAX`](Self::BODY_BYTES_MAX). Longer ones are answered with 413.
    pub body: Bytes,
    /// The address of the client, if known.
    pub from: Option<SocketAddr>,
}

impl HttpRequest {
    /// The longest body, in bytes. etcd has the same limit.
    pub const BODY_BYTES_MAX: usize = 64 << 10;
}

impl fmt::Debug for dyn HttpHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpHandler")
    }
}
