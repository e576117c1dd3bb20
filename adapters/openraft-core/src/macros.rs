//! Items that are the same in all adapters.
//!
//! Macros define these items in each adapter. So the adapter can add methods, and implement the traits for openraft's types.
//! Each macro puts them into a module with its own imports, so the caller's imports do not matter.

/// Defines `Host`, with all methods that take no type of openraft.
#[doc(hidden)]
#[macro_export]
macro_rules! define_host {
    () => {
        pub use defined::Host;

        mod defined {
            use ::raftwire::raftpb::Message;
            use ::raftwire::transport::{PeerUrl, Transport, TransportConfig, TransportError};
            use ::raftwire::{ClusterId, GroupId};
            use ::std::io;
            use ::std::net::{TcpListener, ToSocketAddrs};
            use $crate::{HostConfig, internal::Host as Inner};

            /// One port, and the connections to all other hosts.
            ///
            /// Its nodes have its id in all groups, except for a [replica](crate::Network::with_replica).
            ///
            /// A host dials the nodes that its groups send to or follow, and forgets those that no group names.
            /// [`remove_peer`](Transport::remove_peer) of its [`transport`](Self::transport) bans a node in all groups.
            /// The ban ends if [`add_node`](Self::add_node) or a new membership names the node, if the node wins an election,
            /// or if this host restarts.
            ///
            /// All clones are the same host.
            #[derive(Clone, Debug)]
            pub struct Host {
                pub(super) inner: Inner,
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
                    Inner::listen(node, cluster, address).map(|inner| Self { inner })
                }

                /// Starts a host that listens at `address`, such as `0.0.0.0:2380`. It runs on the current tokio runtime.
                ///
                /// # Errors
                ///
                /// The address cannot be used, or a setting is invalid. An address like `0.0.0.0` needs [`HostConfig::address`].
                /// An address beyond loopback needs a secret, TLS with a CA, or [`HostConfig::trusts_network`].
                pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
                    Inner::bind(config, address).map(|inner| Self { inner })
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
                    Inner::unbound(config).map(|inner| Self { inner })
                }

                /// Starts a host with a listener of your own. It runs on the current tokio runtime.
                ///
                /// The id in `config` is the [`member_of`](crate::member_of) the node, and `urls` are the addresses at which others reach it. The
                /// host turns `has_groups` and `is_duplex` on.
                ///
                /// # Errors
                ///
                /// A setting is invalid, `urls` is empty, or the call is made outside of a runtime.
                pub fn start(
                    config: TransportConfig,
                    listener: TcpListener,
                ) -> Result<Self, TransportError> {
                    Inner::start(config, Some(listener)).map(|inner| Self { inner })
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
                    method: $crate::Method<Q, A>,
                    handler: impl Fn(Q) -> F + Send + Sync + 'static,
                ) where
                    F: Future<Output = Result<A, $crate::BoxError>> + Send + 'static,
                {
                    self.inner.answer(method, handler);
                }

                /// Calls `method` at a node, which may be this one. It never sends a request twice.
                ///
                /// # Errors
                ///
                /// The node cannot be reached, its handler has failed, or the timeout has passed. Or the request or the answer exceeds
                /// [`call_bytes_max`](TransportConfig::call_bytes_max).
                pub async fn call<I: $crate::internal::NodeId, Q, A>(
                    &self,
                    node: &I,
                    method: $crate::Method<Q, A>,
                    request: &Q,
                    timeout: std::time::Duration,
                ) -> Result<A, $crate::Error> {
                    self.inner.call(node, method, request, timeout).await
                }

                /// Sets the `HOST:PORT` or the URL of a node that no membership names here, such as the node at which this one joins.
                ///
                /// This dials nothing. To learn whether the node is up, make a [`call`](Self::call).
                ///
                /// # Errors
                ///
                /// The address is invalid, or lacks the TLS of this host.
                pub fn add_node<I: $crate::internal::NodeId>(
                    &self,
                    node: &I,
                    address: impl ToString,
                ) -> Result<(), $crate::Error> {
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
        }
    };
}

/// Defines `NodeAddress` and `SnapshotData`.
#[doc(hidden)]
#[macro_export]
macro_rules! define_traits {
    () => {
        pub(crate) use defined::nodes;
        pub use defined::{NodeAddress, SnapshotData};

        mod defined {
            use ::bytes::Bytes;
            use ::openraft::{BasicNode, EmptyNode};
            use ::raftwire::transport::SnapshotBody;
            use ::std::io::{self, Cursor, Read};

            /// A node type that consists of an address and any other data. Memberships carry both.
            pub trait NodeAddress: Sized {
                /// Returns `HOST:PORT`, or a URL such as `https://HOST:PORT`. If it is empty, call `Host::add_node`.
                fn address(&self) -> &str;

                /// Returns the rest of the node. By default there is none.
                ///
                /// The network refuses to send a node that [`from_parts`](Self::from_parts) does not restore.
                fn data(&self) -> Vec<u8> {
                    Vec::new()
                }

                /// Creates a node from its [`address`](Self::address) and its [`data`](Self::data). Returns `None` if they are
                /// not valid.
                fn from_parts(address: String, data: Vec<u8>) -> Option<Self>;
            }

            impl NodeAddress for BasicNode {
                fn address(&self) -> &str {
                    &self.addr
                }

                fn from_parts(addr: String, _: Vec<u8>) -> Option<Self> {
                    Some(Self { addr })
                }
            }

            /// The application names the address of each node, with `Host::add_node`.
            impl NodeAddress for EmptyNode {
                fn address(&self) -> &str {
                    ""
                }

                fn from_parts(_: String, _: Vec<u8>) -> Option<Self> {
                    Some(Self {})
                }
            }

            pub(crate) fn nodes<N: NodeAddress>() -> $crate::internal::Nodes<N> {
                $crate::internal::Nodes {
                    address: Box::new(|node| node.address().to_owned()),
                    data: |node| Ok(node.data()),
                    from_parts: |address, data| {
                        let has_data = !data.is_empty();
                        let node = N::from_parts(address, data).ok_or("from_parts refuses it")?;
                        let is_whole = !has_data || !node.data().is_empty();
                        Ok(is_whole.then_some(node).ok_or("its type here has no data")?)
                    },
                }
            }

            /// The type in which a state machine stores the contents of a snapshot.
            ///
            /// The ready-made types hold a whole snapshot in memory, so set
            /// [`database_bytes_max`](raftwire::transport::SnapshotLimits::database_bytes_max) with them. For a large snapshot,
            /// implement this trait for a type that names a file.
            pub trait SnapshotData: Sized + Send + 'static {
                /// Returns the bytes to send. This must not block, but the body's reader may.
                ///
                /// # Errors
                ///
                /// openraft tries again later.
                fn into_body(self) -> io::Result<SnapshotBody>;

                /// Receives a snapshot, on a thread that may block. `reader` ends only if the snapshot is complete.
                ///
                /// If [`uses_threads`](raftwire::transport::SnapshotLimits::uses_threads) is off, this runs on the host's thread.
                ///
                /// # Errors
                ///
                /// The leader gets the error's text.
                fn receive(reader: &mut dyn Read) -> io::Result<Self>;
            }

            impl SnapshotData for Bytes {
                fn into_body(self) -> io::Result<SnapshotBody> {
                    let bytes = self.len() as u64;
                    Ok(SnapshotBody::new(Cursor::new(self), bytes))
                }

                fn receive(reader: &mut dyn Read) -> io::Result<Self> {
                    Vec::receive(reader).map(Self::from)
                }
            }

            impl SnapshotData for Vec<u8> {
                fn into_body(self) -> io::Result<SnapshotBody> {
                    Bytes::from(self).into_body()
                }

                fn receive(reader: &mut dyn Read) -> io::Result<Self> {
                    let mut bytes = Self::new();
                    reader.read_to_end(&mut bytes)?;
                    Ok(bytes)
                }
            }

            /// All of its bytes are sent, whatever its position.
            impl SnapshotData for Cursor<Vec<u8>> {
                fn into_body(self) -> io::Result<SnapshotBody> {
                    self.into_inner().into_body()
                }

                fn receive(reader: &mut dyn Read) -> io::Result<Self> {
                    Vec::receive(reader).map(Self::new)
                }
            }
        }
    };
}

/// Defines `Forwarder`. `$release` implements `Release`, and `$types` is the adapter's bound for an application's types.
#[doc(hidden)]
#[macro_export]
macro_rules! define_forwarder {
    ($release:ident, $types:ident) => {
        pub use defined::Forwarder;

        mod defined {
            use super::{$release, $types};
            use ::openraft::raft::ClientWriteResponse;

            /// Writes and reads on any node, through the leader. [`Network::forwarder`](crate::Network::forwarder) creates it.
            ///
            /// Each call waits for a leader, and follows a change of the leader where that is safe. Dropping its future cancels it, but
            /// a command may still be applied.
            #[derive(Clone, Debug)]
            pub struct Forwarder<C: $types> {
                pub(crate) inner: $crate::internal::Forwarder<$release<C>, C::R>,
            }

            impl<C: $types> Forwarder<C> {
                /// Sets the time that each call may take. It is 10 s by default.
                #[must_use]
                pub fn with_timeout(mut self, timeout: std::time::Duration) -> Self {
                    self.inner.timeout = timeout;
                    self
                }

                /// Lets concurrent commands share one entry while this node leads. `None` turns packing off. The setting applies to all clones.
                ///
                /// **All nodes must be able to apply a pack before you call this.** The commands of a pack have the same log id.
                pub fn set_packing(&self, packing: Option<$crate::Packing<C::D, C::R>>) {
                    self.inner.set_packing(packing);
                }

                /// Commits a command, and returns the response of the leader's state machine. This node may apply the command later.
                ///
                /// The command is sent again only if it is certain to be in no log. So it is never applied twice.
                /// The writes of one node enter the log in the order in which their futures were first polled.
                /// So a write waits while an earlier, large command is being sent.
                /// Once you drop the future, the command is not sent. If it has already left, it may still be applied.
                ///
                /// # Errors
                ///
                /// No leader has committed the command in time, or the leader has failed meanwhile. Or the command fails
                /// [`Network::check`](crate::Network::check), or exceeds
                /// [`call_bytes_max`](raftwire::transport::TransportConfig::call_bytes_max). Or the response would arrive changed.
                /// [`may_have_run`](crate::Error::may_have_run) tells whether it may still be applied.
                pub async fn write(
                    &self,
                    command: C::D,
                ) -> Result<ClientWriteResponse<C>, $crate::Error> {
                    let (log_id, data) = self.inner.write(command).await?;
                    Ok(ClientWriteResponse { log_id, data, membership: None })
                }

                /// Waits until this node has applied all that was committed before the call.
                ///
                /// A read of the local state machine is then linearizable. The leader confirms its leadership with a quorum, so
                /// this depends on no clock. It also holds after a restart with a store that does not save the commit index.
                ///
                /// # Errors
                ///
                /// No leader has reached a quorum in time, or this node lags behind.
                pub async fn ensure_linearizable(&self) -> Result<(), $crate::Error> {
                    self.inner.ensure_linearizable().await
                }

                /// Waits until this node knows a leader, and returns it. Another node may have replaced it already.
                ///
                /// # Errors
                ///
                /// There is no leader in time, or the raft has stopped.
                pub async fn leader(&self) -> Result<C::NodeId, $crate::Error> {
                    self.inner.leader().await
                }
            }
        }
    };
}
