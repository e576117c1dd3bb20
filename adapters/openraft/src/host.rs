//! The port and the connections of a process, and the network of each group.

use crate::calls::Calls;
use crate::client::Client;
use crate::fallback::Fallback;
use crate::server::{Idle, Server};
use crate::types::{NodeAddress, SnapshotData, TypeConfig, member_id};
use openraft::storage::RaftStateMachine;
use openraft::{Raft, RaftNetworkFactory};
use raftwire::raftpb::Message;
use raftwire::transport::{GroupRouter, PeerUrl, Transport, TransportConfig, TransportError};
use raftwire::{ClusterId, GroupId, MemberId};
use std::fmt;
use std::marker::PhantomData;
use std::net::{TcpListener, ToSocketAddrs};
use std::sync::Arc;
use tokio::runtime::Handle;

/// One port, and the connections to all other hosts. All groups of a host have the same node id.
///
/// A host dials a node once one of its groups sends to that node, or has accepted it as the leader. It goes on until
/// [`remove_peer`](Transport::remove_peer) of its [`transport`](Self::transport) is called. That also refuses the node
/// in all groups, until `add_peer` names it again. So call it only for a host that has left for good.
///
/// All clones are the same host.
#[derive(Clone, Debug)]
pub struct Host {
    pub(crate) id: MemberId,
    pub(crate) transport: Transport<Message>,
    pub(crate) runtime: Handle,
    pub(crate) fallback: Arc<Fallback>,
    router: Arc<GroupRouter<Message>>,
    url: PeerUrl,
}

impl Host {
    /// Starts a host with the default settings, which listens at `address`, such as `10.0.0.1:2380`. With port 0 the system chooses one.
    ///
    /// Hosts with another `cluster` are refused.
    ///
    /// # Errors
    ///
    /// The address cannot be used, or is one like `0.0.0.0` that others cannot dial. See also [`start`](Self::start).
    pub fn listen(
        node: u64,
        cluster: ClusterId,
        address: impl ToSocketAddrs,
    ) -> Result<Self, TransportError> {
        let listener = TcpListener::bind(address)?;
        let address = listener.local_addr()?;
        let url =
            format!("http://{address}").parse().ok().filter(|_| !address.ip().is_unspecified());
        let text = "other hosts cannot dial this address: use Host::start, and set urls";
        let mut config = TransportConfig::new(member_id(node), cluster);
        config.urls = vec![url.ok_or(TransportError::Config(text))?];
        Self::start(config, listener)
    }

    /// Starts a host with settings of your own, such as TLS. It runs on the current tokio runtime.
    ///
    /// The id in `config` is the [`member_id`] of the node, and `urls` are the addresses at which others reach it. The
    /// host turns `has_groups` on.
    ///
    /// # Errors
    ///
    /// A setting is invalid, `urls` is empty, `snapshot_limits.uses_threads` is off, or the call is made outside of a runtime.
    pub fn start(
        mut config: TransportConfig,
        listener: TcpListener,
    ) -> Result<Self, TransportError> {
        if config.id == member_id(u64::MAX) {
            return Err(TransportError::Config(
                "node u64::MAX and member 0 are reserved: use member_id of another node",
            ));
        }
        if !config.snapshot_limits.uses_threads {
            return Err(TransportError::Config(
                "leave uses_threads on: a thread waits while openraft installs a snapshot",
            ));
        }
        let no_url = TransportError::Config("set urls, so that a new node can answer its leader");
        let (id, url) = (config.id, config.urls.first().ok_or(no_url)?.clone());
        let no_runtime = |_| TransportError::Config("start a host within a tokio runtime");
        let runtime = Handle::try_current().map_err(no_runtime)?;
        config.has_groups = true;
        let transport = Transport::new(config)?;
        let fallback = Arc::new(Fallback::new(transport.clone()));
        let router = Arc::new(GroupRouter::with_fallback(fallback.clone()));
        transport.start(router.clone(), &runtime)?;
        transport.serve(listener)?;
        Ok(Self { id, transport, runtime, fallback, router, url })
    }

    /// Returns the address of this host, for its node in a membership.
    #[must_use]
    pub const fn url(&self) -> &PeerUrl {
        &self.url
    }

    /// Returns the transport, for its statistics and to remove peers.
    #[must_use]
    pub const fn transport(&self) -> &Transport<Message> {
        &self.transport
    }

    /// Returns the network of a group, for `Raft::new`. It replaces an earlier network of that group.
    #[must_use]
    pub fn network<C: TypeConfig, D: SnapshotData>(&self, group: GroupId) -> Network<C, D> {
        let link = Link { host: self.clone(), group, calls: Arc::new(Calls::new()) };
        self.router.insert(group, Arc::new(Idle(link.clone())));
        Network { link, types: PhantomData }
    }

    /// Forgets a group. Call this after its raft has shut down.
    pub fn remove(&self, group: GroupId) {
        self.router.remove(group);
    }

    /// Closes the port and all connections. Dropping a host does not, because its handlers refer to it.
    pub async fn stop(&self) {
        self.transport.stop().await;
    }
}

/// What all parts of a group share.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) host: Host,
    pub(crate) group: GroupId,
    pub(crate) calls: Arc<Calls>,
}

/// The network of one raft group. `D` is the `SnapshotData` of its state machine.
pub struct Network<C, D> {
    link: Link,
    types: PhantomData<fn() -> (C, D)>,
}

impl<C: TypeConfig, D: SnapshotData> Network<C, D> {
    /// Passes the requests of other nodes to `raft`. Until this call they get an error.
    pub fn serve<S: RaftStateMachine<C, SnapshotData = D>>(&self, raft: &Raft<C, S>) {
        let Link { host, group, .. } = &self.link;
        let server = Server::new(self.link.clone(), raft.clone());
        host.router.insert(*group, Arc::new(server));
    }
}

impl<C: TypeConfig, D: SnapshotData> RaftNetworkFactory<C> for Network<C, D> {
    type Network = Client<C, D>;

    async fn new_client(&mut self, target: u64, node: &C::Node) -> Client<C, D> {
        let (transport, address) = (&self.link.host.transport, node.address());
        let url =
            if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
        let added = match url.parse::<PeerUrl>() {
            Ok(url) => transport.set_peer(member_id(target), &[url]).map_err(|it| it.to_string()),
            Err(error) => Err(format!("{address:?}: {error}")),
        };
        Client::new(self.link.clone(), target, added.err())
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &C::Node) -> Client<C, D> {
        self.new_client(target, node).await.for_heartbeats()
    }
}

impl<C, D> Clone for Network<C, D> {
    fn clone(&self) -> Self {
        Self { link: self.link.clone(), types: PhantomData }
    }
}

impl<C, D> fmt::Debug for Network<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("group", &self.link.group).finish_non_exhaustive()
    }
}
