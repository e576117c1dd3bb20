//! The port and the connections of a process.

use crate::network::Network;
use crate::types::{NodeAddress, RaftTypes, SnapshotData, TypeConfig};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerUrl, Transport, TransportConfig, TransportError};
use raftwire::{ClusterId, GroupId};
use raftwire_openraft_core::internal::{self, Codec, Coder, Link, Nodes};
use raftwire_openraft_core::{Format, HostConfig, Raw};
use std::io;
use std::net::{TcpListener, ToSocketAddrs};

/// One port, and the connections to all other hosts. All groups of a host have the same node id.
///
/// A host dials a node once one of its groups sends to that node, or has accepted it as the leader. It goes on until
/// [`remove_peer`](Transport::remove_peer) of its [`transport`](Self::transport) is called. That also refuses the node
/// in all groups, until `add_peer` names it again. So call it only for a host that has left for good.
///
/// All clones are the same host.
#[derive(Clone, Debug)]
pub struct Host {
    inner: internal::Host,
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
        internal::Host::listen(node, cluster, address).map(|inner| Self { inner })
    }

    /// Starts a host that listens at `address`, such as `0.0.0.0:2380`. It runs on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// The address cannot be used, or a setting is invalid. An address like `0.0.0.0` needs [`HostConfig::address`].
    pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
        internal::Host::bind(config, address).map(|inner| Self { inner })
    }

    /// Starts a host with a listener of your own. It runs on the current tokio runtime.
    ///
    /// The id in `config` is the [`member_of`](crate::member_of) the node, and `urls` are the addresses at which others reach it. The
    /// host turns `has_groups` on.
    ///
    /// # Errors
    ///
    /// A setting is invalid, `urls` is empty, `snapshot_limits.uses_threads` is off, or the call is made outside of a runtime.
    pub fn start(config: TransportConfig, listener: TcpListener) -> Result<Self, TransportError> {
        internal::Host::start(config, listener).map(|inner| Self { inner })
    }

    /// Returns the address of this host, for its node in a membership.
    #[must_use]
    pub const fn url(&self) -> &PeerUrl {
        &self.inner.url
    }

    /// Returns the transport, for its statistics and to remove peers.
    #[must_use]
    pub const fn transport(&self) -> &Transport<Message> {
        &self.inner.transport
    }

    /// Returns the network of a group, for `Raft::new`. It replaces an earlier network of that group.
    #[must_use]
    pub fn network<C: TypeConfig, D: SnapshotData>(&self, group: GroupId) -> Network<C, D> {
        let commands = Coder {
            encode: |command: &C::D| Ok(command.as_ref().clone()),
            decode: |bytes| Ok(bytes.into()),
        };
        let codec = Codec { commands, ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(Link::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands have a [`Format`], such as `Serde`.
    ///
    /// Its ids are integers or strings. All else is as for [`network`](Self::network).
    #[must_use]
    pub fn network_with<C, D, F>(&self, group: GroupId, _format: F) -> Network<C, D>
    where
        C: RaftTypes<Node: NodeAddress>,
        F: Format<C::D>,
        Raw: Format<C::NodeId>,
    {
        let codec = Codec { commands: Coder::of::<F>(), ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(Link::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands, ids and nodes have a [`Format`].
    ///
    /// `address` returns the `HOST:PORT` or the URL of a node's host. All else is as for [`network`](Self::network).
    #[must_use]
    pub fn network_with_nodes<C, D, F>(
        &self,
        group: GroupId,
        _format: F,
        address: impl Fn(&C::Node) -> String + Send + Sync + 'static,
    ) -> Network<C, D>
    where
        C: RaftTypes,
        F: Format<C::D> + Format<C::NodeId> + Format<C::Node>,
    {
        let nodes = Nodes::whole::<F>(address);
        let codec = Codec { commands: Coder::of::<F>(), ids: Coder::of::<F>(), nodes };
        Network::new(Link::new(&self.inner, group, codec))
    }

    /// Forgets a group. Call this after its raft has shut down.
    pub fn remove(&self, group: GroupId) {
        self.inner.remove(group);
    }

    /// Closes the port and all connections. Dropping a host does not, because its handlers refer to it.
    pub async fn stop(&self) {
        self.inner.transport.stop().await;
    }
}

pub(crate) fn nodes<N: NodeAddress>() -> Nodes<N> {
    Nodes {
        address: Box::new(|node| node.address().to_owned()),
        data: |node| Ok(node.data()),
        from_parts: |address, data| Ok(N::from_parts(address, data).ok_or("from_parts refuses it")?),
    }
}
