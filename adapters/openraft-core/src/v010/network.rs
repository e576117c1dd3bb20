//! The network of one group.

use super::bounds::RaftTypes;
use super::client::Client;
use super::forwarder::{Forwarder, OwnRaft};
use super::own::Members;
use super::release::V010;
use super::server::Server;
use super::snapshots::Snapshots;
use crate::client::target::Target;
use crate::error::Error;
use crate::format::{Coder, Format};
use crate::group::local_node::LocalNode;
use crate::traits::SnapshotData;
use bytes::Bytes;
use openraft_010::async_runtime::WatchReceiver;
use openraft_010::storage::RaftStateMachine;
use openraft_010::{LogIndexOptionExt, Raft, RaftMetrics, RaftNetworkFactory};
use raftwire::GroupId;
use raftwire::raftpb::MessageType;
use raftwire::transport::SnapshotBody;
use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;

/// The network of one raft group. `D` is the `SnapshotData` of its state machine.
pub struct Network<C, D> {
    local: Arc<dyn AnyLocalNode<C>>,
    group: GroupId,
    snapshots: Arc<Snapshots<D>>,
}

/// Hides the type of the local node, so that the public struct `Network` needs no trait bounds.
trait AnyLocalNode<C>: Send + Sync {
    fn get(self: Arc<Self>) -> Arc<LocalNode<V010<C>>>
    where
        C: RaftTypes;
}

impl<C: RaftTypes> AnyLocalNode<C> for LocalNode<V010<C>> {
    fn get(self: Arc<Self>) -> Arc<Self> {
        self
    }
}

impl<C: RaftTypes, D> Network<C, D> {
    pub(crate) fn new(local: Arc<LocalNode<V010<C>>>) -> Self
    where
        D: SnapshotData,
    {
        Self::with(local, Snapshots::by_trait())
    }

    fn with(local: Arc<LocalNode<V010<C>>>, snapshots: Snapshots<D>) -> Self {
        Self { group: local.group, local, snapshots: Arc::new(snapshots) }
    }

    pub(crate) fn local(&self) -> Arc<LocalNode<V010<C>>> {
        self.local.clone().get()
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
        self.local().set_placement(id, host_of);
        self
    }

    /// Passes the requests of other nodes to `raft`. Until this call they get an error.
    ///
    /// From now on the host also follows the addresses in the membership of `raft`.
    pub fn serve<S: RaftStateMachine<C, SnapshotData = D>>(&self, raft: &Raft<C, S>) {
        let local = self.local();
        let server = Server::new(local.clone(), raft.clone(), self.snapshots.clone());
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
        self.local().codec.commands.checked(&command)
    }

    /// Returns the [`Forwarder`] of this node. The given [`Format`] encodes the responses to writes.
    ///
    /// Call this on every node. The forwarder also passes the writes and reads of other nodes to `raft`.
    pub fn forwarder<S, F>(&self, raft: &Raft<C, S>, _format: F) -> Forwarder<C>
    where
        S: RaftStateMachine<C>,
        F: Format<C::R>,
    {
        let own_raft = Arc::new(OwnRaft::new(raft.clone()));
        Forwarder::new(self.local(), own_raft, Coder::of::<F>())
    }
}

// A host's new network may have any data. With one type here, the compiler infers that type.
impl<C: RaftTypes> Network<C, Bytes> {
    /// Sends and receives snapshots with your functions, so their data may have any type.
    ///
    /// Call this directly on the host's new network. `send` returns the bytes of a snapshot, and the body's reader may block.
    /// It is called once the node is reachable and has room. Both may take any time.
    ///
    /// `receive` runs on a thread that may block, also in `Handle::current().block_on`. Its reader ends only if the snapshot is
    /// complete, and fails otherwise. Two calls may overlap, so give each one its own file. The leader gets the text of an error.
    /// If [`uses_threads`](raftwire::transport::SnapshotLimits::uses_threads) is off, `receive` runs on the host's thread and must not block.
    ///
    /// ```
    /// use raftwire_openraft_010::transport::SnapshotBody;
    /// use std::io::{self, Seek};
    /// use tokio::fs::File;
    /// # use raftwire_openraft_010::{GroupId, Host, Network, TypeConfig};
    ///
    /// # fn network<C: TypeConfig>(host: Host, directory: std::path::PathBuf) -> Network<C, File> {
    /// host.network(GroupId(0)).with_snapshots(
    ///     async |file: File| Ok(SnapshotBody::until_end(file.into_std().await)),
    ///     move |reader| {
    ///         let mut file = tempfile::tempfile_in(&directory)?;
    ///         io::copy(reader, &mut file)?;
    ///         file.rewind()?;
    ///         Ok(File::from_std(file))
    ///     },
    /// )
    /// # }
    /// ```
    #[must_use]
    pub fn with_snapshots<D, F>(
        self,
        send: impl Fn(D) -> F + Send + Sync + 'static,
        receive: impl Fn(&mut dyn Read) -> io::Result<D> + Send + Sync + 'static,
    ) -> Network<C, D>
    where
        F: Future<Output = io::Result<SnapshotBody>> + Send + 'static,
    {
        Network::with(self.local(), Snapshots::new(send, receive))
    }

    /// Sends the data of snapshots in a [`Format`], such as a struct with `Serde`.
    ///
    /// Call this directly on the host's new network. Both nodes hold the whole snapshot in memory, so set
    /// [`database_bytes_max`](raftwire::transport::SnapshotLimits::database_bytes_max).
    /// The sender refuses data that would arrive changed, as [`check`](Self::check) does for a command.
    #[must_use]
    pub fn with_snapshot_format<D: Send + 'static, F: Format<D>>(
        self,
        _format: F,
    ) -> Network<C, D> {
        let (coder, limits) = (Coder::of::<F>(), self.local().host.snapshot_limits);
        let send = move |data: D| async move {
            let encode = move || coder.encode_checked(&data);
            let bytes = match limits.uses_threads {
                true => tokio::task::spawn_blocking(encode).await?,
                false => encode(),
            };
            bytes
                .map_err(|it| io::Error::other(format!("cannot encode the snapshot: {it}")))?
                .into_body()
        };
        self.with_snapshots(send, move |reader| {
            let data = (coder.decode)(Bytes::receive(reader)?);
            data.map_err(|it| io::Error::other(format!("cannot decode the snapshot: {it}")))
        })
    }
}

/// Updates the host's addresses from the raft's membership, until the raft stops.
fn follow_addresses<C: RaftTypes, S: RaftStateMachine<C>>(
    local: Arc<LocalNode<V010<C>>>,
    raft: &Raft<C, S>,
) -> impl Future<Output = Option<()>> + use<C, S> {
    let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
    async move {
        loop {
            while !is_current(&local, &metrics.borrow_watched()) {
                metrics.changed().await.ok()?;
            }
            let (vote, membership) = {
                let now = server.borrow_watched();
                (now.vote.clone(), now.membership_config.clone())
            };
            local
                .learn(&Members::new(membership.membership().clone()), membership.log_id().clone());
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
                () = local.new_leader() => {}
            }
        }
    }
}

fn is_current<C: RaftTypes>(local: &LocalNode<V010<C>>, metrics: &RaftMetrics<C>) -> bool {
    metrics.last_log_index.next_index() >= local.committed(&metrics.vote)
}

impl<C: RaftTypes, D: Send + 'static> RaftNetworkFactory<C> for Network<C, D> {
    type Network = Client<C, D>;

    async fn new_client(&mut self, target: C::NodeId, node: &C::Node) -> Client<C, D> {
        let target = Target::new(self.local(), target, node);
        Client::new(target, MessageType::APP, self.snapshots.clone())
    }

    async fn new_heartbeat_client(&mut self, target: C::NodeId, node: &C::Node) -> Client<C, D> {
        let target = Target::new(self.local(), target, node);
        Client::new(target, MessageType::HEARTBEAT, self.snapshots.clone())
    }
}

impl<C, D> Clone for Network<C, D> {
    fn clone(&self) -> Self {
        Self { local: self.local.clone(), group: self.group, snapshots: self.snapshots.clone() }
    }
}

impl<C, D> fmt::Debug for Network<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("group", &self.group).finish_non_exhaustive()
    }
}
