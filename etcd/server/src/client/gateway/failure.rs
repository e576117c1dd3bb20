//! Errors as JSON, with their status of HTTP.

use crate::client::http1::respond;
use crate::error::Error;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{HeaderValue, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use serde_json::json;
use tonic::Code;
use tonic::body::Body;

/// Why a call has failed.
#[derive(Debug)]
pub(super) struct Failure {
    code: Code,
    message: String,
    /// Whether the error stands in place of a response of a stream.
    is_in_stream: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Malformed { cause } => Self::new(Code::InvalidArgument, cause),
            error => Self::new(error.code(), error.to_string()),
        }
    }
}

impl Failure {
    pub(super) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), is_in_stream: false }
    }

    pub(super) fn in_stream(self, is_in_stream: bool) -> Self {
        Self { is_in_stream, ..self }
    }

    pub(super) fn json(&self) -> String {
        let status = json!({ "code": self.code as i32, "message": self.message });
        match self.is_in_stream {
            true => format!("{}\n", json!({ "error": status })),
            false => status.to_string(),
        }
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let status = match self.code {
            Code::Ok => 200,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::ResourceExhausted => 429,
            Code::Cancelled => 499,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::DeadlineExceeded => 504,
        };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = respond(status, "application/json", self.json());
        if self.is_in_stream {
            // As in etcd, the error is a chunk like any response of the stream.
            let chunk = Ok::<_, Error>(Frame::data(Bytes::from(self.json())));
            *response.body_mut() = Body::new(StreamBody::new(stream::iter([chunk])));
        }
        if self.code == Code::Unauthenticated
            && let Ok(reason) = HeaderValue::try_from(self.message)
        {
            response.headers_mut().insert(WWW_AUTHENTICATE, reason);
        }
        response
    }
}
