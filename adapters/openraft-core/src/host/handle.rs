//! The application's handle of a host.

use super::SharedHost;
use super::config::HostConfig;
use super::method::Method;
use crate::error::Error;
use crate::format::BoxError;
use crate::wire::id::NodeId;
use raftwire::raftpb::Message;
use raftwire::transport::{PeerUrl, Transport, TransportConfig, TransportError};
use raftwire::{ClusterId, GroupId};
use std::io;
use std::marker::PhantomData;
use std::net::{TcpListener, ToSocketAddrs};
use std::time::Duration;

/// The host for the release `R` of openraft. The module of each release has an alias, and adds the methods that return a network.
#[derive(Clone, Debug)]
pub struct Host<R> {
    pub(crate) shared: SharedHost,
    release: PhantomData<R>,
}

impl<R> Host<R> {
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
        let listener = listen_at(address)?;
        let address = listener.local_addr()?;
        let url =
            format!("http://{address}").parse().ok().filter(|_| !address.ip().is_unspecified());
        let text = "other hosts cannot dial this address: use Host::bind with HostConfig::address, \
                    and with HostConfig::secret, tls or trusts_network";
        let mut config = HostConfig::new(&node, cluster).transport;
        config.urls = vec![url.ok_or(TransportError::Config(text))?];
        Self::new(config, Some(listener))
    }

    /// Starts a host that listens at `address`, such as `0.0.0.0:2380`. It runs on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// The address cannot be used, or a setting is invalid. An address like `0.0.0.0` needs [`HostConfig::address`].
    /// An address beyond loopback needs a secret, TLS with a CA, or [`HostConfig::trusts_network`].
    pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
        let listener = listen_at(address)?;
        let config = config.finish(Some(listener.local_addr()?)).map_err(invalid)?;
        Self::new(config, Some(listener)).map_err(invalid)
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
        Self::new(config.finish(None).map_err(invalid)?, None).map_err(invalid)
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
        Self::new(config, Some(listener))
    }

    fn new(config: TransportConfig, listener: Option<TcpListener>) -> Result<Self, TransportError> {
        Ok(Self { shared: SharedHost::start(config, listener)?, release: PhantomData })
    }

    /// Returns the address of this host, for its node in a membership.
    #[must_use]
    pub const fn url(&self) -> &PeerUrl {
        &self.shared.url
    }

    /// Returns the transport, which has the [status](Transport::status) of each node, the metrics, and the [cuts](Transport::cut_to) for tests.
    ///
    /// Its methods take the [`member_of`](crate::member_of) a node. [`remove_peer`](Transport::remove_peer) bans a node in all groups.
    /// The ban ends if [`add_node`](Self::add_node) or a new membership names the node, if the node wins an election,
    /// or if this host restarts.
    #[must_use]
    pub const fn transport(&self) -> &Transport<Message> {
        &self.shared.transport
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
        self.shared.transport.answer_calls(method.name, move |call| {
            let answer = (method.request.decode)(call.request).map(&handler);
            async move {
                let answer =
                    answer.map_err(|it| format!("cannot decode the request: {it}"))?.await?;
                let answer = method.answer.encode_checked(&answer);
                Ok(answer.map_err(|error| format!("cannot encode the answer: {error}"))?)
            }
        });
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
        let request = method.encode(node, request)?;
        let member = self
            .shared
            .directory
            .reach(node)
            .map_err(|it| method.unsent(it.kind, node, it.reason))?;
        if self.shared.is_old_peer(member) {
            return Err(Error::old_peer(node));
        }
        match self.shared.transport.call(member, method.name, request, timeout).await {
            Err(error) if self.shared.has_met_old_peer(&error) => Err(Error::old_peer(node)),
            answer => method.decode(node, answer),
        }
    }

    /// Sets the `HOST:PORT` or the URL of a node that no membership names here, such as the node at which this one joins.
    ///
    /// This dials nothing. To learn whether the node is up, make a [`call`](Self::call).
    ///
    /// # Errors
    ///
    /// The address is invalid, or lacks the TLS of this host.
    pub fn add_node<I: NodeId>(&self, node: &I, address: impl ToString) -> Result<(), Error> {
        let added = self.shared.directory.set(node, &address.to_string());
        let added = added.and_then(|()| self.shared.directory.reach(node));
        added.map(drop).map_err(|fault| Error::new(fault.kind, node, fault.reason, false))
    }

    /// Forgets a group. Call this after its raft has shut down.
    pub fn remove(&self, group: GroupId) {
        self.shared.remove(group);
    }

    /// Closes the port and all connections, and forgets all groups. Dropping a host does not, because its handlers refer to it.
    pub async fn stop(&self) {
        self.shared.transport.stop().await;
        self.shared.remove_all();
    }

    /// Does what [`stop`](Self::stop) does without waiting, and loses the queued messages. Use it in the `Drop` of your node.
    ///
    /// The port of [`bind`](Self::bind) is free when this returns. A shared port closes when your server drops its listener.
    pub fn abort(&self) {
        self.shared.transport.abort();
        self.shared.remove_all();
    }
}

fn listen_at(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let addresses = Vec::from_iter(address.to_socket_addrs().map_err(|error| {
        let text = format!("cannot listen: pass HOST:PORT, without a scheme: {error}");
        io::Error::new(error.kind(), text)
    })?);
    TcpListener::bind(&addresses[..]).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot listen at {addresses:?}: {error}"))
    })
}

fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, error.to_string())
}
