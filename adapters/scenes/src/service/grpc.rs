//! The rival: unary calls of tonic over one kept channel to each node. The messages are postcard.

use super::port::Dialer;
use super::state::{encode, lock};
use super::{BoxError, Setup, address_of};
use bytes::{Buf, BufMut, Bytes};
use futures_util::{FutureExt, TryFutureExt, stream};
use hyper_util::rt::TokioIo;
use raftwire::transport::BoxSocket;
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::{BoxFuture, Service, http};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};

/// Together they find a dead peer as fast as the read timeout of raftwire does. So calls need no deadline.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

const MESSAGE_BYTES_MAX: usize = 512 << 20;

/// The channels of a process. Each connects when it is needed, and again after a failure.
#[derive(Clone)]
pub(super) struct Channels(Dialer, Arc<Mutex<BTreeMap<u64, Channel>>>);

impl Channels {
    pub(super) fn new(setup: &Setup) -> Self {
        Self(Dialer::new(setup), Arc::default())
    }

    /// The path names the node, so that no other node at its address takes the request.
    pub(super) fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        (node, group): (u64, u64),
        method: &str,
        request: &Q,
    ) -> impl Future<Output = Result<A, BoxError>> + use<Q, A> {
        let answer = self.send(node, format!("/{node}/{group}/{method}"), encode(request).into());
        async { Ok(postcard::from_bytes(&answer.await?)?) }
    }

    fn send(&self, node: u64, path: String, request: Bytes) -> BoxFuture<Bytes, BoxError> {
        let connect = || {
            let endpoint = Endpoint::from_shared(format!("http://{}", address_of(node)));
            (endpoint.expect("a valid address").http2_keep_alive_interval(PING_INTERVAL))
                .keep_alive_timeout(PING_TIMEOUT)
                .keep_alive_while_idle(true)
                .connect_with_connector_lazy(self.0.clone())
        };
        let channel = lock(&self.1).entry(node).or_insert_with(connect).clone();
        Box::pin(async move {
            let client = tonic::client::Grpc::new(channel);
            let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
            client.ready().await?;
            Ok(client.unary(Request::new(request), path.parse()?, Plain).await?.into_inner())
        })
    }
}

/// Whether a call has failed before its request was sent.
pub(super) fn is_unsent(error: &(dyn std::error::Error + 'static)) -> bool {
    error.is::<tonic::ConnectError>() || error.source().is_some_and(is_unsent)
}

impl Service<http::Uri> for Dialer {
    type Response = TokioIo<BoxSocket>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: http::Uri) -> Self::Future {
        self.clone().connect(uri.host().unwrap_or_default().to_owned()).map_ok(TokioIo::new).boxed()
    }
}

/// The methods of a server.
#[derive(Clone, Default)]
pub(super) struct Routes(Arc<Mutex<BTreeMap<String, Method>>>);

#[derive(Clone)]
struct Method(Arc<dyn Fn(Bytes) -> BoxFuture<Bytes, BoxError> + Send + Sync>);

impl Routes {
    /// Adds a method whose handler gets a clone of `state`.
    pub(super) fn add<S, Q, A, F>(
        &self,
        (node, group): (u64, u64),
        method: &str,
        state: &S,
        handler: fn(S, Q) -> F,
    ) where
        S: Clone + Send + Sync + 'static,
        Q: DeserializeOwned + 'static,
        A: Serialize,
        F: Future<Output = Result<A, BoxError>> + Send + 'static,
    {
        let state = state.clone();
        let handler = Method(Arc::new(move |request| {
            let answer = postcard::from_bytes(&request).map(|it| handler(state.clone(), it));
            Box::pin(async move { Ok(encode(&answer?.await?).into()) })
        }));
        lock(&self.0).insert(format!("/{node}/{group}/{method}"), handler);
    }

    /// Starts the server, and returns the queue for its connections.
    pub(super) fn serve(self) -> UnboundedSender<BoxSocket> {
        let (sender, mut sockets) = unbounded_channel();
        let incoming = stream::poll_fn(move |cx| {
            sockets.poll_recv(cx).map(|it| it.map(|socket| io::Result::Ok(Accepted(socket))))
        });
        let server = Server::builder().http2_keepalive_interval(Some(PING_INTERVAL));
        let server = server.http2_keepalive_timeout(Some(PING_TIMEOUT));
        tokio::spawn(server.serve_with_incoming(self, incoming));
        sender
    }
}

impl Service<http::Request<Body>> for Routes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method = lock(&self.0).get(request.uri().path()).cloned();
        let mut grpc = tonic::server::Grpc::new(Plain).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Box::pin(async move {
            Ok(match method {
                Some(method) => grpc.unary(method, request).await,
                None => Status::not_found("this is another node").into_http(),
            })
        })
    }
}

impl tonic::server::UnaryService<Bytes> for Method {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        self.0(request.into_inner()).map_ok(Response::new).map_err(Status::from_error).boxed()
    }
}

/// The codec for messages that are encoded already.
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }
}

/// A socket with the trait that tonic's server asks for.
struct Accepted(BoxSocket);

impl Connected for Accepted {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
