//! The settings of a host.

use super::{directory, names};
use crate::error::ErrorKind;
use crate::wire::id::member_of;
use raftwire::transport::{PeerUrl, TransportConfig};
use raftwire::{ClusterId, MemberId};
use std::fmt::Display;
use std::net::SocketAddr;

/// The settings for `Host::bind`.
#[derive(Clone, Debug)]
#[must_use]
pub struct HostConfig {
    pub(crate) transport: TransportConfig,
    address: Option<String>,
}

impl HostConfig {
    /// Returns the default settings for the host of `node`. Hosts with another `cluster` are refused.
    pub fn new<I: Display + ?Sized>(node: &I, cluster: ClusterId) -> Self {
        Self::without_id(cluster).id(node)
    }

    /// Returns the default settings for a node that learns its id when it joins.
    ///
    /// Ask for the id with [`call`](Self::call), and set it with [`id`](Self::id) before the host starts.
    pub fn without_id(cluster: ClusterId) -> Self {
        let mut transport = TransportConfig::new(MemberId(0), cluster);
        transport.names = names::numbers();
        // The snapshots of several groups must not wait for each other's readers and installations.
        (transport.snapshot_limits.sending_max, transport.snapshot_limits.receiving_max) = (8, 16);
        Self { transport, address: None }
    }

    /// Sets the id of the node.
    pub fn id<I: Display + ?Sized>(mut self, node: &I) -> Self {
        self.transport.id = member_of(node);
        self.transport.names = names::with_own(node.to_string());
        self
    }

    /// Sets the `HOST:PORT` or the URL that other hosts dial. By default it is the address of the listener.
    pub fn address(mut self, address: impl Display) -> Self {
        self.address = Some(address.to_string());
        self
    }

    /// Turns TLS on for all connections. A `HOST:PORT` then means `https`, and an address with `http` is refused.
    ///
    /// With [`ca`](raftwire::tls::TlsConfig::ca), only nodes with a certificate from that CA can connect.
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(mut self, tls: raftwire::tls::Tls) -> Self {
        self.transport.tls = Some(tls);
        self
    }

    /// Admits only hosts that know the secret. Without TLS, the traffic is neither encrypted nor protected from changes.
    #[cfg(feature = "secret")]
    pub fn secret(mut self, secret: raftwire::transport::Secret) -> Self {
        self.transport.secret = Some(secret);
        self
    }

    /// Lets anybody who can connect act as a node. Call it only if something else keeps strangers out, such as a firewall.
    ///
    /// A host that listens beyond loopback or shares a port needs a secret, TLS with a CA, or this call.
    pub const fn trusts_network(mut self) -> Self {
        self.transport.trusts_network = true;
        self
    }

    /// Changes any setting of the transport, such as a limit.
    pub fn transport(mut self, change: impl FnOnce(&mut TransportConfig)) -> Self {
        change(&mut self.transport);
        self
    }

    /// Returns the settings of the transport, for a host whose listener is at `local`.
    pub(crate) fn finish(mut self, local: Option<SocketAddr>) -> Result<TransportConfig, String> {
        let has_tls = self.has_tls()?;
        let address = match (self.address, local) {
            (Some(address), _) => address,
            _ if !self.transport.urls.is_empty() => return Ok(self.transport),
            (_, Some(local)) if !local.ip().is_unspecified() => local.to_string(),
            (_, Some(local)) => {
                return Err(format!("other hosts cannot dial {local}: set HostConfig::address"));
            }
            _ => return Err("a host without a listener needs HostConfig::address".to_owned()),
        };
        self.transport.urls = vec![directory::parse(&address, has_tls)?];
        Ok(self.transport)
    }

    /// Returns the settings and the URL for a call without a host.
    pub(crate) fn for_call(
        &self,
        address: &str,
    ) -> Result<(TransportConfig, PeerUrl), (ErrorKind, String)> {
        let mut config = self.transport.clone();
        adjust(&mut config);
        let has_tls = self.has_tls().map_err(|it| (ErrorKind::Config, it))?;
        Ok((config, directory::parse(address, has_tls).map_err(|it| (ErrorKind::Address, it))?))
    }

    fn has_tls(&self) -> Result<bool, String> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = self.transport.tls.as_ref().map(raftwire::tls::Tls::config) {
            if tls.check_servers && tls.ca.is_none() && tls.server_ca.is_none() {
                return Err(
                    "the host would trust no other host: set TlsConfig::ca or server_ca".to_owned()
                );
            }
            return Ok(true);
        }
        Ok(false)
    }
}

/// Applies the settings that all hosts have.
pub(crate) const fn adjust(config: &mut TransportConfig) {
    (config.has_groups, config.is_duplex) = (true, true);
}
