//! Decodes the request in an entry of the log.
//!
//! An entry has an operation, or changes nothing in etcd, or is [`Unsupported`]. The member never skips
//! an entry of the last kind, because it would then differ from the other members for good.
//!
//! Source: etcd `api/etcdserverpb/raft_internal.proto` and `server/etcdserver/apply`.

use super::auth::AuthChange;
use super::request::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, MemberAttributes, Operation,
};
use super::tags;
use super::txn::{TxnSize, decode_txn};
use super::unsupported::{Unsupported, check_version};
use super::v2_request;
use super::wire::{Malformed, decode_flat, fields, last_bytes, last_number};
use crate::messages::AlarmRequest;
use bytes::Bytes;
use raftwire_v2::Request as V2Request;

/// How deep the transactions of an entry may be. etcd 3.7 decodes only half as many levels.
pub(super) const LEVELS_MAX: usize = 10_000;

const HEADER: u64 = tags::HEADER as u64;
/// The tags of the header.
const ID: u64 = 1;
const USER: u64 = 2;
const AUTH_REVISION: u64 = 3;

/// The request in an entry, as far as this member needs it. Only an [`Operation`] can be encoded again.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LoggedRequest {
    Operation(Operation),
    /// The entry changes nothing in etcd.
    Nothing,
    /// A request for the store of the v2 API.
    V2(Box<V2Request>),
    Alarm(AlarmRequest),
    /// A member has checked the password of a user. `random` becomes a part of the token.
    LogIn {
        user: Bytes,
        random: Bytes,
    },
    Auth(Box<AuthChange>),
    /// Begins a downgrade to this version, or ends one.
    Downgrade(Option<String>),
}

impl From<Malformed> for Unsupported {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// Reads the data of an entry, in the format of any release. Transactions may have `levels_max` levels.
///
/// Also returns the id by which the client gets the answer.
pub(crate) fn read(data: &Bytes, levels_max: usize) -> Result<(u64, LoggedRequest), Unsupported> {
    if let Some(old) = v2_request::read(data) {
        return Ok((old.id, read_old(old)?));
    }
    let (mut id, mut logged) = (0, None);
    for field in fields(data) {
        let field = field?;
        match (tags::narrow(field.tag), field.bytes) {
            (tags::HEADER, Some(header)) => id = last_number(header, ID)?,
            // etcd writes one operation. If an entry has more, a version, attributes or a downgrade come first.
            (tag, Some(request))
                if logged.is_none() || (tags::CLUSTER_VERSION..=tags::DOWNGRADE).contains(&tag) =>
            {
                logged = read_request(data, tag, request, levels_max)?;
            }
            _ => {}
        }
    }
    match logged {
        Some(LoggedRequest::V2(request)) => Ok((request.id, LoggedRequest::V2(request))),
        Some(request) => Ok((id, request)),
        None => {
            let tags = fields(data).flatten().map(|field| field.tag);
            Err(Unsupported::Operation(tags.filter(|tag| *tag != HEADER).take(8).collect()))
        }
    }
}

/// Returns the name of the user of an entry, and the revision of the users at which a member recognised it.
pub(super) fn user(data: &[u8]) -> (&[u8], u64) {
    let header = last_bytes(data, HEADER).unwrap_or_default();
    let revision = last_number(header, AUTH_REVISION).unwrap_or_default();
    (last_bytes(header, USER).unwrap_or_default(), revision)
}

/// Returns the operation of an entry if it sets attributes or the version. Decodes no transaction.
pub(super) fn read_published(data: &Bytes) -> Option<Operation> {
    let Ok((_, LoggedRequest::Operation(operation))) = read(data, 0) else { return None };
    matches!(operation, Operation::ClusterVersion(_) | Operation::MemberAttributes(_))
        .then_some(operation)
}

/// Returns whether a follower may answer an entry before the leader counts it as committed.
///
/// The leader renews leases without a read, so it must be the first to know of a revocation. Other entries are rare.
pub(crate) fn may_commit_early(data: &[u8]) -> bool {
    let plain = [tags::HEADER, tags::PUT, tags::DELETE_RANGE, tags::TXN, tags::LEASE_GRANT];
    fields(data).all(|field| field.is_ok_and(|it| plain.contains(&tags::narrow(it.tag))))
}

/// What an entry may mean for the renewal of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEffect {
    Grant(i64),
    Revocation(i64),
    /// The entry may turn an alarm or the authentication on or off. Later revocations may be refused as a result.
    Rules,
}

/// Returns what an entry may mean for the renewal of a lease. Decodes only grants and revocations.
pub(crate) fn lease_effect(data: &Bytes) -> Option<LeaseEffect> {
    let concerning =
        [tags::LEASE_GRANT, tags::LEASE_REVOKE, tags::ALARM, tags::ENABLE, tags::DISABLE];
    fields(data).flatten().find(|it| concerning.contains(&tags::narrow(it.tag)))?;
    match read(data, 0).ok()?.1 {
        LoggedRequest::Operation(Operation::LeaseGrant(it)) => Some(LeaseEffect::Grant(it.id)),
        LoggedRequest::Operation(Operation::LeaseRevoke(it)) => {
            Some(LeaseEffect::Revocation(it.id))
        }
        LoggedRequest::Alarm(_)
        | LoggedRequest::Auth(_)
        | LoggedRequest::LogIn { .. }
        | LoggedRequest::Downgrade(_) => Some(LeaseEffect::Rules),
        _ => None,
    }
}

/// Checks an entry without applying it.
pub(crate) fn check(data: &Bytes) -> Result<(), Unsupported> {
    // A transaction is only measured, because a deep one needs a large stack.
    match read(data, 0) {
        Ok(_) | Err(Unsupported::Depth(..=LEVELS_MAX)) => Ok(()),
        Err(why) => Err(why),
    }
}

/// Checks an entry that the database has already. Only the v2 store is not in the database.
pub(crate) fn check_applied(data: &Bytes) -> Result<(), Unsupported> {
    match v2_request::read(data).map(read_old) {
        Some(Err(why @ Unsupported::KeyDepth(_))) => Err(why),
        _ => Ok(()),
    }
}

/// Returns the request of an entry if it may concern the v2 store. Decodes no other entry.
pub(crate) fn read_for_v2(data: &Bytes) -> Option<LoggedRequest> {
    let concerning = [tags::V2, tags::CLUSTER_VERSION, tags::MEMBER_ATTRIBUTES];
    let may_concern = fields(data).flatten().any(|it| concerning.contains(&tags::narrow(it.tag)));
    Some(may_concern.then(|| read(data, 0))?.ok()?.1)
}

fn read_old(request: V2Request) -> Result<LoggedRequest, Unsupported> {
    Ok(match v2_request::operation(&request)? {
        Some(operation) => LoggedRequest::Operation(operation),
        None => LoggedRequest::V2(Box::new(request)),
    })
}

/// Reads the request in a field of `data`. Returns `None` if the tag is unknown.
fn read_request(
    data: &Bytes,
    tag: u32,
    request: &[u8],
    levels_max: usize,
) -> Result<Option<LoggedRequest>, Unsupported> {
    let operation = match tag {
        tags::PUT => Operation::Put(decode_flat(data, request)?),
        tags::DELETE_RANGE => Operation::DeleteRange(decode_flat(data, request)?),
        tags::TXN => match TxnSize::of(request)?.levels {
            levels if levels > levels_max => return Err(Unsupported::Depth(levels)),
            _ => Operation::Txn(decode_txn(data, request)?),
        },
        tags::COMPACTION => Operation::Compaction(decode_flat(data, request)?),
        tags::LEASE_GRANT => Operation::LeaseGrant(decode_flat(data, request)?),
        tags::LEASE_REVOKE => Operation::LeaseRevoke(decode_flat(data, request)?),
        tags::LEASE_CHECKPOINT => Operation::LeaseCheckpoint(decode_flat(data, request)?),
        tags::CLUSTER_VERSION => {
            let set: ClusterVersionSetRequest = decode_flat(data, request)?;
            check_version(set.version.as_bytes())?;
            Operation::ClusterVersion(set)
        }
        tags::MEMBER_ATTRIBUTES => Operation::MemberAttributes(read_attributes(request)?),
        _ => return read_other(data, tag, request),
    };
    Ok(Some(LoggedRequest::Operation(operation)))
}

/// Reads a request that is no [`Operation`].
fn read_other(
    data: &Bytes,
    tag: u32,
    request: &[u8],
) -> Result<Option<LoggedRequest>, Unsupported> {
    let field = |tag| last_bytes(request, tag).map(|bytes| data.slice_ref(bytes));
    Ok(Some(match tag {
        tags::V2 => read_old(decode_flat(data, request)?)?,
        tags::DOWNGRADE => {
            let target = String::from_utf8_lossy(last_bytes(request, 2)?).into_owned();
            LoggedRequest::Downgrade((last_number(request, 1)? != 0).then_some(target))
        }
        tags::ALARM => LoggedRequest::Alarm(decode_flat(data, request)?),
        tags::LOG_IN => LoggedRequest::LogIn { user: field(1)?, random: field(3)? },
        _ if tags::READS.contains(&tag) => LoggedRequest::Nothing,
        _ => return Ok(AuthChange::read(tag, request)?.map(Box::new).map(LoggedRequest::Auth)),
    }))
}

/// Reads the attributes of a member. Up to etcd 3.6 its name need not be UTF-8.
fn read_attributes(request: &[u8]) -> Result<ClusterMemberAttrSetRequest, Malformed> {
    let mut attributes = MemberAttributes::default();
    for field in fields(last_bytes(request, 2)?) {
        let field = field?;
        let Some(text) = field.bytes.map(String::from_utf8_lossy) else { continue };
        match field.tag {
            1 => attributes.name = text.into_owned(),
            2 => attributes.client_urls.push(text.into_owned()),
            _ => {}
        }
    }
    let member_id = last_number(request, 1)?;
    Ok(ClusterMemberAttrSetRequest { member_id, attributes: Some(attributes) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{
        CompactionRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest,
        LeaseRevokeRequest,
    };
    use crate::state::txn::LEVELS_USUAL;
    use crate::state::txn::tests::{field, nested};
    use crate::state::{InternalRaftRequest, RequestHeader};
    use prost::Message;
    use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest, TxnRequest};

    fn read_field(tag: u32, request: &[u8]) -> Result<(u64, LoggedRequest), Unsupported> {
        read(&[field(tag, request), field(100, b"\x08\x07")].concat().into(), LEVELS_USUAL)
    }

    #[test]
    fn reads_each_operation_that_the_member_proposes() {
        let attributes = Some(MemberAttributes { name: "a".into(), client_urls: vec!["b".into()] });
        let checkpoints = vec![LeaseCheckpoint { id: 1, remaining_ttl: 2 }];
        for operation in [
            Operation::Put(PutRequest { key: "a".into(), lease: 3, ..Default::default() }),
            Operation::DeleteRange(DeleteRangeRequest { key: "a".into(), ..Default::default() }),
            Operation::Txn(TxnRequest::default()),
            Operation::Compaction(CompactionRequest { revision: -1, physical: true }),
            Operation::LeaseGrant(LeaseGrantRequest { id: 1, ttl: 2 }),
            Operation::LeaseRevoke(LeaseRevokeRequest { id: 0 }),
            Operation::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints }),
            Operation::ClusterVersion(ClusterVersionSetRequest { version: "3.7.0".into() }),
            Operation::MemberAttributes(ClusterMemberAttrSetRequest { member_id: 9, attributes }),
        ] {
            let header = Some(RequestHeader { id: 7 });
            let request = InternalRaftRequest { operation: Some(operation.clone()), header };
            let logged = read(&request.encode_to_vec().into(), LEVELS_USUAL);
            assert_eq!(logged, Ok((7, LoggedRequest::Operation(operation))));
        }
    }

    #[test]
    fn knows_the_same_operations_as_prost() {
        for tag in (1..=10_000).filter(|tag| *tag != tags::V2) {
            let request = if tag == tags::CLUSTER_VERSION { &b"\x0a\x053.7.0"[..] } else { b"" };
            let decoded = InternalRaftRequest::decode(&*field(tag, request));
            let is_declared = decoded.is_ok_and(|it| it.operation.is_some());
            let is_read = matches!(read_field(tag, request), Ok((_, LoggedRequest::Operation(_))));
            assert_eq!(
                is_read, is_declared,
                "`read_request` and `InternalRaftRequest` differ in {tag}"
            );
        }
    }

    #[test]
    fn entries_that_change_nothing_in_etcd_are_harmless() {
        for tag in [3, 1013, 1102, 1106, 1107, 1202, 9900] {
            assert_eq!(read_field(tag, b""), Ok((7, LoggedRequest::Nothing)), "{tag}");
        }
    }

    #[test]
    fn refuses_what_the_member_lacks() {
        for (tag, request, expected) in [
            (1300, &b"\x0a\x053.8.0"[..], Unsupported::Version("3.8.0".into())),
            (2, b"\x12\x03GET\x1a\x04/1/a", Unsupported::Malformed),
            (12, b"", Unsupported::Operation(vec![12])),
            (4, b"\x0a\x7f", Unsupported::Malformed),
            (6, &nested(130), Unsupported::Depth(130)),
        ] {
            assert_eq!(read_field(tag, request), Err(expected), "{tag}");
        }
        assert_eq!(read(&Bytes::from_static(b"\xff"), 1), Err(Unsupported::Malformed));
    }

    #[test]
    fn reads_all_that_prost_reads_in_changed_entries() {
        let mut random = fastrand::Rng::with_seed(7);
        let original = [field(6, &nested(4)), field(100, b"\x08\x07")].concat();
        for _ in 0..20_000 {
            let mut data = original.clone();
            data[random.usize(..original.len())] = random.u8(..);
            let data = Bytes::from(data);
            let logged = read(&data, LEVELS_USUAL);
            if let Ok(InternalRaftRequest { operation: Some(Operation::Txn(txn)), header }) =
                InternalRaftRequest::decode(data.clone())
            {
                let id = header.map_or(0, |header| header.id);
                assert_eq!(
                    logged,
                    Ok((id, LoggedRequest::Operation(Operation::Txn(txn)))),
                    "{data:?}"
                );
            }
        }
    }

    #[test]
    fn reads_a_name_that_is_not_utf_8() {
        let read = read_field(1301, &field(2, &field(1, b"a\xff")));
        let Ok((7, LoggedRequest::Operation(Operation::MemberAttributes(set)))) = read else {
            panic!()
        };
        assert_eq!(set.attributes.unwrap().name, "a\u{fffd}");
    }
}
