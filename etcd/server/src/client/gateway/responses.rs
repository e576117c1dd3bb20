//! Calls a method, and returns its responses as JSON.

use super::failure::Failure;
use super::requests::Requests;
use super::session::Session;
use super::to_json::JsonWriter;
use crate::client::body::{self, Chunks, drain};
use crate::client::grpc::read_fields;
use crate::error::Error;
use crate::member::Permit;
use crate::service::{Encoded, Input, Kind, MethodId, ResponseBytes};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, Method, Request};
use raftwire_http2::parse_timeout;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::Code;

/// A part of the responses. A response of a stream is never split between two parts.
pub(super) struct Json {
    pub(super) text: Bytes,
    /// Whether the text ends with the end of a response.
    pub(super) is_complete: bool,
    _place: Option<Permit>,
}

/// The responses of an open call.
pub(super) struct Responses {
    session: Arc<Session>,
    parts: ResponseBytes,
    writer: JsonWriter,
    is_stream: bool,
    /// The permit of the session for the response that is being converted.
    place: Option<Permit>,
    deadline: Option<Instant>,
    _open: (Option<Permit>, Option<TaskTrackerToken>),
}

impl Responses {
    /// Calls a method with the requests in the body.
    pub(super) async fn call(
        session: Arc<Session>,
        method: MethodId,
        request: Request<Chunks>,
    ) -> Result<Self, Failure> {
        let (gateway, kind) = (&session.gateway, method.row().kind);
        let (descriptor, (head, chunks)) = (gateway.descriptor(method)?, request.into_parts());
        let deadline = deadline(&head.headers)?;
        let length = body::length(&head.headers);
        let mut requests = Requests::new(session.clone(), descriptor.input(), chunks, length);
        requests.check_length(kind == Kind::Bidirectional)?;
        let open =
            until(deadline, gateway.pressure.gateway_calls.clone().acquire_owned()).await?.ok();

        let (mut metadata, _, token) = read_fields(metadata(&head.headers));
        metadata.address = session.address;
        let (input, _room) = if kind == Kind::Bidirectional {
            (requests.into_input(), None)
        } else {
            let first = requests.first().await;
            // The body of a WebSocket ends only with the connection.
            if head.method == Method::POST && !requests.has_stalled {
                drain(requests.chunks).await;
            }
            let (request, room) = first?;
            metadata.received_bytes = request.len();
            // The dispatcher has a budget of its own for calls that may wait for any time.
            (Input::One(request), room.filter(|_| !method.row().may_last()))
        };
        // For a POST, the connection makes a stop wait.
        let has_end = matches!(kind, Kind::Unary | Kind::Download);
        let call = (has_end && head.method != Method::POST).then(|| gateway.calls.token());
        let caller = session.connection.caller(token);
        let answer = gateway.dispatcher.call(method, caller, metadata, || Ok(input));
        let (answer, place) = until(deadline, session.with_place(answer)).await?;

        let is_stream = kind != Kind::Unary;
        let mut writer = JsonWriter::new(descriptor.output(), is_stream);
        let (parts, place) = match answer {
            Ok(Encoded::Whole(response)) => {
                writer.input = response;
                (stream::empty().boxed(), place)
            }
            Ok(Encoded::Long { parts, .. } | Encoded::Stream(parts)) => (parts, None),
            Err(error) => return Err(Failure::from(error).in_stream(is_stream)),
        };
        Ok(Self { session, parts, writer, is_stream, place, deadline, _open: (open, call) })
    }

    /// Returns the next part, and the call. Returns `None` after the last part.
    pub(super) async fn next(self) -> Result<Option<(Json, Self)>, Failure> {
        let is_stream = self.is_stream;
        let next = until(self.deadline, self.convert_next()).await;
        next.and_then(|next| Ok(next?)).map_err(|failure| failure.in_stream(is_stream))
    }

    async fn convert_next(mut self) -> Result<Option<(Json, Self)>, Error> {
        while self.writer.needs_input() {
            self.place = None;
            let (part, place) = self.session.with_place(self.parts.next()).await;
            let Some(part) = part else { return Ok(None) };
            self.writer.add_input(part?);
            self.place = place;
        }
        let gateway = self.session.gateway.clone();
        let bytes = self.writer.input.len();
        let convert = move || {
            let text = self.writer.write().map_err(|error| Error::Database {
                cause: format!("cannot convert the response to JSON: {error}"),
            })?;
            let json = Json { text, is_complete: self.writer.is_done(), _place: self.place.take() };
            Ok(Some((json, self)))
        };
        gateway.convert(bytes, convert).await?
    }
}

/// Returns the header fields that stand for the metadata of gRPC.
fn metadata(headers: &HeaderMap) -> impl Iterator<Item = (&[u8], &[u8])> {
    headers.iter().filter_map(|(name, value)| {
        let as_it_is = (name == AUTHORIZATION).then(|| name.as_str());
        let name = as_it_is.or_else(|| name.as_str().strip_prefix("grpc-metadata-"))?;
        Some((name.as_bytes(), value.as_bytes()))
    })
}

/// Returns when the client stops waiting. As in etcd, a timeout of zero is no limit.
fn deadline(headers: &HeaderMap) -> Result<Option<Instant>, Failure> {
    let Some(text) = headers.get("grpc-timeout") else { return Ok(None) };
    let invalid = || Failure::new(Code::InvalidArgument, "invalid grpc-timeout. Write it like 5S");
    let timeout = parse_timeout(text.as_bytes()).ok_or_else(invalid)?;
    Ok(Instant::now().checked_add(timeout).filter(|_| !timeout.is_zero()))
}

async fn until<F: Future>(deadline: Option<Instant>, future: F) -> Result<F::Output, Failure> {
    let Some(deadline) = deadline else { return Ok(future.await) };
    let late = |_| Failure::new(Code::DeadlineExceeded, "context deadline exceeded");
    timeout_at(deadline, future).await.map_err(late)
}
