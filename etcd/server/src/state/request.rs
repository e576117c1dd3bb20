//! The requests in the log, in etcd's format.

use super::cluster_version::ClusterVersion;
use super::tags::{self, HEADER};
use super::txn::{RANGE_END, TxnSize};
use super::v2_request;
use super::wire::{Field, fields, has_bytes};
use crate::messages::{
    CompactionRequest, DowngradeInfo, EntryHeader, LeaseCheckpointRequest, LeaseGrantRequest,
    LeaseRevokeRequest,
};
use bytes::{Bytes, BytesMut};
use prost::encoding::message;
use prost::{Message, Oneof};
use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest, TxnRequest};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The data of a log entry.
#[derive(Clone, PartialEq, Message)]
pub struct InternalRaftRequest {
    /// What to do. It is `None` for other operations, such as those on users.
    #[prost(oneof = "Operation", tags = "4, 5, 6, 7, 8, 9, 11, 1300, 1301")]
    pub operation: Option<Operation>,
    /// Who sent the request.
    #[prost(message, optional, tag = "100")]
    pub header: Option<RequestHeader>,
}

/// An operation in the log.
///
/// A member stops at an entry whose operation it lacks. So propose a new operation only if a rule in
/// `cluster_version.rs` says that all members know it.
#[derive(Clone, PartialEq, Oneof)]
pub enum Operation {
    /// Puts a value.
    #[prost(message, tag = "4")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "5")]
    DeleteRange(DeleteRangeRequest),
    /// Executes several requests, depending on conditions.
    #[prost(message, tag = "6")]
    Txn(TxnRequest),
    /// Removes old versions.
    #[prost(message, tag = "7")]
    Compaction(CompactionRequest),
    /// Grants a lease.
    #[prost(message, tag = "8")]
    LeaseGrant(LeaseGrantRequest),
    /// Deletes a lease and its keys.
    #[prost(message, tag = "9")]
    LeaseRevoke(LeaseRevokeRequest),
    /// Says how long leases live after an election.
    #[prost(message, tag = "11")]
    LeaseCheckpoint(LeaseCheckpointRequest),
    /// Sets the version that all members understand.
    #[prost(message, tag = "1300")]
    ClusterVersion(ClusterVersionSetRequest),
    /// Publishes the name and the addresses of a member.
    #[prost(message, tag = "1301")]
    MemberAttributes(ClusterMemberAttrSetRequest),
}

/// The sender of a request.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RequestHeader {
    /// The id by which the client gets its answer.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// Sets the version that all members understand.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClusterVersionSetRequest {
    /// The version, such as `3.6.0`.
    #[prost(string, tag = "1")]
    pub version: String,
}

/// Publishes the name and the addresses of a member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClusterMemberAttrSetRequest {
    /// The id of the member.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// Its attributes.
    #[prost(message, optional, tag = "2")]
    pub attributes: Option<MemberAttributes>,
}

/// What a member tells clients about itself.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberAttributes {
    /// Its name.
    #[prost(string, tag = "1")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its addresses for clients.
    #[prost(string, repeated, tag = "2")]
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    pub client_urls: Vec<String>,
}

/// The user for whom a member proposes a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: Arc<str>,
    /// The revision of the users and roles at which the member has recognised this user.
    pub(crate) auth_revision: u64,
}

/// A request that this member proposes.
#[derive(Clone, Debug)]
pub(crate) enum Proposal {
    Operation(Operation),
    /// Any other request, encoded with its tag.
    Control(Bytes),
    /// A request of the v2 API. Its entry has no header, and so names no user.
    V2(Arc<raftwire_v2::Request>),
}

impl Proposal {
    pub(crate) fn control(tag: u32, request: &impl Message) -> Self {
        let mut field = BytesMut::new();
        message::encode(tag, request, &mut field);
        Self::Control(field.freeze())
    }

    /// Returns the request that begins a downgrade to the `target`, or ends one.
    pub(crate) fn downgrade(target: Option<ClusterVersion>) -> Self {
        // The request has the same fields as this message.
        let target_version = target.map(|version| version.to_string()).unwrap_or_default();
        Self::control(tags::DOWNGRADE, &DowngradeInfo { enabled: target.is_some(), target_version })
    }

    /// Returns a form of an operation on attributes or the version at which no release of etcd panics.
    ///
    /// It has an empty checkpoint too. etcd 3.4 sees only that, and later releases see only the operation.
    pub(crate) fn harmless_to_3_4(operation: &Operation) -> Self {
        let mut fields = BytesMut::new();
        Operation::LeaseCheckpoint(LeaseCheckpointRequest::default()).encode(&mut fields);
        operation.encode(&mut fields);
        Self::Control(fields.freeze())
    }

    pub(crate) fn encoded_len(&self) -> usize {
        match self {
            Self::Operation(operation) => operation.encoded_len(),
            Self::Control(field) => field.len(),
            Self::V2(request) => request.encoded_len(),
        }
    }

    /// Writes the data of an entry. Unlike an [`InternalRaftRequest`], it can name a user.
    pub(crate) fn encode_entry(&self, id: u64, user: Option<&User>, out: &mut BytesMut) {
        let header = EntryHeader {
            id,
            username: user.map(|user| user.name.to_string()).unwrap_or_default(),
            auth_revision: user.map_or(0, |user| user.auth_revision),
        };
        out.reserve(self.encoded_len() + message::encoded_len(HEADER, &header));
        match self {
            Self::Operation(operation) => operation.encode(out),
            Self::Control(field) => out.extend_from_slice(field),
            Self::V2(request) => {
                // Only a buffer that cannot grow makes this fail.
                let _ = raftwire_v2::Request { id, ..(**request).clone() }.encode(out);
                return;
            }
        }
        message::encode(HEADER, &header, out);
    }
}

impl From<Operation> for Proposal {
    fn from(operation: Operation) -> Self {
        Self::Operation(operation)
    }
}

/// Returns whether a request has a range of keys, which may be large, or many parts, or changes users.
///
/// The functions say whether a revocation may be slow, and the check of the rights for a put.
pub(super) fn is_slow_with(
    request: &[u8],
    revokes_many: impl FnOnce() -> bool,
    checks_many: impl FnOnce() -> bool,
) -> bool {
    /// Each part may read a value from the file.
    const FAST_PARTS_MAX: usize = 256;
    // This does not look at a put, because the operation is the first field. Only a tag above that of the header
    // may come after it.
    let mut fields = fields(request).flatten().filter(|field| field.tag != u64::from(HEADER));
    let Some(Field { tag, bytes: Some(operation), .. }) = fields.next() else {
        return v2_request::is_slow(request);
    };
    match tags::narrow(tag) {
        tags::PUT => checks_many(),
        tags::DELETE_RANGE => has_bytes(operation, RANGE_END),
        tags::TXN => TxnSize::of(operation)
            .is_ok_and(|size| size.has_range || size.parts > FAST_PARTS_MAX || checks_many()),
        tags::LEASE_REVOKE => revokes_many(),
        // A change of users may hash a password, and the member then checks the rights of all watches.
        tags::ENABLE | tags::DISABLE | tags::ADD_USER..=tags::REVOKE_PERMISSION => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_those_of_etcd() {
        // From a log of etcd 3.5. The header is the last field.
        let data = b"\x22\x0c\x0a\x04key1\x12\x04val1\xa2\x06\x03\x08\x87\x0e";
        let data = Bytes::from_static(data);
        let put = PutRequest { key: "key1".into(), value: "val1".into(), ..Default::default() };
        let request = InternalRaftRequest {
            operation: Some(Operation::Put(put)),
            header: Some(RequestHeader { id: 0x707 }),
        };
        assert_eq!(request.encode_to_vec(), data);
        let encoded = |user| {
            let mut out = BytesMut::new();
            Proposal::from(request.operation.clone().unwrap()).encode_entry(0x707, user, &mut out);
            out
        };
        assert_eq!(encoded(None), data);
        let user = User { name: "ann".into(), auth_revision: 9 };
        assert_eq!(encoded(Some(&user))[14..], *b"\xa2\x06\x0a\x08\x87\x0e\x12\x03ann\x18\x09");
        assert_eq!(InternalRaftRequest::decode(data).unwrap(), request);
        // Request 2 enables the authentication (field 1000).
        let unknown = Bytes::from_static(b"\xc2\x3e\x00\xa2\x06\x02\x08\x02");
        let unknown = InternalRaftRequest::decode(unknown).unwrap();
        assert_eq!((unknown.operation, unknown.header), (None, Some(RequestHeader { id: 2 })));
        assert!(InternalRaftRequest::decode(Bytes::from_static(b"\xff")).is_err());
    }

    #[test]
    fn tells_ranges_from_single_keys() {
        let delete = |range_end: &'static str| {
            let range = DeleteRangeRequest {
                key: "a".into(),
                range_end: range_end.into(),
                ..Default::default()
            };
            let operation = Some(Operation::DeleteRange(range));
            let header = Some(RequestHeader { id: 1 });
            Bytes::from(InternalRaftRequest { operation, header }.encode_to_vec())
        };
        assert_eq!(
            ["", "b"].map(|end| is_slow_with(&delete(end), || false, || false)),
            [false, true]
        );
    }
}
