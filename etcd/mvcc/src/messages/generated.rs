// Generated from proto/etcd by `cargo run -p raftwire-protogen`: do not edit.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// A key-value pair, as the database stores it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision at which the key was created.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision of this value.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// How often the key was put since it was created.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that the key is attached to, or 0.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// Executes one of two lists of requests at a single revision.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TxnRequest {
    /// The conditions.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// The requests if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// The requests otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// A condition of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Compare {
    /// How the field of the key compares to the operand.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// The field that is compared.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The first key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The operand of a [`Compare`].
    ///
    /// An operand for another target than `target` counts as 0.
    #[prost(oneof = "Operand", tags = "4, 5, 6, 7, 8")]
    pub operand: Option<Operand>,
    /// The end of the range, as in [`RangeRequest`]. All keys must satisfy the condition.
    #[prost(bytes = "bytes", tag = "64")]
    pub range_end: Bytes,
}

/// The operand of a [`Compare`].
///
/// An operand for another target than `target` counts as 0.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Operand {
    /// For [`CompareTarget::Version`].
    #[prost(int64, tag = "4")]
    Version(i64),
    /// For [`CompareTarget::Create`].
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// For [`CompareTarget::Mod`].
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// For [`CompareTarget::Value`].
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// For [`CompareTarget::Lease`].
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// What a [`Compare`] expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// The field equals the operand.
    Equal = 0,
    /// The field is greater than the operand.
    Greater = 1,
    /// The field is less than the operand.
    Less = 2,
    /// The field differs from the operand.
    NotEqual = 3,
}

/// The field that a [`Compare`] refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// `version`.
    Version = 0,
    /// `create_revision`.
    Create = 1,
    /// `mod_revision`.
    Mod = 2,
    /// The value.
    Value = 3,
    /// The lease.
    Lease = 4,
}

/// One request of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RequestOp {
    /// The request in a [`RequestOp`].
    #[prost(oneof = "Request", tags = "1, 2, 3, 4")]
    pub request: Option<Request>,
}

/// The request in a [`RequestOp`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Request {
    /// Reads keys.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// Puts a value.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
}

/// Reads keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range. Empty means only `key`, and one zero byte means no end.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The maximum number of keys in the response, or 0.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at. The current one if it is 0 or less.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// The order of the keys.
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// The field that the order refers to.
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Whether the answer may be stale. The store ignores it.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Leaves out the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Returns only the number of keys.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Leaves out keys with a lower `mod_revision`, unless it is 0.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Leaves out keys with a higher `mod_revision`, unless it is 0.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Leaves out keys with a lower `create_revision`, unless it is 0.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Leaves out keys with a higher `create_revision`, unless it is 0.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// The order of the keys in a [`RangeResponse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// By key, ascending. With another target than the key it means `Ascend`.
    None = 0,
    /// Lowest first.
    Ascend = 1,
    /// Highest first.
    Descend = 2,
}

/// What a [`SortOrder`] refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// `version`.
    Version = 1,
    /// `create_revision`.
    Create = 2,
    /// `mod_revision`.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// Puts a value.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to. 0 detaches it.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Returns the previous pair.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keeps the value.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keeps the lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// Deletes keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range, as in [`RangeRequest`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Returns the deleted pairs.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// The answer to a [`TxnRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TxnResponse {
    /// The revision after the request.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// One response for each executed request.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// The first field of each response. The store fills in the revision, the server the rest.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ResponseHeader {
    /// The id of the cluster.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The id of the member that answers.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The revision of the store after the request.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The term of the member that answers.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

/// The answer to one request of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResponseOp {
    /// The response in a [`ResponseOp`].
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// The response in a [`ResponseOp`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Response {
    /// Answers [`Request::Range`].
    #[prost(message, tag = "1")]
    Range(RangeResponse),
    /// Answers [`Request::Put`].
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// Answers [`Request::DeleteRange`].
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// Answers [`Request::Txn`].
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
}

/// The answer to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeResponse {
    /// The revision is the current one, not that of the request.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The pairs.
    /// Each is an encoded [`KeyValue`].
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub kvs: Vec<Bytes>,
    /// Whether there are more keys than the limit.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range, without limit and filters.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// The answer to a [`PutRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutResponse {
    /// The revision of the new value.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The previous pair.
    /// It is an encoded [`KeyValue`].
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub prev_kv: Option<Bytes>,
}

/// The answer to a [`DeleteRangeRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteRangeResponse {
    /// The revision after the request.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted pairs.
    /// Each is an encoded [`KeyValue`].
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub prev_kvs: Vec<Bytes>,
}

/// Creates a watch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchCreateRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range, as in [`RangeRequest`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision, or 0 for the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Asks for [progress](crate::WatchStream::notify_progress) when there are no events.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// The kinds of events to leave out.
    #[prost(enumeration = "WatchFilter", repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Adds the previous pair to each event.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The id of the watch on its stream, or 0 to choose one.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Allows the server to split a large response.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// The kinds of events that a watch can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum WatchFilter {
    /// Leaves out puts.
    NoPut = 0,
    /// Leaves out deletions.
    NoDelete = 1,
}

/// A message on a stream of watches.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchResponse {
    /// All events of the watch up to this revision were sent, this response included.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The watch, or -1 for all watches of the stream.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// The watch was created.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// The watch ended.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// The lowest revision that a new watch can start at, if the watch ended because of it.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why the watch ended.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// The next response has more events of the same revision.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events, in the order of their revisions.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// A change of a key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Event {
    /// Whether the key was put or deleted.
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The new pair. After a deletion it has only a key and a revision.
    /// It is an encoded [`KeyValue`].
    #[prost(bytes = "bytes", tag = "2")]
    pub kv: Bytes,
    /// The previous pair.
    /// It is an encoded [`KeyValue`].
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub prev_kv: Option<Bytes>,
}

/// The kinds of [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// The key was put.
    Put = 0,
    /// The key was deleted.
    Delete = 1,
}
