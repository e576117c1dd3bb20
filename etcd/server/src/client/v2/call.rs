//! One request of the v2 API, with its body and its user.

use super::Port;
use super::response::CLUSTER_ID;
use crate::client::gateway::Chunks;
use crate::client::stall::{STALL_BYTES, STALL_TIME};
use crate::service::v2::{Credentials, V2};
use futures_util::StreamExt;
use hyper::Response;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE};
use hyper::http::request::Parts;
use raftwire_http2::Reserved;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;

/// A body up to this length needs no memory of the budget.
const FREE_BYTES: usize = 2 << 10;

pub(super) struct Call<'a> {
    pub(super) port: &'a Port,
    pub(super) v2: &'a V2,
    pub(super) head: &'a Parts,
    pub(super) body: &'a mut Chunks,
    pub(super) credentials: Credentials<'a>,
}

impl Call<'_> {
    /// Returns the content type, without its parameters.
    pub(super) fn content_type(&self) -> &str {
        let field = self.head.headers.get(CONTENT_TYPE).and_then(|field| field.to_str().ok());
        field.unwrap_or_default().split(';').next().unwrap_or_default().trim()
    }

    /// Reads the whole body. Keep its memory of the budget until the request is answered.
    pub(super) async fn read_body(
        &mut self,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, Option<Reserved>), String> {
        let length =
            self.head.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
        let (mut body, mut room) = (Vec::new(), None);
        let (mut due_bytes, mut deadline) = (STALL_BYTES, Instant::now() + STALL_TIME);
        loop {
            let chunk = timeout_at(deadline, self.body.next()).await;
            let chunk = chunk.map_err(|_| "the rest of the request did not arrive in time")?;
            let Some(chunk) = chunk.transpose().map_err(|_| "unexpected EOF")? else {
                return Ok((body, room));
            };
            let bytes = body.len() + chunk.len();
            if bytes.max(length.unwrap_or(0)) > bytes_max {
                return Err("http: POST too large".to_owned());
            }
            let must_reserve = bytes > FREE_BYTES && room.is_none();
            if must_reserve {
                room = Some(self.port.memory.reserve(length.unwrap_or(bytes_max)).await);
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
