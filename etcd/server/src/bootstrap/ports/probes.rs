//! Answers probes while the member does not run. Liveness passes and readiness fails.

use crate::member::health::Sickness;
use crate::metrics::text_of_stopped;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode, Uri};

/// Answers a probe. `sickness` is `None` while the member waits for the other founders.
pub(super) fn answer(uri: &Uri, sickness: Option<Sickness>) -> Response<String> {
    const DOWN: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
    let mut query = uri.query().unwrap_or_default().split('&');
    let (status, text) = match (uri.path(), sickness.map(Sickness::name)) {
        ("/livez" | "/livez/serializable_read", _) => (StatusCode::OK, "ok\n".into()),
        ("/health", _) if query.any(|it| it == "serializable=true") => {
            (StatusCode::OK, r#"{"health":"true","reason":""}"#.into())
        }
        ("/health", _) => (DOWN, r#"{"health":"false","reason":"RAFT NO LEADER"}"#.into()),
        ("/metrics", Some(cause)) => (StatusCode::OK, text_of_stopped(cause)),
        (_, Some(cause)) => (DOWN, format!("this member is sick: {cause}\n")),
        (_, None) => (DOWN, "the member waits for the other founders\n".into()),
    };
    let mut response = Response::new(text);
    *response.status_mut() = status;
    // Prometheus refuses metrics without a type.
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    // Later requests must reach the member itself.
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
