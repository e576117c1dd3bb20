//! Finds the host and the address of each node of a group, from its memberships.

use super::local_node::{LocalNode, Refuser};
use super::placement::{Placement, Route, inbox, number};
use crate::host::directory::Unban;
use crate::mutex::lock;
use crate::wire::id::{member, member_of};
use crate::wire::release::Release;
use raftwire::MemberId;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

impl<R: Release> LocalNode<R> {
    /// Gives this node an id that differs from the id of its host.
    ///
    /// # Panics
    ///
    /// Panics if the node has a placement already, or serves a raft.
    pub(crate) fn set_placement<H: Display>(
        self: &Arc<Self>,
        id: &R::Id,
        host_of: impl Fn(&R::Id, &R::Node) -> H + Send + Sync + 'static,
    ) {
        let (Self { host, group, .. }, inbox) = (&**self, inbox(self.group, id));
        let host_of = Box::new(move |id: &R::Id, node: &R::Node| member_of(&host_of(id, node)));
        let placement = Placement { own: member(id), inbox, host_of, routes: Mutex::default() };
        let is_set = !self.is_served.load(Relaxed) && self.placement.set(placement).is_ok();
        assert!(is_set, "call with_replica only once, and before Raft::new");
        if let Some(group) = lock(&host.groups.all).get_mut(group) {
            group.inbox = inbox;
        }
        lock(&host.groups.inboxes).insert(inbox, *group);
        host.router.insert(inbox, Arc::new(Refuser::until_served(self.clone())));
        let refusal = "its group has replicas: call Network::with_replica on all nodes";
        host.router.insert(*group, Arc::new(Refuser { local: self.clone(), refusal }));
    }

    /// Takes a current membership, and the id of its entry.
    pub(crate) fn learn(&self, membership: &R::Membership, log_id: Option<R::LogId>) {
        lock(&self.recent).followers = R::nodes(membership).count().saturating_sub(1);
        let routes: BTreeMap<_, _> = R::nodes(membership)
            .map(|(id, node)| (id.clone(), self.learn_node(id, node, true)))
            .collect();
        let last = lock(&self.membership).replace(log_id.clone());
        let unban = match R::voters(membership) {
            _ if last.is_none_or(|last| last == log_id) => Unban::None,
            [_] => Unban::All,
            _ => Unban::Added,
        };
        let hosts: Vec<_> = routes.values().map(|route| route.host).collect();
        let is_voter = |id: &R::Id| R::voters(membership).iter().any(|voters| voters.contains(id));
        let voters = || routes.iter().filter(|(id, _)| is_voter(id));
        let voting: Vec<_> = voters().map(|(_, route)| route.host).collect();
        self.host.directory.follow(self.group, &hosts, &voting, unban);
        *lock(&self.voters) = voting;
        // A voter that has restarted dials the others, so that its leader finds it before the election timeout.
        // If there are many, the transport keeps connections only with those that need them.
        if voters().any(|(id, _)| member(id) == self.own()) {
            for (id, route) in voters().filter(|(_, it)| !self.host.transport.is_banned(it.host)) {
                // A call to the node reports the error.
                let _ = self.dial(id, route.host);
            }
        }
        if let Some(placement) = self.placement.get() {
            *lock(&placement.routes) = routes;
        }
    }

    /// Records the address of a node's host. Without `is_newer`, only the group's first address counts.
    pub(crate) fn learn_node(&self, id: &R::Id, node: &R::Node, is_newer: bool) -> Route {
        let (Self { host, group, .. }, address) = (self, self.codec.address(node));
        let Some(placement) = self.placement.get() else {
            host.directory.learn(*group, id, &address, is_newer);
            return Route { host: member(id), inbox: *group };
        };
        let route = Route { host: (placement.host_of)(id, node), inbox: inbox(*group, id) };
        host.directory.learn(*group, &number(route.host), &address, is_newer);
        lock(&host.groups.inboxes).insert(route.inbox, *group);
        route
    }

    /// Makes a peer of the host of a node.
    pub(crate) fn dial(&self, id: &R::Id, host: MemberId) -> Result<(), String> {
        match self.placement.get() {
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
        let Some(placement) = self.placement.get() else {
            return Ok(Route { host: host.directory.reach(id)?, inbox: *group });
        };
        if member(id) == placement.own {
            return Ok(Route { host: host.id, inbox: placement.inbox });
        }
        // A node that lags behind may lack the leader in its membership. A wrong host would refuse the call.
        let followed = || Some(Route { host: self.followed()?, inbox: inbox(*group, id) });
        let route = lock(&placement.routes).get(id).copied().or_else(followed);
        let route = route.ok_or("no membership names its host")?;
        host.directory.reach(&number(route.host))?;
        Ok(route)
    }
}
