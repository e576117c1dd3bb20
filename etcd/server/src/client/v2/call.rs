//! One request of the v2 API, with its body and its user.

use super::Port;
use super::response::CLUSTER_ID;
use crate::client::body::{self, Chunks};
use crate::client::pressure::{STALL_BYTES, STALL_TIME, unless_in_the_way};
use crate::service::v2::{Credentials, V2};
use futures_util::{StreamExt, stream};
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use raftwire_http2::Reserved;
use tokio::time::Instant;
use tonic::body::Body;

/// A body up to this length needs no memory of the budget.
const FREE_BYTES: usize = 2 << 10;

pub(super) struct Call<'a> {
    pub(super) port: &'a Port,
    pub(super) v2: &'a V2,
    pub(super) head: &'a Parts,
    pub(super) body: &'a mut Chunks,
    pub(super) credentials: Credentials<'a>,
    /// The memory that is reserved for a long body, until the request is answered.
    pub(super) room: Option<Reserved>,
}

impl Call<'_> {
    /// Returns the content type, without its parameters.
    pub(super) fn content_type(&self) -> &str {
        let field = self.head.headers.get(CONTENT_TYPE).and_then(|field| field.to_str().ok());
        field.unwrap_or_default().split(';').next().unwrap_or_default().trim()
    }

    /// Refuses a malformed content type. The error texts are those of Go's `mime` package.
    pub(super) fn check_content_type(&self) -> Result<(), &'static str> {
        if self.head.headers.get(CONTENT_TYPE).is_none_or(HeaderValue::is_empty) {
            return Ok(());
        }
        let is_token = |it: char| it.is_ascii_graphic() && !r#"()<>@,:\"/[]?="#.contains(it);
        let text = self.content_type();
        let rest = text.trim_start_matches(is_token);
        match rest.strip_prefix('/') {
            _ if rest.len() == text.len() => Err("mime: no media type"),
            None if rest.is_empty() => Ok(()),
            None => Err("mime: expected slash after first token"),
            Some(subtype) if !subtype.starts_with(is_token) => {
                Err("mime: expected token after slash")
            }
            Some(subtype) if subtype.chars().all(is_token) => Ok(()),
            Some(_) => Err("mime: unexpected content after media subtype"),
        }
    }

    /// Reads the whole body. For a long body, reserves `growth` times its length in the memory budget.
    pub(super) async fn read_body(
        &mut self,
        bytes_max: usize,
        growth: usize,
    ) -> Result<Vec<u8>, String> {
        const TOO_LARGE: &str = "http: POST too large";
        let (length, pressure) = (body::length(&self.head.headers), &self.port.pressure);
        if length.is_some_and(|length| length > bytes_max) {
            return Err(TOO_LARGE.to_owned());
        }
        let mut body = Vec::new();
        let (mut due_bytes, mut deadline) = (STALL_BYTES, Instant::now() + STALL_TIME);
        loop {
            let is_in_the_way = || match self.room {
                Some(_) => pressure.is_on_requests(),
                None => pressure.places.are_scarce(),
            };
            let Some(chunk) = unless_in_the_way(self.body.next(), deadline, is_in_the_way).await
            else {
                // The response must not wait for the rest.
                *self.body = stream::empty().boxed().fuse();
                return Err("the rest of the request did not arrive in time".to_owned());
            };
            let Some(chunk) = chunk.transpose().map_err(|_| "unexpected EOF")? else {
                return Ok(body);
            };
            let bytes = body.len() + chunk.len();
            if bytes > bytes_max {
                return Err(TOO_LARGE.to_owned());
            }
            let must_reserve = bytes > FREE_BYTES && self.room.is_none();
            if must_reserve {
                self.room =
                    Some(pressure.memory.reserve(length.unwrap_or(bytes_max) * growth).await);
            }
            if must_reserve || bytes >= due_bytes {
                (due_bytes, deadline) = (bytes + STALL_BYTES, Instant::now() + STALL_TIME);
            }
            body.extend_from_slice(&chunk);
        }
    }

    pub(super) fn with_cluster_id(&self, mut response: Response<Body>) -> Response<Body> {
        response.headers_mut().insert(CLUSTER_ID, self.port.cluster_id.clone());
        response
    }
}
