//! The tags of the fields of an entry. Source: etcd `api/etcdserverpb/raft_internal.proto`.
//!
//! For a new tag, also decide whether it belongs in `may_commit_early`, `lease_effect` and `is_slow_with`.

/// A whole request in the format of the v2 API.
pub(crate) const V2: u32 = 2;
pub(crate) const PUT: u32 = 4;
pub(crate) const DELETE_RANGE: u32 = 5;
pub(crate) const TXN: u32 = 6;
pub(crate) const COMPACTION: u32 = 7;
pub(crate) const LEASE_GRANT: u32 = 8;
pub(crate) const LEASE_REVOKE: u32 = 9;
pub(crate) const ALARM: u32 = 10;
pub(crate) const LEASE_CHECKPOINT: u32 = 11;
pub(crate) const HEADER: u32 = 100;
pub(crate) const ENABLE: u32 = 1000;
pub(crate) const DISABLE: u32 = 1011;
pub(crate) const LOG_IN: u32 = 1012;
pub(crate) const ADD_USER: u32 = 1100;
pub(crate) const DELETE_USER: u32 = 1101;
pub(crate) const CHANGE_PASSWORD: u32 = 1103;
pub(crate) const GRANT_ROLE: u32 = 1104;
pub(crate) const REVOKE_ROLE: u32 = 1105;
pub(crate) const ADD_ROLE: u32 = 1200;
pub(crate) const DELETE_ROLE: u32 = 1201;
pub(crate) const GRANT_PERMISSION: u32 = 1203;
pub(crate) const REVOKE_PERMISSION: u32 = 1204;
pub(crate) const CLUSTER_VERSION: u32 = 1300;
pub(crate) const MEMBER_ATTRIBUTES: u32 = 1301;
pub(crate) const DOWNGRADE: u32 = 1302;
/// The requests that change nothing: a range, reads of users and roles, and the test of downgrades.
pub(crate) const READS: [u32; 7] = [3, 1013, 1102, 1106, 1107, 1202, 9900];

/// Converts a tag from the wire.
///
/// One that is too large becomes 0, which no field has.
pub(super) fn narrow(tag: u64) -> u32 {
    tag.try_into().unwrap_or(0)
}
