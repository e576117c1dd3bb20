//! Errors as JSON, with their status of HTTP.

use crate::client::http1::respond;
use crate::error::Error;
use crate::state::ClusterVersion;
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

    /// Returns the body in the form that clients expect from a cluster of this version.
    pub(super) fn json(&self, version: ClusterVersion) -> String {
        let (code, status) = (self.code as i32, self.status(version));
        let mut error = json!({ "message": self.message });
        match (version.has_old_gateway(), self.is_in_stream) {
            (false, _) => error["code"] = json!(code),
            (true, false) => (error["code"], error["error"]) = (json!(code), json!(self.message)),
            (true, true) => {
                error["grpc_code"] = json!(code);
                error["http_code"] = json!(status.as_u16());
                error["http_status"] = json!(status.canonical_reason());
            }
        }
        match self.is_in_stream {
            true => format!("{}\n", json!({ "error": error })),
            false => error.to_string(),
        }
    }

    pub(super) fn into_response(self, version: ClusterVersion) -> Response<Body> {
        let mut response = respond(self.status(version), "application/json", self.json(version));
        if self.is_in_stream {
            // As in etcd, the error is a chunk like any response of the stream.
            let chunk = Ok::<_, Error>(Frame::data(Bytes::from(self.json(version))));
            *response.body_mut() = Body::new(StreamBody::new(stream::iter([chunk])));
        }
        if self.code == Code::Unauthenticated
            && let Ok(reason) = HeaderValue::try_from(self.message)
        {
            response.headers_mut().insert(WWW_AUTHENTICATE, reason);
        }
        response
    }

    fn status(&self, version: ClusterVersion) -> StatusCode {
        let status = match self.code {
            Code::Ok => 200,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::ResourceExhausted => 429,
            Code::Cancelled if version.has_old_gateway() => 408,
            Code::Cancelled => 499,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::DeadlineExceeded => 504,
        };
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}
