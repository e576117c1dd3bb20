//! The settings for the connections of clients.

use super::parsers::duration;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ClientConfig {
    /// How many requests may be open on a client's connection, and in the JSON gateway. 0 is 10000 for a
    /// connection beside its watches, and no limit for the gateway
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
    /// Serve the methods as JSON under /v3/
    #[arg(long = "enable-grpc-gateway", default_value_t = true)]
    pub(crate) has_gateway: bool,
    /// Origins of the web pages that may read HTTP responses. An empty list or * allows all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',', default_value = "*")]
    pub(crate) cors: Vec<String>,
    /// Host names that an HTTP request without TLS may use. An empty list or * allows all
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', default_value = "*")]
    pub(crate) host_whitelist: Vec<String>,
}
