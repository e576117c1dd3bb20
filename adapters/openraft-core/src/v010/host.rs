//! The port and the connections of a process.
//!
//! Each release has its own `Host`, because the methods that return a network differ. The others only call [`SharedHost`].

use super::bounds::{RaftTypes, TypeConfig};
use super::network::Network;
use crate::error::Error;
use crate::format::{BoxError, Coder, Format, Raw};
use crate::group::local_node::LocalNode;
use crate::host::SharedHost;
use crate::host::config::HostConfig;
use crate::host::method::Method;
use crate::traits::{NodeAddress, SnapshotData, nodes};
use crate::wire::Codec;
use crate::wire::id::NodeId;
use raftwire::raftpb::Message;
use raftwire::transport::{PeerUrl, Transport, TransportConfig, TransportError};
use raftwire::{ClusterId, GroupId};
use std::io;
use std::net::{TcpListener, ToSocketAddrs};
use std::time::Duration;

/// One port, and the connections to all other hosts.
///
/// Its nodes have its id in all groups, except for a [replica](Network::with_replica).
///
/// A host dials the nodes that its groups send to or follow, and forgets those that no group names.
/// [`remove_peer`](Transport::remove_peer) of its [`transport`](Self::transport) bans a node in all groups.
/// The ban ends if [`add_node`](Self::add_node) or a new membership names the node, if the node wins an election,
/// or if this host restarts.
///
/// All clones are the same host.
#[derive(Clone, Debug)]
pub struct Host {
    inner: SharedHost,
}

impl Host {
    /// Starts a host with the default settings, which listens at a loopback `address`, such as `127.0.0.1:2380`. With port 0 the system chooses one.
    ///
    /// Hosts with another `cluster` are refused.
    ///
    /// # Errors
    ///
    /// The address cannot be used, or is not on loopback. Other addresses need [`bind`](Self::bind) and a secret or TLS.
    pub fn listen(
        node: u64,
        cluster: ClusterId,
        address: impl ToSocketAddrs,
    ) -> Result<Self, TransportError> {
        SharedHost::listen(node, cluster, address).map(|inner| Self { inner })
    }

    /// Starts a host that listens at `address`, such as `0.0.0.0:2380`. It runs on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// The address cannot be used, or a setting is invalid. An address like `0.0.0.0` needs [`HostConfig::address`].
    /// An address beyond loopback needs a secret, TLS with a CA, or [`HostConfig::trusts_network`].
    pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
        SharedHost::bind(config, address).map(|inner| Self { inner })
    }

    /// Starts a host without a port of its own. It needs [`HostConfig::address`].
    ///
    /// To use the port of your server, pass its listener to [`share`](Transport::share) of the [`transport`](Self::transport).
    /// For your own TLS or your own check of peers, pass each connection to [`accept`](Transport::accept), and set
    /// [`dial`](TransportConfig::dial) for the other direction. Both ways need a secret, TLS with a CA, or [`HostConfig::trusts_network`].
    ///
    /// # Errors
    ///
    /// A setting is invalid.
    pub fn unbound(config: HostConfig) -> io::Result<Self> {
        SharedHost::unbound(config).map(|inner| Self { inner })
    }

    /// Starts a host with a listener of your own. It runs on the current tokio runtime.
    ///
    /// The id in `config` is the [`member_of`](crate::member_of) the node, and `urls` are the addresses at which others reach it. The
    /// host turns `has_groups` and `is_duplex` on.
    ///
    /// # Errors
    ///
    /// A setting is invalid, `urls` is empty, or the call is made outside of a runtime.
    pub fn start(config: TransportConfig, listener: TcpListener) -> Result<Self, TransportError> {
        SharedHost::start(config, Some(listener)).map(|inner| Self { inner })
    }

    /// Returns the network of a group, for `Raft::new`. It replaces an earlier network of that group.
    #[must_use]
    pub fn network<C: TypeConfig, D: SnapshotData>(&self, group: GroupId) -> Network<C, D> {
        let commands = Coder {
            length: None,
            write: None,
            check: None,
            share: Some(|command: &C::D| command.as_ref().clone().into()),
            always_decodes: true,
            encode: |command: &C::D| Ok(command.as_ref().clone()),
            decode: |bytes| Ok(bytes.into()),
        };
        let codec = Codec { commands, ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(LocalNode::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands have a [`Format`], such as `Serde`.
    ///
    /// The node ids must be integers or strings. In all other respects, this method works like [`network`](Self::network).
    #[must_use]
    pub fn network_with<C, D: SnapshotData, F>(&self, group: GroupId, _format: F) -> Network<C, D>
    where
        C: RaftTypes<Node: NodeAddress>,
        F: Format<C::D>,
        Raw: Format<C::NodeId>,
    {
        let codec = Codec { commands: Coder::of::<F>(), ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(LocalNode::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands, ids and nodes have a [`Format`].
    ///
    /// `address` returns the `HOST:PORT` or the URL of a node's host. In all other respects, this method works like [`network`](Self::network).
    #[must_use]
    pub fn network_with_nodes<C, D: SnapshotData, F>(
        &self,
        group: GroupId,
        _format: F,
        address: impl Fn(&C::Node) -> String + Send + Sync + 'static,
    ) -> Network<C, D>
    where
        C: RaftTypes,
        F: Format<C::D> + Format<C::NodeId> + Format<C::Node>,
    {
        Network::new(LocalNode::new(&self.inner, group, Codec::whole::<F>(address)))
    }

    /// Returns the address of this host, for its node in a membership.
    #[must_use]
    pub const fn url(&self) -> &PeerUrl {
        &self.inner.url
    }

    /// Returns the transport, which has the [status](Transport::status) of each node, the metrics, and the [cuts](Transport::cut_to) for tests.
    ///
    /// Its methods take the [`member_of`](crate::member_of) a node.
    #[must_use]
    pub const fn transport(&self) -> &Transport<Message> {
        &self.inner.transport
    }

    /// Answers the calls of `method` from now on. Each call runs in its own task, which is dropped if the caller gives up.
    ///
    /// The caller gets the text of an error. For typed errors, let the answer be a `Result`.
    pub fn answer<Q: 'static, A: 'static, F>(
        &self,
        method: Method<Q, A>,
        handler: impl Fn(Q) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<A, BoxError>> + Send + 'static,
    {
        self.inner.answer(method, handler);
    }

    /// Calls `method` at a node, which may be this one. It never sends a request twice.
    ///
    /// # Errors
    ///
    /// The call fails if the node cannot be reached, its handler fails, or the timeout passes.
    /// It also fails if the request or the answer exceeds
    /// [`call_bytes_max`](TransportConfig::call_bytes_max).
    pub async fn call<I: NodeId, Q, A>(
        &self,
        node: &I,
        method: Method<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, Error> {
        self.inner.call(node, method, request, timeout).await
    }

    /// Sets the `HOST:PORT` or the URL of a node that no membership names here, such as the node at which this one joins.
    ///
    /// This dials nothing. To learn whether the node is up, make a [`call`](Self::call).
    ///
    /// # Errors
    ///
    /// The address is invalid, or lacks the TLS of this host.
    pub fn add_node<I: NodeId>(&self, node: &I, address: impl ToString) -> Result<(), Error> {
        self.inner.add_node(node, &address.to_string())
    }

    /// Forgets a group. Call this after its raft has shut down.
    pub fn remove(&self, group: GroupId) {
        self.inner.remove(group);
    }

    /// Closes the port and all connections, and forgets all groups. Dropping a host does not, because its handlers refer to it.
    pub async fn stop(&self) {
        self.inner.stop().await;
    }

    /// Does what [`stop`](Self::stop) does without waiting, and loses the queued messages. Use it in the `Drop` of your node.
    ///
    /// The port of [`bind`](Self::bind) is free when this returns. A shared port closes when your server drops its listener.
    pub fn abort(&self) {
        self.inner.abort();
    }
}
