//! Nodes whose id differs from that of their host.
//!
//! Each replica takes its requests in a group of the transport that is only its own: its inbox. So a request for a replaced
//! replica finds no handler, and cannot reach the successor. Answers travel in the raft's group, and their call number is unique.

use super::link::{Idle, Link};
use crate::format::BoxError;
use crate::host::directory::Lifts;
use crate::mutex::lock;
use crate::wire::id::{member, member_id, member_of};
use crate::wire::release::Release;
use raftwire::raftpb::Message;
use raftwire::{GroupId, MemberId};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

type HostOf<R> = dyn Fn(&<R as Release>::Id, &<R as Release>::Node) -> MemberId + Send + Sync;

/// The replica of this host in one group.
pub(crate) struct Replica<R: Release> {
    /// The member that its id would be.
    own: MemberId,
    pub(crate) inbox: GroupId,
    host_of: Box<HostOf<R>>,
    /// The replicas of the current membership.
    routes: Mutex<BTreeMap<R::Id, Route>>,
}

/// Where the requests for a node go.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub(crate) host: MemberId,
    pub(crate) inbox: GroupId,
}

impl<R: Release> Link<R> {
    /// # Panics
    ///
    /// Panics if the link has a replica already, or serves a raft.
    pub fn set_replica<H: Display>(
        self: &Arc<Self>,
        id: &R::Id,
        host_of: impl Fn(&R::Id, &R::Node) -> H + Send + Sync + 'static,
    ) {
        let (Self { host, group, .. }, inbox) = (&**self, inbox(self.group, id));
        let host_of = Box::new(move |id: &R::Id, node: &R::Node| member_of(&host_of(id, node)));
        let replica = Replica { own: member(id), inbox, host_of, routes: Mutex::default() };
        let is_set = !self.is_served.load(Relaxed) && self.replica.set(replica).is_ok();
        assert!(is_set, "call with_replica only once, and before Raft::new");
        if let Some(group) = lock(&host.groups.all).get_mut(group) {
            group.inbox = inbox;
        }
        lock(&host.groups.inboxes).insert(inbox, *group);
        host.router.insert(inbox, Arc::new(Idle::until_served(self.clone())));
        let refusal = "its group has replicas: call Network::with_replica on all nodes";
        host.router.insert(*group, Arc::new(Idle { link: self.clone(), refusal }));
    }

    /// Returns the id of this node, as a member.
    pub(crate) fn own(&self) -> MemberId {
        self.replica.get().map_or(self.host.id, |replica| replica.own)
    }

    /// Takes a current membership, and the id of its entry.
    pub fn learn(&self, membership: &R::Membership, log_id: Option<R::LogId>) {
        lock(&self.recent).followers = R::nodes(membership).count().saturating_sub(1);
        let routes: BTreeMap<_, _> = R::nodes(membership)
            .map(|(id, node)| (id.clone(), self.learn_node(id, node, true)))
            .collect();
        let last = lock(&self.membership).replace(log_id.clone());
        let lifts = match R::voters(membership) {
            _ if last.is_none_or(|last| last == log_id) => Lifts::None,
            [_] => Lifts::All,
            _ => Lifts::Added,
        };
        let hosts: Vec<_> = routes.values().map(|route| route.host).collect();
        let is_voter = |id: &R::Id| R::voters(membership).iter().any(|voters| voters.contains(id));
        let voters = || routes.iter().filter(|(id, _)| is_voter(id));
        let voting: Vec<_> = voters().map(|(_, route)| route.host).collect();
        self.host.directory.follow(self.group, &hosts, &voting, lifts);
        *lock(&self.voters) = voting;
        // A voter that has restarted dials the others, so that its leader finds it before the election timeout.
        // If there are many, the transport keeps connections only with those that need them.
        if voters().any(|(id, _)| member(id) == self.own()) {
            for (id, route) in voters().filter(|(_, it)| !self.host.transport.is_banned(it.host)) {
                // A call to the node reports the error.
                let _ = self.dial(id, route.host);
            }
        }
        if let Some(replica) = self.replica.get() {
            *lock(&replica.routes) = routes;
        }
    }

    /// Records the address of a node's host. Without `is_newer`, only the group's first address counts.
    pub(crate) fn learn_node(&self, id: &R::Id, node: &R::Node, is_newer: bool) -> Route {
        let (Self { host, group, .. }, address) = (self, self.codec.address(node));
        let Some(replica) = self.replica.get() else {
            host.directory.learn(*group, id, &address, is_newer);
            return Route { host: member(id), inbox: *group };
        };
        let route = Route { host: (replica.host_of)(id, node), inbox: inbox(*group, id) };
        host.directory.learn(*group, &number(route.host), &address, is_newer);
        lock(&host.groups.inboxes).insert(route.inbox, *group);
        route
    }

    /// Makes a peer of the host of a node.
    pub(crate) fn dial(&self, id: &R::Id, host: MemberId) -> Result<(), String> {
        match self.replica.get() {
            Some(_) if host == self.host.id => {
                Err("it is on this host, which has another replica of the group".to_owned())
            }
            Some(_) => Ok(self.host.directory.dial(&number(host))?),
            None => Ok(self.host.directory.dial(id)?),
        }
    }

    /// Prepares a call to the leader.
    pub(crate) fn reach_leader(&self, id: &R::Id) -> Result<Route, String> {
        let Self { host, group, .. } = self;
        let Some(replica) = self.replica.get() else {
            return Ok(Route { host: host.directory.reach(id)?, inbox: *group });
        };
        if member(id) == replica.own {
            return Ok(Route { host: host.id, inbox: replica.inbox });
        }
        // A node that lags behind may lack the leader in its membership. A wrong host would refuse the call.
        let followed = || Some(Route { host: self.followed()?, inbox: inbox(*group, id) });
        let route = lock(&replica.routes).get(id).copied().or_else(followed);
        let route = route.ok_or("no membership names its host")?;
        host.directory.reach(&number(route.host))?;
        Ok(route)
    }

    /// Gives a request the number of its call, and the replica that sends it.
    pub(crate) fn label(&self, request: &mut Message, call: u64) {
        request.to = MemberId(call);
        // An append without a context has its leader in this field already.
        if let Some(replica) = self.replica.get().filter(|_| request.context.is_some()) {
            request.from = MemberId(number(replica.own));
        }
    }

    /// Returns the node that the vote in a request of `peer` must name, as a member.
    ///
    /// The membership cannot tell which host may speak for a replica, because a new or lagging node lacks the current one.
    pub fn sender(&self, peer: MemberId, request: &Message) -> Result<MemberId, BoxError> {
        match (self.replica.get(), member_id(request.from.0)) {
            (None, _) => Ok(peer),
            (Some(replica), sender) if sender != replica.own => Ok(sender),
            _ => Err(format!("member {peer} speaks for this replica: give each its own id").into()),
        }
    }
}

fn inbox(group: GroupId, replica: &impl Display) -> GroupId {
    GroupId(member_of(&format_args!("{}/{replica}", group.0)).0)
}

/// Returns a numeric id that is this member.
const fn number(member: MemberId) -> u64 {
    member_id(member.0).0
}
