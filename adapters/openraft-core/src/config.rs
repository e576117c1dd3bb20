//! The settings of a host.

use crate::directory;
use crate::id::member_of;
use raftwire::ClusterId;
use raftwire::transport::TransportConfig;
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
        Self { transport: TransportConfig::new(member_of(node), cluster), address: None }
    }

    /// Sets the `HOST:PORT` or the URL that other hosts dial. By default it is the address of the listener.
    pub fn address(mut self, address: impl Display) -> Self {
        self.address = Some(address.to_string());
        self
    }

    /// Turns TLS on for all connections. A `HOST:PORT` then means `https`, and an address with `http` is refused.
    ///
    /// Set [`ca`](raftwire::tls::TlsConfig::ca). Then only nodes with a certificate from that CA can connect.
    #[cfg(feature = "tls-no-provider")]
    pub fn tls(mut self, tls: raftwire::tls::Tls) -> Self {
        self.transport.tls = Some(tls);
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

    fn has_tls(&self) -> Result<bool, String> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = self.transport.tls.as_ref().map(raftwire::tls::Tls::config) {
            if tls.check_servers && tls.ca.is_none() && tls.server_ca.is_none() {
                return Err("the host would trust no other host: set TlsConfig::ca".to_owned());
            }
            return Ok(true);
        }
        Ok(false)
    }
}
