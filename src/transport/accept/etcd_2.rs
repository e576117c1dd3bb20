//! Recognizes requests for the `msgapp` stream of etcd 2.0 to 2.2: `GET /raft/stream/FROM`, with a term.
//!
//! `route.rs` makes all other checks, and `codec::msgapp` has the frames.
//!
//! Source: etcd 2.0.5, `rafthttp/http.go:114-169`. etcd 2.2.5 panics if the term is invalid (`stream.go:189-191`).

use crate::http::RequestHead;
use crate::transport::Version;
use crate::transport::protocol::identity::{Identity, RAFT_TERM};
use crate::transport::protocol::response::HttpResponse;
use crate::transport::protocol::stream_codec::StreamCodec;

/// The first release without the stream. Members that accept only newer ones do not offer it either.
const FIRST_WITHOUT: Version = Version::new(2, 3, 0);

/// Returns the codec of the stream `/raft/stream/NAME/FROM`, or `None` if the path is invalid.
///
/// The error is the response to an invalid term.
pub(super) fn codec(
    name: &str,
    request: &RequestHead,
    identity: &Identity,
) -> Option<Result<StreamCodec, HttpResponse>> {
    if !name.is_empty() || identity.version_min.is_at_least(&FIRST_WITHOUT) {
        return None;
    }
    let term = request.headers.get(RAFT_TERM).and_then(|term| std::str::from_utf8(term).ok());
    // Rust accepts a plus sign, and Go does not.
    let term = term.filter(|term| !term.starts_with('+')).and_then(|term| term.parse().ok());
    Some(match term {
        Some(term) => Ok(StreamCodec::MsgApp { term }),
        None => Err(HttpResponse::error(400, "invalid term field")),
    })
}
