//! Asks the other members for hashes of their data.

use super::others::{ANSWER_TIME_MAX, Peers};
use super::protocol::{CLUSTER_ID, HASH, MEMBER_ID, REVISION, RUNNING_HASH};
use bytes::Bytes;
use hyper::{Request, Response, StatusCode, header};
use raftwire::MemberId;
use raftwire_mvcc::HashKv;
use serde_json::{Value, json};
use std::time::Duration;

/// The answer to a request for a [running hash](raftwire_mvcc::Store::running_hash).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HashAnswer {
    Hash {
        /// `None` if the member has applied all entries, and has not reached the revision.
        hash: Option<u64>,
        /// The current revision of the member, if it tells.
        revision: Option<i64>,
    },
    /// The member has no running hashes, because it runs etcd.
    Lacking,
    /// The member does not answer, or has forgotten the revision.
    Unknown,
}

/// The id of another member, and either the hash of its data or the reason why it has sent none.
pub(crate) type PeerHash = (MemberId, Result<HashKv, NoHash>);

/// Why a member has not sent the hash that etcd compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoHash {
    #[error("cannot fetch hash from slow remote peer")]
    FutureRevision,
    #[error("cannot fetch hash from remote peer; local member is behind")]
    Compacted,
    #[error("cluster ID mismatch")]
    OtherCluster,
    #[error("failed hash kv request")]
    NoAnswer,
}

impl Peers<'_> {
    /// Returns the running hash of each other member at a revision.
    pub(crate) async fn running_hashes(&self, revision: i64) -> Vec<(MemberId, HashAnswer)> {
        let request = Request::get(format!("{RUNNING_HASH}{revision}")).body(Bytes::new());
        let answers = self.ask(request, ANSWER_TIME_MAX).await.into_iter();
        let read = |id, response: Option<_>| self.read_running(id, &response?);
        answers.map(|(id, it)| (id, read(id, it).unwrap_or(HashAnswer::Unknown))).collect()
    }

    fn read_running(&self, id: MemberId, response: &Response<Bytes>) -> Option<HashAnswer> {
        // A member of etcd sends its cluster id only in responses for paths that it knows.
        if response.status() == StatusCode::NOT_FOUND && text(response, CLUSTER_ID).is_none() {
            return Some(HashAnswer::Lacking);
        }
        if response.status() != StatusCode::OK || !self.is_from(id, response) {
            return None;
        }
        let hash = match str::from_utf8(response.body()).ok()? {
            "missing" => None,
            number => Some(number.parse().ok()?),
        };
        let revision = text(response, REVISION).and_then(|text| text.parse().ok());
        Some(HashAnswer::Hash { hash, revision })
    }

    /// Returns the `HashKV` of each other member at a revision. Each of them reads its whole database for it.
    pub(crate) async fn hashes(&self, revision: i64, time_max: Duration) -> Vec<PeerHash> {
        let request = Request::get(HASH)
            .header(header::CONTENT_TYPE, "application/json")
            .header(CLUSTER_ID, format!("{:x}", self.cluster_id))
            .body(json!({ "revision": revision }).to_string().into());
        let read = |id, response: Option<_>| {
            self.read_hash(id, revision, &response.ok_or(NoHash::NoAnswer)?)
        };
        self.ask(request, time_max).await.into_iter().map(|(id, it)| (id, read(id, it))).collect()
    }

    fn read_hash(
        &self,
        id: MemberId,
        hash_revision: i64,
        response: &Response<Bytes>,
    ) -> Result<HashKv, NoHash> {
        let body = String::from_utf8_lossy(response.body());
        match response.status() {
            StatusCode::OK if self.is_from(id, response) => {
                parse_hash(&body, hash_revision).ok_or(NoHash::NoAnswer)
            }
            StatusCode::PRECONDITION_FAILED => Err(NoHash::OtherCluster),
            _ if body.contains("future revision") => Err(NoHash::FutureRevision),
            _ if body.contains("has been compacted") => Err(NoHash::Compacted),
            _ => Err(NoHash::NoAnswer),
        }
    }

    /// Returns whether a response comes from the expected member. Another member may have taken over the address.
    pub(super) fn is_from(&self, id: MemberId, response: &Response<Bytes>) -> bool {
        let number = |name| u64::from_str_radix(text(response, name)?, 16).ok();
        number(CLUSTER_ID) == Some(self.cluster_id)
            && number(MEMBER_ID).is_none_or(|other| other == id.0)
    }
}

fn text<'a>(response: &'a Response<Bytes>, header: &str) -> Option<&'a str> {
    response.headers().get(header)?.to_str().ok()
}

/// Parses the JSON of etcd, which leaves out each number that is 0.
fn parse_hash(body: &str, hash_revision: i64) -> Option<HashKv> {
    let json: Value = serde_json::from_str(body).ok()?;
    let number = |name| json.get(name).map_or(Some(0), Value::as_i64);
    Some(HashKv {
        hash: number("hash")?.try_into().ok()?,
        hash_revision,
        compact_revision: number("compact_revision")?,
        revision: json.pointer("/header/revision")?.as_i64()?,
    })
}
