//! The network of one group.

use super::client::Client;
use super::forwarder::{Forwarder, OwnRaft};
use super::notices::Notices;
use super::server::Server;
use super::snapshots::{Chunks, Full, Snapshots};
use super::types::RaftTypes;
use super::wire::V09;
use crate::client::target::Target;
use crate::error::Error;
use crate::format::{Coder, Format};
use crate::group::local_node::LocalNode;
use openraft_09::impls::OneshotResponder;
use openraft_09::{LogIndexOptionExt, Raft, RaftNetworkFactory};
use std::fmt::Display;
use std::marker::PhantomData;
use std::sync::Arc;

/// The network of one raft group. `S` is its way to send snapshots.
#[derive(Clone, Debug)]
pub struct Network<C: RaftTypes, S = Chunks> {
    pub(crate) local: Arc<LocalNode<V09<C>>>,
    pipelines_notices: bool,
    snapshots: PhantomData<S>,
}

impl<C: RaftTypes> Network<C> {
    pub(crate) const fn new(local: Arc<LocalNode<V09<C>>>) -> Self {
        Self { local, pipelines_notices: false, snapshots: PhantomData }
    }

    /// Sends each snapshot as [one stream](Full) instead of in chunks.
    #[must_use]
    pub fn with_full_snapshots(self) -> Network<C, Full> {
        let Self { local, pipelines_notices, .. } = self;
        Network { local, pipelines_notices, snapshots: PhantomData }
    }
}

impl<C: RaftTypes, S: Snapshots<C>> Network<C, S> {
    /// Lets a write take one round trip instead of two when it follows another one. Call this before `Raft::new`.
    ///
    /// openraft tells each follower of a commit, and sends no entries until that notice is answered. With this setting, the
    /// network answers in place of the follower. It does so only for a request without entries, and only if the follower has
    /// accepted a request that left within the last `heartbeat_interval`.
    ///
    /// **The metric `millis_since_quorum_ack` may then be too low by up to one `heartbeat_interval`.** If you build a lease on
    /// it, shorten the lease by that time. Commits and linearizable reads still need real answers. Nodes may differ in this setting.
    #[must_use]
    pub const fn with_pipelined_notices(mut self) -> Self {
        self.pipelines_notices = true;
        self
    }

    /// Makes this node the replica `id`, which may differ from the id of its host. Call this on all nodes of the group.
    ///
    /// `host_of` returns the id that a replica's host has in [`HostConfig::new`](crate::HostConfig::new). A host has one replica
    /// of a group at a time. A request for an earlier replica fails, and never reaches its successor.
    ///
    /// # Panics
    ///
    /// Panics if it is called twice, or after [`serve`](Self::serve). Call it before `Raft::new`.
    #[must_use]
    pub fn with_replica<H: Display>(
        self,
        id: &C::NodeId,
        host_of: impl Fn(&C::NodeId, &C::Node) -> H + Send + Sync + 'static,
    ) -> Self {
        self.local.set_placement(id, host_of);
        self
    }

    /// Passes the requests of other nodes to `raft`. Until this call they get an error.
    ///
    /// From now on the host also follows the addresses in the membership of `raft`.
    pub fn serve(&self, raft: &Raft<C>) {
        let local = &self.local;
        let server = Server::<C, S>::new(local.clone(), raft.clone());
        local.serve(server, raft.config().max_in_snapshot_log_to_keep);
        local.host.runtime.spawn(follow_addresses(local.clone(), raft));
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
    pub fn check(&self, command: C::D) -> Result<C::D, Error> {
        self.local.codec.commands.checked(&command)
    }

    /// Returns the [`Forwarder`] of this node. The given [`Format`] encodes the responses to writes.
    ///
    /// Call this on every node. The forwarder also passes the writes and reads of other nodes to `raft`.
    pub fn forwarder<F: Format<C::R>>(&self, raft: &Raft<C>, _format: F) -> Forwarder<C>
    where
        C: RaftTypes<Responder = OneshotResponder<C>>,
    {
        let own_raft = Arc::new(OwnRaft::new(raft.clone()));
        Forwarder::new(self.local.clone(), own_raft, Coder::of::<F>())
    }
}

/// Updates the host's addresses from the raft's membership, until the raft stops.
fn follow_addresses<C: RaftTypes>(
    local: Arc<LocalNode<V09<C>>>,
    raft: &Raft<C>,
) -> impl Future<Output = Option<()>> + use<C> {
    let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
    async move {
        loop {
            metrics
                .wait_for(|it| it.last_log_index.next_index() >= local.committed(&it.vote))
                .await
                .ok()?;
            let membership = server.borrow_and_update().membership_config.clone();
            local.learn(membership.membership(), membership.log_id().clone());
            tokio::select! {
                changed = server.changed() => changed.ok()?,
                () = local.new_leader() => {}
            }
        }
    }
}

impl<C: RaftTypes, S: Snapshots<C>> RaftNetworkFactory<C> for Network<C, S> {
    type Network = Client<C, S>;

    async fn new_client(&mut self, target: C::NodeId, node: &C::Node) -> Client<C, S> {
        let notices = Notices::new(self.pipelines_notices);
        Client::new(Target::new(self.local.clone(), target, node), notices)
    }
}
