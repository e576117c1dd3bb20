//! The network of a cluster in which only some nodes have raftwire.
//!
//! openraft cancels no request, and the old network may wait for ever for a process that has ended. So each request fails
//! when its node changes the network.

use super::bounds::RaftTypes;
use super::client::Client;
use super::network::Network;
use super::release::V010;
use super::wire::rpc_error;
use crate::client::switch::Switch;
use crate::client::target::Target;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft_010::base::{BoxFuture, BoxStream};
use openraft_010::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft_010::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkV2,
};
use openraft_010::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft_010::type_config::alias::SnapshotOf;
use openraft_010::{RPCTypes, RaftNetworkFactory};
use std::sync::Arc;
use std::task::Poll;
use tokio::sync::Mutex;

/// A [`Network`] together with the application's old network `O`. [`Network::with_old`] creates it.
#[derive(Debug)]
pub struct MixedNetwork<C, D, O> {
    new: Network<C, D>,
    old: Arc<Mutex<O>>,
}

/// Sends the requests for one node over raftwire, or through the old client `N`.
#[derive(Debug)]
pub struct MixedClient<C: RaftTypes, D, N> {
    target: Target<V010<C>>,
    new: Client<C, D>,
    switch: Switch<N>,
}

impl<C: RaftTypes, D> Network<C, D> {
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
    pub fn with_old<O>(&self, old: O) -> MixedNetwork<C, D, O>
    where
        O: RaftNetworkFactory<C, Network: NetSnapshot<C, SnapshotData = D>>,
    {
        self.local().host.detect_old_peers();
        MixedNetwork { new: self.clone(), old: Arc::new(Mutex::new(old)) }
    }
}

/// Defines methods of the factory. Each calls the method of the same name in both networks.
macro_rules! create_clients {
    ($($method:ident),*) => {$(
        async fn $method(&mut self, target: C::NodeId, node: &C::Node) -> Self::Network {
            let parts = (self.old.clone(), target.clone(), node.clone());
            let mut switch = Switch::new(move || {
                let (old, target, node) = parts.clone();
                Box::pin(async move { old.lock().await.$method(target, &node).await })
            });
            let new = self.new.$method(target.clone(), node).await;
            let target = Target::new(self.new.local(), target, node);
            switch.prepare(&target).await;
            MixedClient { target, new, switch }
        }
    )*};
}

impl<C: RaftTypes, D: Send + 'static, O> RaftNetworkFactory<C> for MixedNetwork<C, D, O>
where
    O: RaftNetworkFactory<C, Network: NetSnapshot<C, SnapshotData = D>>,
{
    type Network = MixedClient<C, D, O::Network>;

    create_clients!(new_client, new_heartbeat_client, new_snapshot_client);
}

/// Calls a method of the client that fits the node. Returns its result, and the future that ends when the node switches.
macro_rules! send {
    ($client:ident.$method:ident($($argument:ident),*; $option:ident), $action:ident) => {{
        let (target, failed) = (&$client.target, |it| rpc_error::<C>(RPCTypes::$action, it));
        let old = $client.switch.choose(target, $option.soft_ttl()).await.map_err(failed)?;
        let mut switched = Box::pin(target.switched(old.is_some()).map(failed));
        let sent = match old {
            Some(old) => old.$method($($argument,)* $option).left_future(),
            None => RaftNetworkV2::$method(&mut $client.new, $($argument,)* $option).right_future(),
        };
        tokio::select! {
            biased;
            error = &mut switched => return Err(error.into()),
            result = sent => (result, switched),
        }
    }};
}

impl<C: RaftTypes, D: Send + 'static, N> RaftNetworkV2<C> for MixedClient<C, D, N>
where
    N: NetBackoff<C> + NetStreamAppend<C> + NetVote<C> + NetTransferLeader<C>,
    N: NetSnapshot<C, SnapshotData = D>,
{
    type SnapshotData = D;

    /// An old network need not have this method, so the request takes a stream.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let none = rpc_error(RPCTypes::AppendEntries, self.target.broken("no answer"));
        let results = NetStreamAppend::stream_append(self, stream::iter([request]), option).await?;
        results.fold(Err(none), async |_, result| result).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let (results, switched) = send!(self.stream_append(input; option), AppendEntries);
            Ok(until_error(results?, switched))
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let (local, vote) = (self.target.local.clone(), request.vote.clone());
        local.watch_vote(vote, async { send!(self.vote(request; option), Vote).0 }).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        send!(self.pre_vote(request; option), Vote).0
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        send!(self.transfer_leader(request; option), TransferLeader).0
    }

    async fn full_snapshot(
        &mut self,
        vote: C::Vote,
        snapshot: SnapshotOf<C, D>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        send!(self.full_snapshot(vote, snapshot, cancel; option), InstallSnapshot).0
    }

    fn backoff(&self) -> Option<Backoff> {
        self.switch.old().map_or_else(|| NetBackoff::backoff(&self.new), N::backoff)
    }
}

/// Returns `results` until `error` is ready. That error is then the last item.
fn until_error<'s, T: 's, E: 's>(
    results: BoxStream<'s, Result<T, E>>,
    mut error: BoxFuture<'s, E>,
) -> BoxStream<'s, Result<T, E>> {
    let mut open = Some(results);
    Box::pin(stream::poll_fn(move |cx| {
        let Some(results) = &mut open else { return Poll::Ready(None) };
        let Poll::Ready(error) = error.poll_unpin(cx) else { return results.poll_next_unpin(cx) };
        open = None;
        Poll::Ready(Some(Err(error)))
    }))
}
