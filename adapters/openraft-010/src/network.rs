//! The network of one group.

use crate::client::Client;
use crate::forwarder::{Forwarder, Own};
use crate::own::Members;
use crate::server::Server;
use crate::snapshots::Snapshots;
use crate::wire::Ten;
use crate::{RaftTypes, SnapshotData};
use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::{LogIndexOptionExt, Raft, RaftMetrics, RaftNetworkFactory};
use raftwire::GroupId;
use raftwire::raftpb::MessageType;
use raftwire_openraft_core::Format;
use raftwire_openraft_core::internal::{self, Coder, Link, Target};
use std::fmt;
use std::sync::Arc;

/// The network of one raft group. `D` is the `SnapshotData` of its state machine.
pub struct Network<C, D> {
    link: Arc<dyn Linked<C>>,
    group: GroupId,
    snapshots: Arc<Snapshots<D>>,
}

/// Hides the type of the link, so that the public struct `Network` needs no trait bounds.
trait Linked<C>: Send + Sync {
    fn get(self: Arc<Self>) -> Arc<Link<Ten<C>>>
    where
        C: RaftTypes;
}

impl<C: RaftTypes> Linked<C> for Link<Ten<C>> {
    fn get(self: Arc<Self>) -> Arc<Self> {
        self
    }
}

impl<C: RaftTypes, D> Network<C, D> {
    pub(crate) fn new(link: Arc<Link<Ten<C>>>) -> Self
    where
        D: SnapshotData,
    {
        Self::with(link, Snapshots::by_trait())
    }

    pub(crate) fn with(link: Arc<Link<Ten<C>>>, snapshots: Snapshots<D>) -> Self {
        Self { group: link.group, link, snapshots: Arc::new(snapshots) }
    }

    pub(crate) fn link(&self) -> Arc<Link<Ten<C>>> {
        self.link.clone().get()
    }
}

impl<C: RaftTypes, D: Send + 'static> Network<C, D> {
    /// Makes this node the replica `id`, which may differ from the id of its host. Call this on all nodes of the group.
    ///
    /// `host_of` returns the id that a replica's host has in [`HostConfig::new`](crate::HostConfig::new). A host has one replica
    /// of a group at a time. A request for an earlier replica fails, and never reaches its successor.
    ///
    /// # Panics
    ///
    /// Panics if it is called twice, or after [`serve`](Self::serve). Call it before `Raft::new`.
    #[must_use]
    pub fn with_replica<H: fmt::Display>(
        self,
        id: &C::NodeId,
        host_of: impl Fn(&C::NodeId, &C::Node) -> H + Send + Sync + 'static,
    ) -> Self {
        self.link().set_replica(id, host_of);
        self
    }

    /// Passes the requests of other nodes to `raft`. Until this call they get an error.
    ///
    /// From now on the host also follows the addresses in the membership of `raft`.
    pub fn serve<S: RaftStateMachine<C, SnapshotData = D>>(&self, raft: &Raft<C, S>) {
        let link = self.link();
        link.set_kept_entries(raft.config().max_in_snapshot_log_to_keep);
        link.serve(Server::new(link.clone(), raft.clone(), self.snapshots.clone()));
        link.host.runtime.spawn(follow_addresses(link.clone(), raft));
    }

    /// Checks a command for `Raft::client_write`, and returns it as the other nodes will decode it.
    ///
    /// Pass the returned command to `client_write`. The leader and its followers then apply the same value,
    /// even if a field has `#[serde(skip)]`.
    /// [`Forwarder::write`] already runs this check. Without it, a command that would arrive changed does not commit either,
    /// but costs an election.
    ///
    /// # Errors
    ///
    /// The format cannot encode or decode the command. `Serde` and `Postcard` also refuse a command that would arrive changed.
    pub fn check(&self, command: C::D) -> Result<C::D, crate::Error> {
        self.link().codec.commands.checked(&command)
    }

    /// Returns the [`Forwarder`] of this node. The given [`Format`] encodes the responses to writes.
    ///
    /// Call this on every node. The forwarder also passes the writes and reads of other nodes to `raft`.
    pub fn forwarder<S, F>(&self, raft: &Raft<C, S>, _format: F) -> Forwarder<C>
    where
        S: RaftStateMachine<C>,
        F: Format<C::R>,
    {
        let local = Arc::new(Own::new(raft.clone()));
        Forwarder { inner: internal::Forwarder::new(self.link(), local, Coder::of::<F>()) }
    }
}

/// Updates the host's addresses from the raft's membership, until the raft stops.
fn follow_addresses<C: RaftTypes, S: RaftStateMachine<C>>(
    link: Arc<Link<Ten<C>>>,
    raft: &Raft<C, S>,
) -> impl Future<Output = Option<()>> + use<C, S> {
    let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
    async move {
        loop {
            while !is_current(&link, &metrics.borrow_watched()) {
                metrics.changed().await.ok()?;
            }
            let (vote, membership) = {
                let now = server.borrow_watched();
                (now.vote.clone(), now.membership_config.clone())
            };
            link.learn(&Members::new(membership.membership().clone()), membership.log_id().clone());
            // openraft's metrics include the time of the last contact with the leader, so they change with each append.
            let changed = async {
                loop {
                    server.changed().await.ok()?;
                    let now = server.borrow_watched();
                    if now.vote != vote || !Arc::ptr_eq(&now.membership_config, &membership) {
                        return Some(());
                    }
                }
            };
            tokio::select! {
                changed = changed => changed?,
                () = link.new_leader() => {}
            }
        }
    }
}

fn is_current<C: RaftTypes>(link: &Link<Ten<C>>, metrics: &RaftMetrics<C>) -> bool {
    metrics.last_log_index.next_index() >= link.committed(&metrics.vote)
}

impl<C: RaftTypes, D: Send + 'static> RaftNetworkFactory<C> for Network<C, D> {
    type Network = Client<C, D>;

    async fn new_client(&mut self, target: C::NodeId, node: &C::Node) -> Client<C, D> {
        let target = Target::new(self.link(), target, node);
        Client::new(target, MessageType::APP, self.snapshots.clone())
    }

    async fn new_heartbeat_client(&mut self, target: C::NodeId, node: &C::Node) -> Client<C, D> {
        let target = Target::new(self.link(), target, node);
        Client::new(target, MessageType::HEARTBEAT, self.snapshots.clone())
    }
}

impl<C, D> Clone for Network<C, D> {
    fn clone(&self) -> Self {
        Self { link: self.link.clone(), group: self.group, snapshots: self.snapshots.clone() }
    }
}

impl<C, D> fmt::Debug for Network<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("group", &self.group).finish_non_exhaustive()
    }
}
