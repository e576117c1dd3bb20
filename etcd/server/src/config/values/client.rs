//! The settings for the connections of clients.

use super::parsers::duration;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ClientConfig {
    /// How many requests may be open on a client's connection. 0 is the default of 10000
    #[arg(long = "max-concurrent-streams", value_name = "COUNT", default_value_t = 0)]
    pub(crate) streams_max: u32,
    /// How long a client may be silent before it gets a ping. 0 turns pings off
    #[arg(long = "grpc-keepalive-interval", value_name = "DURATION")]
    #[arg(default_value = "2h", value_parser = duration)]
    pub(crate) keepalive_interval: Duration,
    /// How long a client may stay silent after a ping. 0 turns pings off
    #[arg(long = "grpc-keepalive-timeout", value_name = "DURATION")]
    #[arg(default_value = "20s", value_parser = duration)]
    pub(crate) keepalive_timeout: Duration,
}
