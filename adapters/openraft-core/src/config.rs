//! The settings of a host.

use crate::id::member_of;
use raftwire::ClusterId;
use raftwire::transport::TransportConfig;
use std::fmt::Display;

/// The settings for `Host::bind`.
#[derive(Clone, Debug)]
#[must_use]
pub struct HostConfig {
    pub(crate) transport: TransportConfig,
    pub(crate) address: Option<String>,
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

    pub(crate) const fn has_tls(&self) -> bool {
        #[cfg(feature = "tls-no-provider")]
        return self.transport.tls.is_some();
        #[cfg(not(feature = "tls-no-provider"))]
        false
    }
}
