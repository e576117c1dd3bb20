//! Items that are the same in all adapters.
//!
//! Each adapter defines them itself, so that it can add methods and implement the traits for openraft's types. The module
//! that calls a macro imports the names that the macro uses.

/// Defines `Host`, with all methods that take no type of openraft.
#[doc(hidden)]
#[macro_export]
macro_rules! define_host {
    () => {
        /// One port, and the connections to all other hosts. All groups of a host have the same node id.
        ///
        /// A host dials a node once one of its groups sends to that node, or has accepted it as the leader. It goes on until
        /// [`remove_peer`](Transport::remove_peer) of its [`transport`](Self::transport) is called. That also refuses the node
        /// in all groups, until `add_peer` names it again. So call it only for a host that has left for good.
        ///
        /// All clones are the same host.
        #[derive(Clone, Debug)]
        pub struct Host {
            inner: $crate::internal::Host,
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
                $crate::internal::Host::listen(node, cluster, address).map(|inner| Self { inner })
            }

            /// Starts a host that listens at `address`, such as `0.0.0.0:2380`. It runs on the current tokio runtime.
            ///
            /// # Errors
            ///
            /// The address cannot be used, or a setting is invalid. An address like `0.0.0.0` needs [`HostConfig::address`].
            pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
                $crate::internal::Host::bind(config, address).map(|inner| Self { inner })
            }

            /// Starts a host with a listener of your own. It runs on the current tokio runtime.
            ///
            /// The id in `config` is the [`member_of`](crate::member_of) the node, and `urls` are the addresses at which others reach it. The
            /// host turns `has_groups` on.
            ///
            /// # Errors
            ///
            /// A setting is invalid, `urls` is empty, `snapshot_limits.uses_threads` is off, or the call is made outside of a runtime.
            pub fn start(
                config: TransportConfig,
                listener: TcpListener,
            ) -> Result<Self, TransportError> {
                $crate::internal::Host::start(config, listener).map(|inner| Self { inner })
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

            /// Forgets a group. Call this after its raft has shut down.
            pub fn remove(&self, group: GroupId) {
                self.inner.remove(group);
            }

            /// Closes the port and all connections. Dropping a host does not, because its handlers refer to it.
            pub async fn stop(&self) {
                self.inner.transport.stop().await;
            }
        }
    };
}

/// Defines `NodeAddress` and `SnapshotData`.
#[doc(hidden)]
#[macro_export]
macro_rules! define_traits {
    () => {
        /// A node type that consists of an address and any other data. Memberships carry both.
        pub trait NodeAddress: Sized {
            /// Returns `HOST:PORT`, or a URL such as `https://HOST:PORT`. If it is empty, call `Host::add_node`.
            fn address(&self) -> &str;

            /// Returns the rest of the node. By default there is none.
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
                    Ok(N::from_parts(address, data).ok_or("from_parts refuses it")?)
                },
            }
        }

        /// The data of a snapshot, as a state machine has it.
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
    };
}
