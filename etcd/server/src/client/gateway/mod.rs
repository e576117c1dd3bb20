//! The JSON gateway: each method of the table under `/v3/`.
//!
//! ```text
//! failure     errors as JSON, with their status of HTTP
//! from_json   one request from JSON to protobuf
//! to_json     responses from protobuf to JSON, in parts
//! session     what the calls of one connection share, and the memory that they may take
//! requests    finds the requests in a body
//! responses   calls a method, and returns its responses
//! post        a call as a POST
//! websocket   a call as a WebSocket
//! ```

mod failure;
mod from_json;
mod post;
mod requests;
mod responses;
mod session;
mod to_json;
mod websocket;

pub(super) use session::{Gateway, Session};
#[cfg(feature = "__fuzzing")]
pub(crate) use {from_json::from_json, requests::Scanner, to_json::JsonWriter};

use super::body::{Chunks, discard};
use super::http1::respond;
use crate::service::MethodId;
use failure::Failure;
use hyper::{Method, Request, Response, StatusCode};
use std::sync::Arc;
use tonic::Code;
use tonic::body::Body;

/// Returns the part of a path after `/v3/` or `/v3beta/`.
pub(super) fn route(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))
}

/// Answers a request whose path has a [`route`].
pub(super) async fn answer(session: Arc<Session>, request: Request<Chunks>) -> Response<Body> {
    let path = format!("/v3/{}", route(request.uri().path()).unwrap_or_default());
    let (code, status) = match MethodId::of_route(&path) {
        Some(method) if websocket::is_asked_for(&request) => {
            return websocket::accept(&session, method, request);
        }
        Some(method) if request.method() == Method::POST => {
            return post::answer(session, method, request).await;
        }
        Some(_) => (Code::Unimplemented, StatusCode::METHOD_NOT_ALLOWED),
        None => (Code::NotFound, StatusCode::NOT_FOUND),
    };
    let (head, body) = request.into_parts();
    discard(&head.headers, body).await;
    let (version, text) =
        (session.gateway.version(), status.canonical_reason().unwrap_or_default());
    match version.has_old_gateway() {
        true => respond(status, "text/plain; charset=utf-8", format!("{text}\n")),
        false => Failure::new(code, text).into_response(version),
    }
}
