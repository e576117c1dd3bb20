//! The network of a cluster in which only some nodes have raftwire.

use super::client::Client;
use super::network::Network;
use super::snapshots::{Chunks, Snapshots};
use super::types::RaftTypes;
use super::wire::{self, RpcError};
use crate::client::switch::Switch;
use openraft_09::error::{
    Fatal, InstallSnapshotError, RaftError, ReplicationClosed, StreamingError,
};
use openraft_09::network::{Backoff, RPCOption, RaftNetwork};
use openraft_09::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft_09::{RPCTypes, RaftNetworkFactory, Snapshot, Vote};
use std::sync::Arc;
use tokio::sync::Mutex;

/// A [`Network`] together with the application's old network `O`. [`Network::with_old`] creates it.
#[derive(Debug)]
pub struct MixedNetwork<C: RaftTypes, O, S = Chunks> {
    new: Network<C, S>,
    old: Arc<Mutex<O>>,
}

/// Sends the requests for one node over raftwire, or through the old client `N`.
#[derive(Debug)]
pub struct MixedClient<C: RaftTypes, N, S = Chunks> {
    new: Client<C, S>,
    switch: Switch<N>,
}

impl<C: RaftTypes, S: Snapshots<C> + Clone> Network<C, S> {
    /// Returns a network for `Raft::new` that uses raftwire with each node that speaks it, and `old` with the others.
    ///
    /// So a running cluster can switch node by node, and go back. Keep serving the old network until the last node has switched.
    /// A node that refuses the secret or the certificate does not count as using the old network.
    /// While the leader uses the old network, a [`Forwarder`](super::Forwarder)
    /// fails at once: see [`Error::is_old_peer`](crate::Error::is_old_peer).
    ///
    /// Call this before the host has its first raft. `old` creates clients only for old nodes.
    /// The host must be able to dial the address of each node, also of an old one: it has no path, and `https` needs TLS.
    #[must_use]
    pub fn with_old<O: RaftNetworkFactory<C>>(&self, old: O) -> MixedNetwork<C, O, S> {
        self.local.host.detect_old_peers();
        MixedNetwork { new: self.clone(), old: Arc::new(Mutex::new(old)) }
    }
}

impl<C: RaftTypes, O: RaftNetworkFactory<C>, S: Snapshots<C>> RaftNetworkFactory<C>
    for MixedNetwork<C, O, S>
{
    type Network = MixedClient<C, O::Network, S>;

    async fn new_client(&mut self, target: C::NodeId, node: &C::Node) -> Self::Network {
        let parts = (self.old.clone(), target.clone(), node.clone());
        let mut switch = Switch::new(move || {
            let (old, target, node) = parts.clone();
            Box::pin(async move { old.lock().await.new_client(target, &node).await })
        });
        let new = self.new.new_client(target, node).await;
        switch.prepare(&new.target).await;
        MixedClient { new, switch }
    }
}

impl<C: RaftTypes, N: RaftNetwork<C>, S: Snapshots<C>> RaftNetwork<C> for MixedClient<C, N, S> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<C::NodeId>, RpcError<C, RaftError<C::NodeId>>> {
        match self.switch.choose(&self.new.target, option.hard_ttl()).await {
            Ok(Some(old)) => {
                self.new.appends.abandon();
                old.append_entries(request, option).await
            }
            Ok(None) => self.new.append_entries(request, option).await,
            Err(fault) => Err(wire::error(RPCTypes::AppendEntries, fault)),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C::NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<C::NodeId>, RpcError<C, RaftError<C::NodeId>>> {
        let target = &self.new.target;
        match self.switch.choose(target, option.hard_ttl()).await {
            Ok(Some(old)) => {
                target.local.watch_vote(request.vote.clone(), old.vote(request, option)).await
            }
            Ok(None) => self.new.vote(request, option).await,
            Err(fault) => Err(wire::error(RPCTypes::Vote, fault)),
        }
    }

    #[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
    async fn install_snapshot(
        &mut self,
        chunk: InstallSnapshotRequest<C>,
        option: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<C::NodeId>,
        RpcError<C, RaftError<C::NodeId, InstallSnapshotError>>,
    > {
        match self.switch.choose(&self.new.target, option.hard_ttl()).await {
            Ok(Some(old)) => old.install_snapshot(chunk, option).await,
            Ok(None) => self.new.install_snapshot(chunk, option).await,
            Err(fault) => Err(wire::error(RPCTypes::InstallSnapshot, fault)),
        }
    }

    /// All chunks take the same network. If the node changes its network, the transfer fails and openraft begins it again.
    async fn full_snapshot(
        &mut self,
        vote: Vote<C::NodeId>,
        snapshot: Snapshot<C>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C::NodeId>, StreamingError<C, Fatal<C::NodeId>>> {
        let failed =
            |fault| wire::error::<_, StreamingError<_, _>>(RPCTypes::InstallSnapshot, fault);
        let old = self.switch.choose(&self.new.target, option.hard_ttl()).await.map_err(failed)?;
        let switched = self.new.target.switched(old.is_some());
        let send = async {
            match old {
                Some(old) => old.full_snapshot(vote, snapshot, cancel, option).await,
                None => self.new.full_snapshot(vote, snapshot, cancel, option).await,
            }
        };
        tokio::select! {
            biased;
            fault = switched => Err(failed(fault)),
            sent = send => sent,
        }
    }

    fn backoff(&self) -> Backoff {
        self.switch.old().map_or_else(|| self.new.backoff(), N::backoff)
    }
}
