//! A gRPC method with a stream in each direction, on tonic, for any type of message.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::net::TcpListener;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use raftwire_embedded::tuned::{BATCH_BYTES, MESSAGE_BYTES_MAX, tuned_server};
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder, Streaming};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::StreamingService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, body};

use super::node::Outcome;
use super::socket;

pub(super) const ABOUT: &str = "Streams of gRPC, with the settings of the part stream. Messages that \
    wait are written together, and received payloads are not copied again. openraft's appends are \
    one stream in each direction. raft-rs's messages are one stream to each node.";

/// A message in protobuf.
pub(super) trait Coded: Sized + Send + Sync + 'static {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()>;

    fn get(bytes: Bytes) -> Outcome<Self>;
}

struct Messages<T>(PhantomData<T>);

impl<T: Coded> Codec for Messages<T> {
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

impl<T: Coded> Encoder for Messages<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.put(out).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BATCH_BYTES, BATCH_BYTES)
    }
}

impl<T: Coded> Decoder for Messages<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::get(input.copy_to_bytes(input.remaining())).map(Some).map_err(Status::from_error)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BATCH_BYTES, BATCH_BYTES)
    }
}

/// Opens a call, and returns its answers. They end at the first error.
pub(super) async fn call<T: Coded>(
    channel: Channel,
    requests: impl Stream<Item = T> + Send + 'static,
) -> Outcome<BoxStream<'static, T>> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    let path = PathAndQuery::from_static("/raftwire.bench.Raft/Call");
    let answers = client.streaming(Request::new(requests), path, Messages(PhantomData)).await?;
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
