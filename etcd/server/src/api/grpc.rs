//! The messages of gRPC in HTTP bodies.

use super::admission::ClientMetadata;
use super::decode::FromClient;
use super::gzip::{Encoding, unpacked_bytes_max};
use super::{Api, ApiError};
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::{BoxFuture, FutureExt, pending, ready};
use futures_util::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use http_body_util::StreamBody;
use hyper::body::{Body as _, Frame};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Response};
use prost::Message;
use raftwire_http2::Subscription;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::{Code, Status};

/// What is before a message: a flag for compression, and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// How much is encoded at once if many messages are ready.
const PART_BYTES: usize = 32 << 10;

/// How many compressed bytes a stream unpacks before other work has its turn. They may stand for 1 MiB.
const PACKED_BYTES_PER_TURN: usize = 1 << 10;

/// Resolves to the error that ends a stream early.
type Abort = BoxFuture<'static, ApiError>;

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
    /// Several messages.
    Stream(Box<dyn FnOnce(Abort) -> Response<Body> + Send>),
}

impl Encoded {
    pub(super) fn whole(message: &impl Message) -> Result<Self, ApiError> {
        Ok(Self::Whole(encode_whole(message)?.into()))
    }

    /// Returns a message that holds `permit` until its last byte is sent.
    pub(super) fn holding(
        message: &impl Message,
        permit: impl Send + 'static,
    ) -> Result<Self, ApiError> {
        Ok(Self::Whole(Bytes::from_owner(Holding(encode_whole(message)?, permit))))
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

    /// Returns messages that the client must keep reading, because they hold memory or delay compactions.
    pub(super) fn stream<A: Message + 'static>(
        messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
    ) -> Self {
        Self::Stream(Box::new(|abort| respond(messages, abort)))
    }

    /// Returns messages that the client may read as slowly as it likes.
    pub(super) fn subscription<A: Message + 'static>(
        messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
    ) -> Self {
        Self::Stream(Box::new(|abort| {
            let mut response = respond(messages, abort);
            response.extensions_mut().insert(Subscription);
            response
        }))
    }
}

struct Holding<P>(Vec<u8>, P);

impl<P> AsRef<[u8]> for Holding<P> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn encode_whole(message: &impl Message) -> Result<Vec<u8>, ApiError> {
    let len = message.encoded_len();
    check_len(len)?;
    let mut body = Vec::with_capacity(PREFIX_BYTES + len);
    encode(message, len, &mut body);
    Ok(body)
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

/// Decodes a message of a client, with its prefix. Each message of a call or a stream passes here.
pub(super) fn decode<Q: FromClient>(
    mut body: Bytes,
    encoding: &Encoding,
    bytes_max: usize,
) -> Result<Q, Status> {
    if body.len() < PREFIX_BYTES {
        return Err(Status::internal("grpc: the request has no message"));
    }
    let flag = body.get_u8();
    let len = body.get_u32() as usize;
    if len > bytes_max {
        let text = format!("grpc: received message larger than max ({len} vs. {bytes_max})");
        return Err(Status::resource_exhausted(text));
    }
    if len != body.len() {
        return Err(Status::internal("grpc: the length of the message is wrong"));
    }
    let body = match flag {
        0 => body,
        1 => encoding.unpack(&body, bytes_max)?,
        _ => {
            return Err(Status::internal(format!(
                "grpc: received unexpected payload format {flag}"
            )));
        }
    };
    Q::from_client(body)
}

/// Returns how many bytes [`decode`] keeps at most after it has unpacked a message.
pub(super) fn unpacked_bytes(body: &[u8], bytes_max: usize) -> usize {
    match body.get(PREFIX_BYTES..) {
        Some(packed) if body.starts_with(&[1]) && announced_bytes(body) == Some(body.len()) => {
            unpacked_bytes_max(packed, bytes_max)
        }
        _ => 0,
    }
}

/// Returns the length of the first message, with its prefix.
fn announced_bytes(messages: &[u8]) -> Option<usize> {
    Some((messages.get(1..PREFIX_BYTES)?.get_u32() as usize).saturating_add(PREFIX_BYTES))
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
    metadata: ClientMetadata,
    body: Body,
    method: impl FnOnce(Arc<Api>, Requests<Q>) -> S,
) -> Response<Body>
where
    Q: FromClient + 'static,
    A: Message + 'static,
    S: Stream<Item = Result<A, Status>> + Send + 'static,
{
    let abort = abort(metadata.requires_leader.then(|| api.clone()));
    let requests = Decoder {
        body,
        messages: Bytes::new(),
        encoding: metadata.encoding,
        bytes_max: api.message_bytes_max,
        packed_bytes: 0,
        request: PhantomData,
    };
    respond(method(api, requests.fuse().boxed()), abort)
}

/// Returns the error for a stream that requires a leader, once `member` has none.
pub(super) fn abort(member: Option<Arc<Api>>) -> Abort {
    member.map_or_else(|| pending().boxed(), |api| api.leader_lost().boxed())
}

/// The requests of a stream. The connection collects each message, so no incomplete one waits here.
struct Decoder<Q> {
    body: Body,
    /// The rest of the last frame.
    messages: Bytes,
    encoding: Encoding,
    bytes_max: usize,
    /// How many compressed bytes were unpacked in this turn.
    packed_bytes: usize,
    request: PhantomData<fn() -> Q>,
}

impl<Q: FromClient> Stream for Decoder<Q> {
    type Item = Result<Q, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.packed_bytes >= PACKED_BYTES_PER_TURN {
            self.packed_bytes = 0;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        while self.messages.is_empty() {
            match std::task::ready!(Pin::new(&mut self.body).poll_frame(context)?) {
                Some(frame) => self.messages = frame.into_data().unwrap_or_default(),
                None => return Poll::Ready(None),
            }
        }
        let len = announced_bytes(&self.messages).unwrap_or(usize::MAX).min(self.messages.len());
        let message = self.messages.split_to(len);
        if message.first() != Some(&0) {
            self.packed_bytes += len;
        }
        Poll::Ready(Some(decode(message, &self.encoding, self.bytes_max)))
    }
}

fn respond<A: Message + 'static>(
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
    abort: Abort,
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
    abort: Abort,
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
