//! A gRPC service on tonic with two methods. The first streams messages of any type in both directions.
//! The second takes one request of raw bytes, and returns one response.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::net::TcpListener;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use raftwire_embedded::tuned::{BATCH_BYTES, MESSAGE_BYTES_MAX, tuned_server};
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder, Streaming};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{StreamingService, UnaryService};
use tonic::transport::Channel;
use tonic::{Request, Response, Status, body};

use super::node::Outcome;
use super::socket;

pub(super) const ABOUT: &str = "Streams of gRPC, with the settings of the part stream. Messages that \
    wait are written together, and received payloads are not copied again. openraft's appends are \
    one stream in each direction. raft-rs's messages are one stream to each node.";

const PATH: &str = "/raftwire.bench.Raft/Call";

/// A message in protobuf.
pub(super) trait Coded: Sized + Send + Sync + 'static {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()>;

    fn get(bytes: Bytes) -> Outcome<Self>;
}

/// tonic's default buffer size. Each unary call allocates new buffers, so the large size of the streams would slow it down.
const UNARY_BUFFER_BYTES: usize = 8 << 10;

struct Messages<T, const BUFFER_BYTES: usize = BATCH_BYTES>(PhantomData<T>);

impl<T: Coded, const BUFFER_BYTES: usize> Codec for Messages<T, BUFFER_BYTES> {
    type Encode = T;
    type Decode = T;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self(PhantomData)
    }

    fn decoder(&mut self) -> Self {
        Self(PhantomData)
    }
}

impl<T: Coded, const BUFFER_BYTES: usize> Encoder for Messages<T, BUFFER_BYTES> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.put(out).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

impl<T: Coded, const BUFFER_BYTES: usize> Decoder for Messages<T, BUFFER_BYTES> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::get(input.copy_to_bytes(input.remaining())).map(Some).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, BATCH_BYTES)
    }
}

/// Opens a call, and returns its answers. They end at the first error.
pub(super) async fn call<T: Coded>(
    channel: Channel,
    requests: impl Stream<Item = T> + Send + 'static,
) -> Outcome<BoxStream<'static, T>> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    let answers = client
        .streaming(
            Request::new(requests),
            PathAndQuery::from_static(PATH),
            Messages::<T>(PhantomData),
        )
        .await?;
    Ok(until_error(answers.into_inner()))
}

fn until_error<T: Coded>(stream: Streaming<T>) -> BoxStream<'static, T> {
    stream.scan((), |(), message| std::future::ready(message.ok())).boxed()
}

/// Answers each call with the stream that `answer` returns for its requests.
pub(super) fn serve<T: Coded, F>(listener: TcpListener, answer: F) -> Outcome<()>
where
    F: Fn(BoxStream<'static, T>) -> BoxStream<'static, T> + Clone + Send + Sync + 'static,
{
    let method = Method(answer, PhantomData);
    tokio::spawn(tuned_server().serve_with_incoming(method, socket::accept(listener)?));
    Ok(())
}

struct Method<T, F>(F, PhantomData<fn(T)>);

impl<T, F: Clone> Clone for Method<T, F> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<T: Coded, F> Service<http::Request<body::Body>> for Method<T, F>
where
    F: Fn(BoxStream<'static, T>) -> BoxStream<'static, T> + Clone + Send + 'static,
{
    type Response = http::Response<body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<body::Body>) -> Self::Future {
        let (method, server) = (self.clone(), tonic::server::Grpc::new(Messages::<T>(PhantomData)));
        let mut server = server.max_decoding_message_size(MESSAGE_BYTES_MAX);
        Box::pin(async move { Ok(server.streaming(method, request).await) })
    }
}

impl<T: Coded, F> StreamingService<T> for Method<T, F>
where
    F: Fn(BoxStream<'static, T>) -> BoxStream<'static, T>,
{
    type Response = T;
    type ResponseStream = BoxStream<'static, Result<T, Status>>;
    type Future = std::future::Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<T>>) -> Self::Future {
        let answers = self.0(until_error(request.into_inner()));
        std::future::ready(Ok(Response::new(answers.map(Ok).boxed())))
    }
}

impl Coded for Bytes {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        out.put_slice(self);
        Ok(())
    }

    fn get(bytes: Bytes) -> Outcome<Self> {
        Ok(bytes)
    }
}

const UNARY: Messages<Bytes, UNARY_BUFFER_BYTES> = Messages(PhantomData);

pub(super) async fn call_unary(channel: Channel, request: Bytes) -> Outcome<Bytes> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    let path = PathAndQuery::from_static(PATH);
    Ok(client.unary(Request::new(request), path, UNARY).await?.into_inner())
}

pub(super) fn serve_unary<F, A>(listener: TcpListener, answer: F) -> Outcome<()>
where
    F: Fn(Bytes) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Outcome<Bytes>> + Send + 'static,
{
    tokio::spawn(tuned_server().serve_with_incoming(Unary(answer), socket::accept(listener)?));
    Ok(())
}

#[derive(Clone)]
struct Unary<F>(F);

impl<F, A> Service<http::Request<body::Body>> for Unary<F>
where
    F: Fn(Bytes) -> A + Clone + Send + 'static,
    A: Future<Output = Outcome<Bytes>> + Send + 'static,
{
    type Response = http::Response<body::Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<body::Body>) -> Self::Future {
        let (method, server) = (self.clone(), tonic::server::Grpc::new(UNARY));
        let mut server = server.max_decoding_message_size(MESSAGE_BYTES_MAX);
        Box::pin(async move { Ok(server.unary(method, request).await) })
    }
}

impl<F, A> UnaryService<Bytes> for Unary<F>
where
    F: Fn(Bytes) -> A,
    A: Future<Output = Outcome<Bytes>> + Send + 'static,
{
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let answer = self.0(request.into_inner());
        Box::pin(async { answer.await.map(Response::new).map_err(Status::from_error) })
    }
}
