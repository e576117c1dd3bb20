//! A call as a POST. The bodies have the requests and the responses.

use super::responses::Responses;
use super::session::Session;
use crate::client::body::Chunks;
use crate::error::Error;
use crate::service::{Kind, MethodId};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};
use raftwire_http2::{Download, Subscription};
use std::io::BufRead;
use std::sync::Arc;
use tonic::body::Body;

/// Answers a POST. The head waits for the first response, so that an early error has its status of HTTP.
pub(super) async fn answer(
    session: Arc<Session>,
    method: MethodId,
    request: Request<Chunks>,
) -> Response<Body> {
    let (kind, gateway) = (method.row().kind, session.gateway.clone());
    let first = async { Responses::call(session, method, request).await?.next().await };
    let (first, responses) = match first.await {
        Ok(Some(first)) => first,
        Ok(None) => return Response::new(Body::empty()),
        Err(failure) => return failure.into_response(gateway.version()),
    };
    let length = (kind == Kind::Unary && first.is_complete).then(|| first.text.len());
    let rest = stream::try_unfold(responses, Responses::next);
    let frames = stream::iter([Ok(first)]).chain(rest).flat_map(move |part| {
        let one = |frame| stream::iter([frame]).left_stream();
        match part {
            Ok(json) if kind == Kind::Unary => one(Ok(Frame::data(json.text))),
            Ok(json) => stream::iter(lines(json.text).map(Frame::data).map(Ok)).right_stream(),
            // No error may follow half a response. This resets the stream, or closes the connection.
            Err(_) if kind == Kind::Unary => one(Err(Error::Canceled)),
            Err(failure) => one(Ok(Frame::data(Bytes::from(failure.json(gateway.version()))))),
        }
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, HeaderValue::from(length))));
    if matches!(kind, Kind::Unary | Kind::Download) {
        response.extensions_mut().insert(Download);
    } else {
        response.extensions_mut().insert(Subscription);
    }
    response
}

/// Returns each response of a stream by itself, so that it becomes one chunk of HTTP/1.1.
///
/// Clients such as etcd3gw parse each chunk as one object of JSON.
fn lines(mut text: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        // This searches with `memchr`, and cannot fail on a slice.
        let len = (&text[..]).skip_until(b'\n').ok().filter(|len| *len > 0)?;
        Some(text.split_to(len))
    })
}
