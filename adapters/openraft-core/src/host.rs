//! The port and the connections of a process.

use crate::config::HostConfig;
use crate::directory::{self, Directory};
use crate::fallback::Fallback;
use raftwire::raftpb::Message;
use raftwire::transport::{
    GroupRouter, PeerUrl, QueueLimits, SnapshotLimits, Transport, TransportConfig, TransportError,
};
use raftwire::{ClusterId, GroupId, MemberId};
use std::io;
use std::net::{TcpListener, ToSocketAddrs};
use std::sync::Arc;
use tokio::runtime::Handle;

/// The inside of the `Host` of each adapter, which documents the methods.
#[derive(Clone, Debug)]
pub struct Host {
    pub id: MemberId,
    pub url: PeerUrl,
    pub transport: Transport<Message>,
    pub runtime: Handle,
    pub snapshot_limits: SnapshotLimits,
    pub(crate) queue: QueueLimits,
    pub(crate) fallback: Arc<Fallback>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) router: Arc<GroupRouter<Message>>,
}

impl Host {
    pub fn listen(
        node: u64,
        cluster: ClusterId,
        address: impl ToSocketAddrs,
    ) -> Result<Self, TransportError> {
        let listener = TcpListener::bind(address)?;
        let address = listener.local_addr()?;
        let url =
            format!("http://{address}").parse().ok().filter(|_| !address.ip().is_unspecified());
        let text = "other hosts cannot dial this address: use Host::start and set urls, \
                    or Host::bind with HostConfig::address";
        let mut config = HostConfig::new(&node, cluster).transport;
        config.urls = vec![url.ok_or(TransportError::Config(text))?];
        Self::start(config, listener)
    }

    pub fn bind(config: HostConfig, address: impl ToSocketAddrs) -> io::Result<Self> {
        let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidInput, text);
        let addresses: Vec<_> = address.to_socket_addrs()?.collect();
        let listener = TcpListener::bind(&addresses[..]).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen at {addresses:?}: {error}"))
        })?;
        let (has_tls, local) = (config.has_tls(), listener.local_addr()?);
        let HostConfig { mut transport, address } = config;
        if address.is_some() || transport.urls.is_empty() {
            if address.is_none() && local.ip().is_unspecified() {
                return Err(invalid(format!(
                    "other hosts cannot dial {local}: set HostConfig::address"
                )));
            }
            let address = address.unwrap_or_else(|| local.to_string());
            transport.urls = vec![directory::parse(&address, has_tls).map_err(invalid)?];
        }
        Self::start(transport, listener).map_err(|error| invalid(error.to_string()))
    }

    pub fn start(
        mut config: TransportConfig,
        listener: TcpListener,
    ) -> Result<Self, TransportError> {
        if config.id == MemberId(0) {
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
        let (snapshot_limits, queue) = (config.snapshot_limits, config.queue);
        let transport = Transport::new(config)?;
        let directory = Arc::new(Directory::new(transport.clone(), id, url.is_tls()));
        let fallback = Arc::new(Fallback::new(transport.clone()));
        let router = Arc::new(GroupRouter::with_fallback(fallback.clone()));
        transport.start(router.clone(), &runtime)?;
        transport.serve(listener)?;
        Ok(Self {
            id,
            url,
            transport,
            runtime,
            snapshot_limits,
            queue,
            fallback,
            directory,
            router,
        })
    }

    pub fn remove(&self, group: GroupId) {
        self.router.remove(group);
        self.directory.forget(group);
    }
}
