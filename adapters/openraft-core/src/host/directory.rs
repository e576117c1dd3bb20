//! Tells the transport what the memberships of all groups say: which nodes there are, and at which addresses.

use super::names::{Name, Names};
use crate::error::ErrorKind;
use crate::mutex::lock;
use crate::wire::id::{NodeId, member};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerUrl, Transport, TransportError};
use raftwire::{GroupId, MemberId};
use std::any::Any;
use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

/// How many addresses of one node are tried while groups disagree on it.
const URLS_MAX: usize = 4;

const NO_ADDRESS: &str = "no membership has its address: call Host::add_node";

/// Why the transport has no usable address for a node.
#[derive(Clone, Debug)]
pub(crate) struct NoRoute {
    pub(crate) kind: ErrorKind,
    pub(crate) reason: String,
}

impl NoRoute {
    fn address(reason: impl Into<String>) -> Self {
        Self { kind: ErrorKind::Address, reason: reason.into() }
    }
}

impl From<TransportError> for NoRoute {
    fn from(error: TransportError) -> Self {
        let kind = match error {
            TransportError::Stopped => ErrorKind::Stopped,
            _ => ErrorKind::Address,
        };
        Self { kind, reason: error.to_string() }
    }
}

impl From<NoRoute> for String {
    fn from(fault: NoRoute) -> Self {
        fault.reason
    }
}

#[derive(Debug)]
pub(crate) struct Directory {
    transport: Transport<Message>,
    local: MemberId,
    has_tls: bool,
    /// Whether the transport accepts addresses with and without TLS.
    allows_both: bool,
    nodes: Mutex<HashMap<MemberId, KnownNode>>,
    names: Names,
}

#[derive(Debug)]
struct KnownNode {
    id: Box<dyn Any + Send>,
    _name: Option<Name>,
    /// The address that each group has for the node.
    named: HashMap<GroupId, String>,
    /// The groups whose membership has the node, and whether this host belongs to them too.
    groups: HashMap<GroupId, bool>,
    /// The groups in which both the node and this host vote.
    votes_in: HashSet<GroupId>,
    /// The groups that have named an address, and are about to report their membership.
    unreported: HashSet<GroupId>,
    /// How many clients of openraft call the node. A leader replicates to a removed node until the removal is committed.
    clients: usize,
    /// Whether the application has named the node with `add_node`.
    is_added: bool,
    urls: Vec<PeerUrl>,
    /// Why the last address cannot be used.
    fault: Option<NoRoute>,
    /// Whether the transport got `urls` for a call. It then ignores the address in the node's requests.
    is_remote: bool,
    change: AddressChange,
}

impl KnownNode {
    /// Whether this host and the node are members of the same group.
    ///
    /// An open client of openraft is not enough, because 0.9 keeps its clients after it loses the leadership.
    fn is_needed(&self) -> bool {
        self.groups.values().any(|is_shared| *is_shared)
    }

    /// Records why the address cannot be used. It warns once, because the transport never dials such an address.
    fn set_fault(&mut self, member: MemberId, fault: Option<NoRoute>) {
        if let (None, Some(NoRoute { kind: ErrorKind::Address, reason })) = (&self.fault, &fault) {
            tracing::warn!(peer = member.0, ?reason, "cannot use the address of a node");
        }
        self.fault = fault;
    }

    fn leave_old_addresses(&mut self) {
        self.urls.clear();
        self.change = AddressChange::Move;
    }
}

/// The change of address that the transport has not been given yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AddressChange {
    None,
    Address,
    /// The node has left its old addresses.
    Move,
}

/// Which banned nodes may connect again when a membership names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unban {
    /// None of them. The membership is not new, so it may be older than the ban.
    None,
    /// Only those that it adds, because a joint membership still names the voters that are leaving.
    Added,
    All,
}

/// Reads `HOST:PORT` or a URL.
pub(crate) fn parse(address: &str, has_tls: bool) -> Result<PeerUrl, String> {
    PeerUrl::from_address(address, has_tls).map_err(|error| match address.rsplit_once('@') {
        // The part before the host may have a password.
        Some((_, host)) => format!("the address of {host:?} has a user: remove it, and the @"),
        None => format!("address {address:?}: {error}"),
    })
}

impl Directory {
    pub(crate) fn new(
        transport: Transport<Message>,
        local: MemberId,
        has_tls: bool,
        allows_both: bool,
        names: Names,
    ) -> Self {
        Self { transport, local, has_tls, allows_both, nodes: Mutex::default(), names }
    }

    /// Calls `visit` with the record of a node. Fails if another node has the same member id.
    fn with<I: NodeId, T>(
        &self,
        node: &I,
        visit: impl FnOnce(MemberId, &mut KnownNode) -> Result<T, NoRoute>,
    ) -> Result<T, NoRoute> {
        let (mut nodes, member) = (lock(&self.nodes), member(node));
        let known = nodes.entry(member).or_insert_with(|| KnownNode {
            id: Box::new(node.clone()),
            _name: self.names.add(member, node),
            named: HashMap::new(),
            groups: HashMap::new(),
            votes_in: HashSet::new(),
            unreported: HashSet::new(),
            clients: 0,
            is_added: false,
            urls: Vec::new(),
            fault: None,
            is_remote: false,
            change: AddressChange::None,
        });
        // Groups may have different types for the same id.
        match known.id.downcast_ref::<I>().filter(|other| *other != node) {
            Some(other) => Err(NoRoute::address(format!(
                "the ids {other:?} and {node:?} are both member {member}: \
                 change one of them, or display them differently"
            ))),
            None => visit(member, known),
        }
    }

    /// Replaces all addresses of a node by the one that the application names.
    pub(crate) fn set<I: NodeId>(&self, node: &I, address: &str) -> Result<(), NoRoute> {
        self.with(node, |member, known| {
            known.is_added = true;
            known.leave_old_addresses();
            self.add_address(member, known, address);
            self.lift_ban(member, known);
            self.update_peer(member, known)
        })
    }

    /// Records the address that `group` has for a node. Without `is_newer`, only the group's first address counts.
    ///
    /// A change within a group means that the node has moved. The first address of a group may be older or newer than that of
    /// the other groups, so the transport tries both.
    pub(crate) fn learn<I: NodeId>(&self, group: GroupId, node: &I, address: &str, is_newer: bool) {
        // A call to the node reports the error.
        let _ = self.with(node, |member, known| {
            known.unreported.insert(group);
            let is_changed = known.named.get(&group).is_none_or(|old| is_newer && old != address);
            // A node without an address, such as `EmptyNode`, leaves it to the application.
            if is_changed && !address.is_empty() {
                if known.named.insert(group, address.to_owned()).is_some() {
                    known.leave_old_addresses();
                }
                self.add_address(member, known, address);
            }
            self.update_peer(member, known)
        });
    }

    fn add_address(&self, member: MemberId, known: &mut KnownNode, address: &str) {
        match parse(address, self.has_tls) {
            Ok(url) if !known.urls.contains(&url) => {
                known.urls.truncate(URLS_MAX - 1);
                known.urls.insert(0, url);
                (known.fault, known.change) = (None, known.change.max(AddressChange::Address));
            }
            Err(fault) if known.urls.is_empty() => {
                known.set_fault(member, Some(NoRoute::address(fault)))
            }
            _ => {}
        }
        // A wrong address in one group must not cut off the others.
        let fits = |url: &PeerUrl| self.allows_both || url.is_tls() == self.has_tls;
        if known.urls.iter().any(fits) {
            known.urls.retain(fits);
        }
        if known.is_remote && self.transport.peer(member).is_none() {
            self.set_remote(member, known);
        }
    }

    fn update_peer(&self, member: MemberId, known: &mut KnownNode) -> Result<(), NoRoute> {
        self.transport.peer(member).map_or(Ok(()), |_| self.set_peer(member, known))
    }

    /// Makes a peer of a node, if it has an address.
    pub(crate) fn dial<I: NodeId>(&self, node: &I) -> Result<(), NoRoute> {
        self.with(node, |member, known| match member {
            _ if member == self.local => Err(NoRoute::address(format!(
                "the id {node:?} is member {member}, which is this host"
            ))),
            _ if self.lacks_address(member, known) => Err(NoRoute::address(NO_ADDRESS)),
            _ => self.set_peer(member, known),
        })
    }

    /// Prepares a call to a node. It opens no streams, because the node may not know this one.
    pub(crate) fn reach<I: NodeId>(&self, node: &I) -> Result<MemberId, NoRoute> {
        self.with(node, |member, known| {
            if member == self.local {
                return Ok(member);
            }
            // The transport forgets a node that no group needs.
            let may_be_unknown = !known.is_remote || !known.is_needed();
            if may_be_unknown && !known.urls.is_empty() && !self.transport.is_banned(member) {
                self.set_remote(member, known);
                if !known.is_needed() && !known.is_added {
                    self.tell_need(member, known);
                }
            }
            match &known.fault {
                Some(fault) => Err(fault.clone()),
                None if self.lacks_address(member, known) => Err(NoRoute::address(NO_ADDRESS)),
                None => Ok(member),
            }
        })
    }

    fn set_remote(&self, member: MemberId, known: &mut KnownNode) {
        known.is_remote = true;
        if !known.urls.is_empty() {
            let added = self.transport.add_remote(member, &known.urls);
            known.set_fault(member, added.err().map(NoRoute::from));
        }
    }

    fn lacks_address(&self, member: MemberId, known: &KnownNode) -> bool {
        known.urls.is_empty() && known.fault.is_none() && self.transport.peer(member).is_none()
    }

    fn set_peer(&self, member: MemberId, known: &mut KnownNode) -> Result<(), NoRoute> {
        let is_peer = self.transport.peer(member).is_some();
        let set = match std::mem::replace(&mut known.change, AddressChange::None) {
            _ if known.urls.is_empty() => None,
            AddressChange::None if is_peer => None,
            // The address that a leader has announced may be the right one, so its streams must stay.
            AddressChange::Address if is_peer => {
                Some(self.transport.update_peer(member, &known.urls))
            }
            _ => Some(self.transport.set_peer(member, &known.urls)),
        };
        if let Some(set) = set {
            known.set_fault(member, set.err().map(NoRoute::from));
            self.transport.set_watched(member, !known.votes_in.is_empty());
        }
        let Some(fault) = &known.fault else { return Ok(()) };
        // The node has left its old address, even if the new one is wrong.
        let _ = self.transport.update_peer(member, &[]);
        known.change = AddressChange::Move;
        Err(fault.clone())
    }

    /// Returns why the address of a node cannot be used.
    pub(crate) fn fault(&self, member: MemberId) -> Option<String> {
        lock(&self.nodes).get(&member)?.fault.clone().map(String::from)
    }

    /// Counts a new client of a node, or one that has ended.
    pub(crate) fn count_client(&self, member: MemberId, is_new: bool) {
        if let Some(known) = lock(&self.nodes).get_mut(&member) {
            if is_new {
                known.clients += 1;
            } else {
                known.clients = known.clients.saturating_sub(1);
                self.tell_need(member, known);
            }
        }
    }

    /// Takes the hosts of a group's membership, and those of its voters. Those that no group needs any more are forgotten.
    pub(crate) fn follow(
        &self,
        group: GroupId,
        hosts: &[MemberId],
        voters: &[MemberId],
        unban: Unban,
    ) {
        let (is_shared, votes) = (hosts.contains(&self.local), voters.contains(&self.local));
        lock(&self.nodes).retain(|&member, known| {
            match votes && voters.contains(&member) {
                true => known.votes_in.insert(group),
                false => known.votes_in.remove(&group),
            };
            let is_named = hosts.contains(&member);
            let before = match is_named {
                true => known.groups.insert(group, is_shared),
                false => known.groups.remove(&group),
            };
            let unban = unban == Unban::All || (unban == Unban::Added && before.is_none());
            if is_named && unban {
                self.lift_ban(member, known);
            }
            if is_named || before.is_some() {
                self.tell_need(member, known);
            }
            let is_kept = known.is_added || known.clients > 0 || !known.groups.is_empty();
            known.unreported.remove(&group);
            // While the transport has the node, a new address must count as a move.
            is_kept || !known.unreported.is_empty() || self.transport.peer(member).is_some()
        });
    }

    fn lift_ban(&self, member: MemberId, known: &mut KnownNode) {
        match self.transport.is_banned(member) {
            false => {}
            true if known.urls.is_empty() => self.transport.forget_peer(member),
            // The transport then remembers the address of the banned process, which may still run.
            true => self.set_remote(member, known),
        }
    }

    fn tell_need(&self, member: MemberId, known: &mut KnownNode) {
        known.is_remote &= known.is_needed();
        self.transport.set_named(member, known.is_needed());
        self.transport.set_watched(member, !known.votes_in.is_empty());
    }

    pub(crate) fn forget(&self, group: GroupId) {
        self.follow(group, &[], &[], Unban::None);
        lock(&self.nodes).values_mut().for_each(|known| drop(known.named.remove(&group)));
    }
}
