//! The body of a request that is not for gRPC.

use super::pressure::STALL_TIME;
use crate::error::Error;
use bytes::Bytes;
use futures_util::stream::{BoxStream, Fuse};
use futures_util::{StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use hyper::HeaderMap;
use hyper::body::Body;
use hyper::header::CONTENT_LENGTH;
use tokio::time::timeout;

/// How much of a body that it does not need the member reads before it answers, as in Go's server.
const DRAINED_BYTES_MAX: usize = 256 << 10;

/// The body of a request, as it arrives.
pub(super) type Chunks = Fuse<BoxStream<'static, Result<Bytes, Error>>>;

pub(super) fn chunks(body: impl Body<Data = Bytes> + Send + 'static) -> Chunks {
    body.into_data_stream().map_err(|_| Error::Canceled).boxed().fuse()
}

/// Returns the announced length of a body.
pub(super) fn length(fields: &HeaderMap) -> Option<usize> {
    let length: u64 = fields.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()?;
    Some(usize::try_from(length).unwrap_or(usize::MAX))
}

/// Drops a body. Does not wait for one that is announced as long.
pub(super) async fn discard(fields: &HeaderMap, chunks: Chunks) {
    if length(fields).is_none_or(|length| length <= DRAINED_BYTES_MAX) {
        drain(chunks).await;
    }
}

/// Reads the rest of a body if it is short. A response before its end resets the stream, or closes the connection.
pub(super) async fn drain(mut chunks: Chunks) {
    let reading = async {
        let mut bytes = 0;
        while bytes <= DRAINED_BYTES_MAX
            && let Some(Ok(chunk)) = chunks.next().await
        {
            bytes += chunk.len();
        }
    };
    let _ = timeout(STALL_TIME, reading).await;
}
