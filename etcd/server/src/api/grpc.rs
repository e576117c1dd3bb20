//! The messages of gRPC in HTTP bodies.

use super::admission::ClientMetadata;
use super::{Api, ApiError};
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::{BoxFuture, FutureExt, pending, ready};
use futures_util::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response};
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstDecoder;

/// What is before a message: a flag for compression, and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// How much is encoded at once if many messages are ready.
const PART_BYTES: usize = 32 << 10;

/// The requests of a stream. They may be polled after their end.
pub(super) type Requests<Q> = BoxStream<'static, Result<Q, Status>>;

/// The encoded message of a response.
pub(super) enum Encoded {
    Whole(Bytes),
    /// A long message, which is read while it is sent.
    Parts {
        bytes: usize,
        body: Body,
    },
}

impl Encoded {
    pub(super) fn whole(message: &impl Message) -> Result<Self, ApiError> {
        let len = message.encoded_len();
        check_len(len)?;
        let mut body = Vec::with_capacity(PREFIX_BYTES + len);
        encode(message, len, &mut body);
        Ok(Self::Whole(body.into()))
    }

    /// Returns a message of `len` bytes, which begins with `head`.
    pub(super) fn parts(
        len: usize,
        head: &impl Message,
        parts: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    ) -> Result<Self, ApiError> {
        check_len(len)?;
        let mut first = Vec::new();
        encode(head, len, &mut first);
        let data = stream::once(ready(Ok(first.into()))).chain(parts).map_ok(Frame::data);
        let frames = data.chain(stream::once(ready(Ok(end(&Status::ok(""))))));
        Ok(Self::Parts { bytes: PREFIX_BYTES + len, body: Body::new(StreamBody::new(frames)) })
    }
}

/// Fails if a message is too long for gRPC.
fn check_len(len: usize) -> Result<(), ApiError> {
    let too_long = ApiError::Other(Code::ResourceExhausted, "grpc: the response is too long");
    u32::try_from(len).map(drop).map_err(|_| too_long)
}

/// Encodes a message, or the beginning of one with `len` bytes.
///
/// prost writes single bytes. That takes a function call each with a `BytesMut`, and none with a `Vec`.
fn encode(message: &impl Message, len: usize, out: &mut Vec<u8>) {
    out.put_u8(0);
    out.put_uint(len as u64, 4);
    message.encode_raw(out);
}

/// Decodes the message of a call.
pub(super) fn decode<Q: Message + Default>(mut body: Bytes, bytes_max: usize) -> Result<Q, Status> {
    if body.len() < PREFIX_BYTES {
        return Err(Status::internal("grpc: the request has no message"));
    }
    let is_compressed = body.get_u8() != 0;
    let len = body.get_u32() as usize;
    if len > bytes_max {
        let text = format!("grpc: received message larger than max ({len} vs. {bytes_max})");
        return Err(Status::resource_exhausted(text));
    }
    if is_compressed {
        return Err(Status::unimplemented("grpc: this member does not accept compressed requests"));
    }
    if len != body.len() {
        return Err(Status::internal("grpc: the length of the message is wrong"));
    }
    let invalid = |error| Status::internal(format!("grpc: error unmarshalling request: {error}"));
    Q::decode(body).map_err(invalid)
}

/// Returns the end of a body.
fn end(status: &Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    if status.add_header(&mut trailers).is_err() {
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from(Code::Internal as u16));
    }
    Frame::trailers(trailers)
}

/// Calls a method with a stream of requests and one of responses.
pub(super) fn streams<Q, A, S>(
    api: Arc<Api>,
    request: Request<Body>,
    method: impl FnOnce(Arc<Api>, Requests<Q>) -> S,
) -> BoxFuture<'static, Response<Body>>
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    S: Stream<Item = Result<A, Status>> + Send + 'static,
{
    let abort = abort(&api, &request);
    let requests = requests(&api, request);
    Box::pin(ready(respond(method(api, requests), abort)))
}

/// Calls a method with one request and a stream of responses.
pub(super) fn server_stream<Q, A, S, F>(
    api: Arc<Api>,
    request: Request<Body>,
    method: impl FnOnce(Arc<Api>, Q) -> F + Send + 'static,
) -> BoxFuture<'static, Response<Body>>
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    S: Stream<Item = Result<A, Status>> + Send + 'static,
    F: Future<Output = Result<S, ApiError>> + Send + 'static,
{
    Box::pin(async {
        let abort = abort(&api, &request);
        let request = match requests(&api, request).try_next().await {
            Ok(Some(request)) => request,
            Ok(None) => return Status::internal("grpc: the request has no message").into_http(),
            Err(status) => return status.into_http(),
        };
        match method(api, request).await {
            Ok(responses) => respond(responses, abort),
            Err(error) => Status::from(error).into_http(),
        }
    })
}

/// Returns a future with the error that ends a stream early.
fn abort(api: &Arc<Api>, request: &Request<Body>) -> BoxFuture<'static, ApiError> {
    match ClientMetadata::from_headers(request.headers()).requires_leader {
        true => api.clone().leader_lost().boxed(),
        false => pending().boxed(),
    }
}

fn requests<Q: Message + Default + 'static>(api: &Api, request: Request<Body>) -> Requests<Q> {
    let (decoder, bytes_max) = (ProstDecoder::default(), api.message_bytes_max);
    let requests = Streaming::new_request(decoder, request.into_body(), None, Some(bytes_max));
    // tonic has another code than Go for a message that is too large.
    let like_go = |status: Status| match status.code() {
        Code::OutOfRange => Status::resource_exhausted(status.message()),
        _ => status,
    };
    requests.map_err(like_go).fuse().boxed()
}

fn respond<A: Message + 'static>(
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
    abort: BoxFuture<'static, ApiError>,
) -> Response<Body> {
    response(Body::new(Messages { messages: messages.boxed(), abort, end: None, is_over: false }))
}

/// Returns a response with this body.
pub(super) fn response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    response
}

/// The body of a response with several messages.
struct Messages<A> {
    messages: BoxStream<'static, Result<A, Status>>,
    abort: BoxFuture<'static, ApiError>,
    /// Set after the last message.
    end: Option<Status>,
    is_over: bool,
}

impl<A: Message> hyper::body::Body for Messages<A> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.end.is_none()
            && let Poll::Ready(error) = self.abort.poll_unpin(context)
        {
            self.end = Some(error.into());
        }
        let mut data = Vec::new();
        while self.end.is_none() && data.len() < PART_BYTES {
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(message))) => {
                    let len = message.encoded_len();
                    data.reserve(PREFIX_BYTES + len);
                    encode(&message, len, &mut data);
                }
                Poll::Ready(Some(Err(status))) => self.end = Some(status),
                Poll::Ready(None) => self.end = Some(Status::ok("")),
                Poll::Pending if data.is_empty() => return Poll::Pending,
                Poll::Pending => break,
            }
        }
        if !data.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(data.into()))));
        }
        let end = self.end.as_ref().map(end).filter(|_| !self.is_over);
        self.is_over = true;
        Poll::Ready(end.map(Ok))
    }
}
