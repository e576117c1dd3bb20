//! The responses and errors of the v2 API.

use crate::error::Error;
use crate::service::v2::Failure;
use crate::state::go_json;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use raftwire_v2::{Code, LimitError};
use tonic::body::Body;
use tracing::warn;

pub(super) const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
pub(super) const ETCD_INDEX: HeaderName = HeaderName::from_static("x-etcd-index");
pub(super) const RAFT_INDEX: HeaderName = HeaderName::from_static("x-raft-index");
pub(super) const RAFT_TERM: HeaderName = HeaderName::from_static("x-raft-term");

pub(super) const JSON: &str = "application/json";

pub(super) fn new(status: u16, kind: Option<&'static str>, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    // The fields of a key and those of CORS fit.
    response.headers_mut().reserve(9);
    response.headers_mut().extend(kind.map(|kind| (CONTENT_TYPE, HeaderValue::from_static(kind))));
    response
}

pub(super) fn json(status: u16, json: impl Into<Bytes>) -> Response<Body> {
    new(status, Some(JSON), Body::new(Full::new(json.into())))
}

pub(super) fn text(status: u16, text: String) -> Response<Body> {
    new(status, Some("text/plain; charset=utf-8"), Body::new(text))
}

/// Returns an error as Go's server writes it.
pub(super) fn text_error(status: u16, line: String) -> Response<Body> {
    let mut response = text(status, line);
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

pub(super) fn not_found(advice: &str) -> Response<Body> {
    text_error(404, format!("404 page not found\n{advice}"))
}

/// Returns the refusal of a method that is not in `allowed`, which is a list with commas.
pub(super) fn check_method(method: &Method, allowed: &'static str) -> Option<Response<Body>> {
    if allowed.split(',').any(|one| one == method) {
        return None;
    }
    let mut response = text_error(405, "Method Not Allowed\n".to_owned());
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    Some(response)
}

/// Sends the client to another path, with the same query.
pub(super) fn redirect(request: &Parts, path: &[u8]) -> Response<Body> {
    let query = request.uri.query().filter(|query| !query.is_empty());
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    let location = String::from_utf8_lossy(path) + &*query;
    let mut response = match request.method {
        Method::GET | Method::HEAD => {
            let entities =
                [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&#34;"), ('\'', "&#39;")];
            let link =
                entities.iter().fold(location.to_string(), |link, it| link.replace(it.0, it.1));
            let page = format!("<a href=\"{link}\">Temporary Redirect</a>.\n\n");
            new(307, Some("text/html; charset=utf-8"), Body::new(page))
        }
        _ => new(307, None, Body::empty()),
    };
    response.headers_mut().extend(HeaderValue::from_str(&location).ok().map(|it| (LOCATION, it)));
    response
}

/// Returns an error of `/v2/keys`, which always has a code.
pub(super) fn key_error(failure: Failure) -> Response<Body> {
    let error = match failure {
        Failure::Store(error) => error,
        Failure::Limit(LimitError::Busy) => {
            raftwire_v2::Error::new(Code::Internal, failure.to_string())
        }
        Failure::Limit(_) | Failure::Member(Error::RequestTooLarge) => {
            raftwire_v2::Error::new(Code::InvalidField, failure.to_string())
        }
        other => raftwire_v2::Error::new(Code::Internal, other.to_string()),
    };
    let mut response = json(error.status(), error.to_json());
    response.headers_mut().insert(ETCD_INDEX, error.index.into());
    response
}

/// Returns an error of any other path.
pub(super) fn error(failure: Failure) -> Response<Body> {
    let (status, message) = match failure {
        Failure::Refused { status, message } => (status, message),
        Failure::Member(error) => {
            warn!(%error, "v2 response error");
            (500, "Internal Server Error".to_owned())
        }
        other => return key_error(other),
    };
    json(status, format!(r#"{{"message":{}}}"#, go_json(&message)))
}
