//! The settings for where the log is, and for how a cluster is founded.

use super::parsers::duration;
use clap::Args;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct FoundingConfig {
    /// Directory of the log [default: DATA-DIR/member/wal]
    #[arg(long, value_name = "DIR")]
    pub(crate) wal_dir: Option<PathBuf>,
    /// How many files of the log are kept. 0 keeps all
    #[arg(long, value_name = "COUNT", default_value_t = 5)]
    pub(crate) max_wals: usize,
    /// How many snapshot files are kept. 0 keeps all
    #[arg(long, value_name = "COUNT", default_value_t = 5)]
    pub(crate) max_snapshots: usize,
    /// Remove all other members, without asking them. Use it only if they are lost for good
    #[arg(long)]
    pub(crate) force_new_cluster: bool,
    /// Defragment the database at the start if that frees this many MiB. 0 turns it off
    #[arg(long = "bootstrap-defrag-threshold-megabytes", value_name = "MIB", default_value_t = 0)]
    #[arg(alias = "experimental-bootstrap-defrag-threshold-megabytes")]
    pub(crate) defrag_threshold_mib: u64,
    /// Domain whose SRV records list the founding members
    #[arg(long, value_name = "DOMAIN")]
    pub(crate) discovery_srv: Option<String>,
    /// Suffix of the service in the SRV records
    #[arg(long, value_name = "SUFFIX")]
    pub(crate) discovery_srv_name: Option<String>,
    #[command(flatten)]
    pub(crate) registry: RegistryConfig,
}

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct RegistryConfig {
    /// Addresses of another cluster, at which the founding members register
    #[arg(long = "discovery-endpoints", value_name = "URL,...", value_delimiter = ',')]
    pub(crate) endpoints: Vec<String>,
    /// Name of the new cluster at the discovery service
    #[arg(id = "discovery-token", long, value_name = "TOKEN")]
    pub(crate) token: Option<Secret>,
    /// How long connecting to the discovery service may take
    #[arg(id = "discovery-dial-timeout", long, value_name = "DURATION")]
    #[arg(default_value = "2s", value_parser = duration)]
    pub(crate) dial_timeout: Duration,
    /// How long a request to the discovery service may take
    #[arg(id = "discovery-request-timeout", long, value_name = "DURATION")]
    #[arg(default_value = "5s", value_parser = duration)]
    pub(crate) request_timeout: Duration,
    /// How long the discovery service may be silent before it gets a ping
    #[arg(id = "discovery-keepalive-time", long, value_name = "DURATION")]
    #[arg(default_value = "2s", value_parser = duration)]
    pub(crate) keepalive_time: Duration,
    /// How long the discovery service may stay silent after a ping
    #[arg(id = "discovery-keepalive-timeout", long, value_name = "DURATION")]
    #[arg(default_value = "6s", value_parser = duration)]
    pub(crate) keepalive_timeout: Duration,
    /// Use no TLS for a discovery service without a scheme, unless another flag asks for it
    #[arg(id = "discovery-insecure-transport", long, default_value_t = true)]
    pub(crate) insecure_transport: bool,
    /// Accept any certificate of the discovery service
    #[arg(id = "discovery-insecure-skip-tls-verify", long)]
    pub(crate) skip_verify: bool,
    /// Certificate of this member for the discovery service
    #[arg(id = "discovery-cert", long, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// Key of that certificate
    #[arg(id = "discovery-key", long, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
    /// CAs that sign the certificate of the discovery service [default: those of the system]
    #[arg(id = "discovery-cacert", long, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// User at the discovery service
    #[arg(id = "discovery-user", long, value_name = "NAME[:PASSWORD]")]
    pub(crate) user: Option<Secret>,
    /// Password of that user
    #[arg(id = "discovery-password", long, value_name = "PASSWORD")]
    pub(crate) password: Option<Secret>,
}

/// A text that must not reach a log.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}
