//! Decides what an entry of the log means for this member.
//!
//! An entry has an operation, or changes nothing in etcd, or is [`Unsupported`]. The member never skips
//! an entry of the last kind, because it would then differ from the other members for good.
//!
//! Source: etcd `api/etcdserverpb/raft_internal.proto` and `server/etcdserver/apply`.

use super::request::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, MemberAttributes, Operation,
};
use super::txn::{TxnSize, decode_txn};
use super::unsupported::{Unsupported, check_version};
use super::v2_request::V2Request;
use super::wire::{Malformed, decode_flat, fields};
use crate::messages::{AlarmAction, AlarmRequest, AlarmType};
use bytes::Bytes;

/// How deep the transactions of an entry may be. etcd 3.7 decodes only half as many levels.
pub(super) const LEVELS_MAX: usize = 10_000;

const V2: u64 = 2;
const HEADER: u64 = super::request::HEADER as u64;

const USERS: &str = "authUsers";
const ROLES: &str = "authRoles";

/// The meaning of an entry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Meaning {
    /// An operation, and the id by which its client gets the answer.
    Operation(u64, Operation),
    /// The entry changes nothing in etcd.
    Nothing,
    /// A change of users or roles.
    Auth(AuthChange),
}

/// A change of users or roles. It is unsupported, unless etcd refuses its name as missing or taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AuthChange {
    what: &'static str,
    /// The bucket and the key of the user or role that the change is about.
    pub(crate) bucket: &'static str,
    pub(crate) name: Bytes,
    adds: bool,
}

impl AuthChange {
    /// Checks the change. `exists` says whether the database has its user or role.
    pub(crate) fn check(&self, exists: bool) -> Result<(), Unsupported> {
        let fails_in_etcd = self.name.is_empty() || exists == self.adds;
        if fails_in_etcd { Ok(()) } else { Err(Unsupported::AuthChange(self.what)) }
    }
}

impl From<Malformed> for Unsupported {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// Reads the data of an entry, in the format of any release. Transactions may have `levels_max` levels.
pub(crate) fn read(data: &Bytes, levels_max: usize) -> Result<Meaning, Unsupported> {
    if let Some(old) = V2Request::read(data) {
        return read_old(old);
    }
    let (mut id, mut meaning) = (0, None);
    for field in fields(data) {
        let field = field?;
        match (field.tag, field.bytes) {
            (HEADER, Some(header)) => id = last_number(header, 1)?,
            // etcd writes one operation.
            (tag, Some(request)) if meaning.is_none() => {
                meaning = read_request(data, tag, request, levels_max)?;
            }
            _ => {}
        }
    }
    match meaning {
        Some(Meaning::Operation(_, operation)) => Ok(Meaning::Operation(id, operation)),
        Some(meaning) => Ok(meaning),
        None => {
            let tags = fields(data).flatten().map(|field| field.tag);
            Err(Unsupported::Operation(tags.filter(|tag| *tag != HEADER).take(8).collect()))
        }
    }
}

/// Checks an entry without applying it. Returns its change of users, for the caller to check.
pub(crate) fn check(data: &Bytes) -> Result<Option<AuthChange>, Unsupported> {
    // A transaction is only measured, because a deep one needs a large stack.
    match read(data, 0) {
        Ok(Meaning::Auth(change)) => Ok(Some(change)),
        Ok(_) | Err(Unsupported::Depth(..=LEVELS_MAX)) => Ok(None),
        Err(why) => Err(why),
    }
}

/// Checks an entry that the database has already. Only the v2 store is not in the database.
pub(crate) fn check_applied(data: &[u8]) -> Result<(), Unsupported> {
    match V2Request::read(data).map(read_old) {
        Some(Err(Unsupported::V2)) => Err(Unsupported::V2),
        _ => Ok(()),
    }
}

fn read_old(request: V2Request) -> Result<Meaning, Unsupported> {
    let id = request.id;
    Ok(request.operation()?.map_or(Meaning::Nothing, |operation| Meaning::Operation(id, operation)))
}

/// Reads the request in a field of `data`. Returns `None` if the tag is unknown.
fn read_request(
    data: &Bytes,
    tag: u64,
    request: &[u8],
    levels_max: usize,
) -> Result<Option<Meaning>, Unsupported> {
    let operation = match tag {
        4 => Operation::Put(decode_flat(data, request)?),
        5 => Operation::DeleteRange(decode_flat(data, request)?),
        6 => match TxnSize::of(request)?.levels {
            levels if levels > levels_max => return Err(Unsupported::Depth(levels)),
            _ => Operation::Txn(decode_txn(data, request)?),
        },
        7 => Operation::Compaction(decode_flat(data, request)?),
        8 => Operation::LeaseGrant(decode_flat(data, request)?),
        9 => Operation::LeaseRevoke(decode_flat(data, request)?),
        11 => Operation::LeaseCheckpoint(decode_flat(data, request)?),
        1300 => {
            let set: ClusterVersionSetRequest = decode_flat(data, request)?;
            check_version(set.version.as_bytes())?;
            Operation::ClusterVersion(set)
        }
        1301 => Operation::MemberAttributes(read_attributes(request)?),
        _ => return read_lacking(data, tag, request),
    };
    Ok(Some(Meaning::Operation(0, operation)))
}

/// Reads a request for which the member has no operation.
fn read_lacking(data: &Bytes, tag: u64, request: &[u8]) -> Result<Option<Meaning>, Unsupported> {
    let change = |what, bucket, adds| -> Result<Meaning, Malformed> {
        let name = data.slice_ref(last_bytes(request, 1)?);
        Ok(Meaning::Auth(AuthChange { what, bucket, name, adds }))
    };
    Ok(Some(match tag {
        V2 => read_old(decode_flat(data, request)?)?,
        // A range, and the test of downgrades.
        3 | 9900 => Meaning::Nothing,
        10 => {
            let AlarmRequest { action, alarm, .. } = decode_flat(data, request)?;
            if action == AlarmAction::Activate as i32 && alarm != AlarmType::None as i32 {
                return Err(Unsupported::alarm(alarm));
            }
            // No alarm is active, so there is none to disarm.
            Meaning::Nothing
        }
        1302 => match last_number(request, 1)? {
            0 => Meaning::Nothing,
            _ => return Err(Unsupported::Downgrade),
        },
        // Disabling, logging in and the status, while the authentication is off. Reads of users and roles.
        1011..=1013 | 1102 | 1106 | 1107 | 1202 => Meaning::Nothing,
        1000 => {
            let (what, name) = ("auth enable", Bytes::from_static(b"root"));
            Meaning::Auth(AuthChange { what, bucket: USERS, name, adds: false })
        }
        1100 => change("user add", USERS, true)?,
        1101 => change("user delete", USERS, false)?,
        1103 => change("user passwd", USERS, false)?,
        1104 => change("user grant-role", USERS, false)?,
        1105 => change("user revoke-role", USERS, false)?,
        1200 => change("role add", ROLES, true)?,
        1201 => change("role delete", ROLES, false)?,
        1203 => change("role grant-permission", ROLES, false)?,
        1204 => change("role revoke-permission", ROLES, false)?,
        _ => return Ok(None),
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

fn last_bytes(message: &[u8], tag: u64) -> Result<&[u8], Malformed> {
    fields(message).try_fold(&[][..], |last, field| {
        field.map(|field| field.bytes.filter(|_| field.tag == tag).unwrap_or(last))
    })
}

fn last_number(message: &[u8], tag: u64) -> Result<u64, Malformed> {
    fields(message).try_fold(0, |last, field| {
        field.map(|field| field.number.filter(|_| field.tag == tag).unwrap_or(last))
    })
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

    fn read_field(tag: u32, request: &[u8]) -> Result<Meaning, Unsupported> {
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
            let meaning = read(&request.encode_to_vec().into(), LEVELS_USUAL);
            assert_eq!(meaning, Ok(Meaning::Operation(7, operation)));
        }
    }

    #[test]
    fn entries_that_change_nothing_in_etcd_are_harmless() {
        let alarms = [&b""[..], b"\x08\x01", b"\x08\x02\x10\x07\x18\x01"].map(|it| (10, it));
        let others =
            [3, 1011, 1012, 1013, 1102, 1106, 1107, 1202, 1302, 9900].map(|it| (it, &b""[..]));
        for (tag, request) in alarms.into_iter().chain(others) {
            assert_eq!(read_field(tag, request), Ok(Meaning::Nothing), "{tag}: {request:?}");
        }
    }

    #[test]
    fn refuses_what_the_member_lacks() {
        for (tag, request, expected) in [
            (10, &b"\x08\x01\x10\x07\x18\x01"[..], Unsupported::Alarm("NOSPACE")),
            (10, b"\x08\x01\x18\x02", Unsupported::Alarm("CORRUPT")),
            (1302, b"\x08\x01\x12\x053.6.0", Unsupported::Downgrade),
            (1300, b"\x0a\x053.8.0", Unsupported::Version("3.8.0".into())),
            (2, b"\x12\x03PUT\x1a\x04/1/a", Unsupported::V2),
            (12, b"", Unsupported::Operation(vec![12])),
            (4, b"\x0a\x7f", Unsupported::Malformed),
            (6, &nested(130), Unsupported::Depth(130)),
        ] {
            assert_eq!(read_field(tag, request), Err(expected), "{tag}");
        }
        assert_eq!(read(&Bytes::from_static(b"\xff"), 1), Err(Unsupported::Malformed));
    }

    #[test]
    fn a_change_of_users_is_harmless_only_if_it_fails_in_etcd() {
        let is_harmless = |tag, name: &[u8], exists| match read_field(tag, &field(1, name)) {
            Ok(Meaning::Auth(change)) => change.check(exists).is_ok(),
            other => panic!("{tag}: {other:?}"),
        };
        for tag in [1000, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204] {
            let adds = matches!(tag, 1100 | 1200);
            assert!(is_harmless(tag, b"a", adds) && !is_harmless(tag, b"a", !adds), "{tag}");
        }
        assert!(is_harmless(1100, b"", false));
    }

    #[test]
    fn reads_all_that_prost_reads_in_changed_entries() {
        let mut random = fastrand::Rng::with_seed(7);
        let original = [field(6, &nested(4)), field(100, b"\x08\x07")].concat();
        for _ in 0..20_000 {
            let mut data = original.clone();
            data[random.usize(..original.len())] = random.u8(..);
            let data = Bytes::from(data);
            let meaning = read(&data, LEVELS_USUAL);
            if let Ok(InternalRaftRequest { operation: Some(Operation::Txn(txn)), header }) =
                InternalRaftRequest::decode(data.clone())
            {
                let id = header.map_or(0, |header| header.id);
                assert_eq!(meaning, Ok(Meaning::Operation(id, Operation::Txn(txn))), "{data:?}");
            }
        }
    }

    #[test]
    fn reads_a_name_that_is_not_utf_8() {
        let read = read_field(1301, &field(2, &field(1, b"a\xff")));
        let Ok(Meaning::Operation(7, Operation::MemberAttributes(set))) = read else { panic!() };
        assert_eq!(set.attributes.unwrap().name, "a\u{fffd}");
    }
}
