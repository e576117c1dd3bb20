//! The requests that many tests send. All other fields have their defaults.

use prost::Message;
use prost::bytes::Bytes;
use raftwire_etcd::messages::*;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    PutRequest, RangeRequest, Request, RequestOp, TxnRequest, WatchCreateRequest,
};

pub fn put_request(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

/// Returns a put of an empty value with a lease.
pub fn leased_put(key: impl Into<Bytes>, lease: i64) -> PutRequest {
    PutRequest { lease, ..put_request(key, "") }
}

/// Returns a linearizable read. With an empty `end`, it reads only `key`.
pub fn range_request(key: impl Into<Bytes>, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
}

/// Returns a transaction without conditions.
pub fn txn_request(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    TxnRequest { success, ..Default::default() }
}

/// Returns a request that creates a watch. With the revision 0, the watch begins at the next write.
pub fn watch_request(key: impl Into<Bytes>, start_revision: i64) -> WatchRequest {
    let create = WatchCreateRequest { key: key.into(), start_revision, ..Default::default() };
    WatchRequest { operation: Some(WatchOperation::Create(create)) }
}

pub fn voter_request(url: impl Into<String>) -> MemberAddRequest {
    MemberAddRequest { peer_urls: vec![url.into()], is_learner: false }
}

pub fn learner_request(url: impl Into<String>) -> MemberAddRequest {
    MemberAddRequest { is_learner: true, ..voter_request(url) }
}

/// Decodes a pair of a response or of an event.
pub fn decode_pair(pair: &Bytes) -> KeyValue {
    KeyValue::decode(pair.clone()).unwrap()
}
