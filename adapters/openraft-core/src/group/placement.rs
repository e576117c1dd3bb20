//! Nodes whose id differs from that of their host.
//!
//! Each such node takes its requests in a group of the transport that is only its own: its inbox. So a request for a replaced
//! node finds no handler, and cannot reach the successor. Answers travel in the raft's group, and their call number is unique.

use crate::wire::id::{member_id, member_of};
use crate::wire::release::{AppTypes, Release};
use raftwire::{GroupId, MemberId};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Mutex;

type HostOf<R> = dyn Fn(&<R as AppTypes>::Id, &<R as Release>::Node) -> MemberId + Send + Sync;

/// The id of this node, and the hosts of the others. `Network::with_replica` sets it.
pub(crate) struct Placement<R: Release> {
    /// The id of this node, as a member.
    pub(super) own: MemberId,
    pub(crate) inbox: GroupId,
    pub(super) host_of: Box<HostOf<R>>,
    /// The nodes of the current membership.
    pub(super) routes: Mutex<BTreeMap<R::Id, Route>>,
}

/// Where the requests for a node go.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) host: MemberId,
    pub(crate) inbox: GroupId,
}

pub(super) fn inbox(group: GroupId, node: &impl Display) -> GroupId {
    GroupId(member_of(&format_args!("{}/{node}", group.0)).0)
}

/// Returns a numeric id that is this member.
pub(super) const fn number(member: MemberId) -> u64 {
    member_id(member.0).0
}
