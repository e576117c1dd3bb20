//! A call as a POST. The bodies have the requests and the responses.

use super::requests::Chunks;
use super::responses::Responses;
use super::session::Session;
use crate::error::Error;
use crate::service::{Kind, MethodId};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};
use raftwire_http2::Download;
use std::sync::Arc;
use tonic::body::Body;

/// Answers a POST. The head waits for the first response, so that an early error has its status of HTTP.
pub(super) async fn answer(
    session: Arc<Session>,
    method: MethodId,
    request: Request<Chunks>,
) -> Response<Body> {
    let kind = method.row().kind;
    let first = async { Responses::call(session, method, request).await?.next().await };
    let (first, responses) = match first.await {
        Ok(Some(first)) => first,
        Ok(None) => return Response::new(Body::empty()),
        Err(failure) => return failure.into_response(),
    };
    let length = (kind == Kind::Unary && first.is_complete).then(|| first.text.len());
    let rest = stream::try_unfold(responses, Responses::next);
    let frames = stream::iter([Ok(first)]).chain(rest).map(move |part| match part {
        Ok(json) => Ok(Frame::data(json.text)),
        // No error may follow half a response. This resets the stream, or closes the connection.
        Err(_) if kind == Kind::Unary => Err(Error::Canceled),
        Err(failure) => Ok(Frame::data(Bytes::from(failure.json()))),
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, HeaderValue::from(length))));
    if matches!(kind, Kind::Unary | Kind::Download) {
        response.extensions_mut().insert(Download);
    }
    response
}
