//! gRPC on tonic without generated code, so that the build needs no `protoc`.
//!
//! [`Client`] and [`Routes`] are named methods with typed messages. They build on the functions in this file.

mod codec;
mod methods;

pub use codec::Coding;
pub use methods::{Client, Format, Json, Postcard, Routes};

use crate::BoxError;
use bytes::Bytes;
use codec::{Messages, Raw};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt};
use std::convert::Infallible;
use std::future::ready;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, http};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status, Streaming, body::Body, client, server};
use tower::service_fn;

/// The method of a rival network for snapshots and their chunks.
pub const SNAPSHOT: &str = "snapshot";
/// The method of a rival network for all other messages.
pub const RAFT: &str = "raft";

const MESSAGE_BYTES_MAX: usize = 512 << 20;

pub type Call = http::Request<Body>;
pub type Reply = BoxFuture<http::Response<Body>, Infallible>;

/// Runs a server, which passes each call to `reply`.
pub fn serve<S: AsyncRead + AsyncWrite + Connected + Send + Unpin + 'static>(
    server: Server,
    incoming: impl Stream<Item = io::Result<S>> + Send + 'static,
    reply: impl Fn(Call) -> Reply + Clone + Send + Sync + 'static,
) -> BoxFuture<(), BoxError> {
    Box::pin(server.serve_with_incoming(service_fn(reply), incoming).err_into())
}

/// Makes a unary call. It never repeats the request.
pub async fn call(
    channel: Channel,
    path: PathAndQuery,
    request: Request<Bytes>,
) -> Result<Bytes, BoxError> {
    let mut client = client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    Ok(client.unary(request, path, Messages::<Raw>::NEW).await?.into_inner())
}

/// Whether a call has failed before its request was sent.
pub fn is_unsent(error: &(dyn std::error::Error + 'static)) -> bool {
    error.is::<tonic::ConnectError>() || error.source().is_some_and(is_unsent)
}

/// Answers a unary call.
pub fn reply<A>(call: Call, answer: impl Fn(Bytes) -> A + Send + 'static) -> Reply
where
    A: Future<Output = Result<Bytes, BoxError>> + Send + 'static,
{
    let method = service_fn(move |request: Request<Bytes>| {
        answer(request.into_inner())
            .map(|it| it.map(Response::new).map_err(Status::from_error))
            .boxed()
    });
    Box::pin(async move { Ok(server_for::<Raw>().unary(method, call).await) })
}

/// Opens a stream in each direction, and returns the answers. They end at the first error.
pub async fn open<C: Coding>(
    channel: Channel,
    path: PathAndQuery,
    requests: impl Stream<Item = C::Message> + Send + 'static,
) -> Result<BoxStream<'static, C::Message>, BoxError> {
    let mut client = client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    let answers = client.streaming(Request::new(requests), path, Messages::<C>::NEW).await?;
    Ok(until_error(answers.into_inner()))
}

/// Answers a stream of requests with the stream that `answer` returns.
pub fn reply_with_stream<C: Coding>(
    call: Call,
    answer: impl Fn(BoxStream<'static, C::Message>) -> BoxStream<'static, C::Message> + Send + 'static,
) -> Reply {
    let method = service_fn(move |request: Request<Streaming<C::Message>>| {
        let answers = answer(until_error(request.into_inner()));
        ready(Ok::<_, Status>(Response::new(answers.map(Ok::<_, Status>))))
    });
    Box::pin(async move { Ok(server_for::<C>().streaming(method, call).await) })
}

fn server_for<C: Coding>() -> server::Grpc<Messages<C>> {
    server::Grpc::new(Messages::NEW).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn until_error<T: Send + 'static>(stream: Streaming<T>) -> BoxStream<'static, T> {
    stream.scan((), |(), message| ready(message.ok())).boxed()
}
