//! More addresses to listen on, and the options of all sockets.

use super::parsers::duration;
use crate::config::ListenUrl;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct PortsConfig {
    /// More addresses that serve only metrics and probes
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub(crate) listen_metrics_urls: Vec<ListenUrl>,
    /// Set SO_REUSEPORT, so that several processes can listen on a port
    #[arg(long)]
    pub(crate) socket_reuse_port: bool,
    /// Set SO_REUSEADDR. As in etcd, it is also set without this flag
    #[arg(long)]
    socket_reuse_address: bool,
    /// How long a stream from another member may be silent, from 5s to 24h
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = raft_timeout)]
    pub(crate) raft_read_timeout: Duration,
    /// How long a stream to another member may accept nothing, from 5s to 24h
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = raft_timeout)]
    pub(crate) raft_write_timeout: Duration,
}

/// etcd raises a shorter time to 5 s too, because an idle stream has only three heartbeats in that time.
fn raft_timeout(text: &str) -> Result<Duration, &'static str> {
    Ok(duration(text)?.clamp(Duration::from_secs(5), Duration::from_secs(24 * 3600)))
}
