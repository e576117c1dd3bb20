//! etcd's flags. Each one can also come from the environment, as `ETCD_NAME`.

use super::listen_url::ListenUrl;
use super::tls::TlsFlags;
use clap::builder::RangedU64ValueParser;
use jiff::SignedDuration;
use raftwire::transport::PeerUrl;
use raftwire_mvcc::TXN_OPS_MAX;
use std::path::PathBuf;
use std::time::Duration;
use tracing::Level;

/// The flags of the program.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    /// Name of this member
    #[arg(long, default_value = "default")]
    pub name: String,
    /// Data directory [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Addresses to accept members at
    #[arg(
        long,
        value_name = "URL,...",
        value_delimiter = ',',
        default_value = "http://localhost:2380"
    )]
    pub listen_peer_urls: Vec<ListenUrl>,
    /// Addresses to accept clients at
    #[arg(
        long,
        value_name = "URL,...",
        value_delimiter = ',',
        default_value = "http://localhost:2379"
    )]
    pub listen_client_urls: Vec<ListenUrl>,
    /// More addresses to accept clients at. In etcd they are for HTTP only
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// Addresses of this member for the other members
    #[arg(
        long,
        value_name = "URL,...",
        value_delimiter = ',',
        default_value = "http://localhost:2380"
    )]
    pub initial_advertise_peer_urls: Vec<PeerUrl>,
    /// Addresses of this member for clients
    #[arg(
        long,
        value_name = "URL,...",
        value_delimiter = ',',
        default_value = "http://localhost:2379"
    )]
    pub advertise_client_urls: Vec<String>,
    /// Founding members [default: this member alone]
    #[arg(long, value_name = "NAME=URL,...", value_delimiter = ',', value_parser = founder)]
    pub initial_cluster: Vec<(String, PeerUrl)>,
    /// Keeps clusters with the same addresses apart
    #[arg(long, value_name = "TOKEN", default_value = "etcd-cluster")]
    pub initial_cluster_token: String,
    /// Whether to found a new cluster, or to join an existing one. Ignored if the data directory has data
    #[arg(long, value_enum, default_value = "new")]
    pub initial_cluster_state: ClusterState,
    /// Milliseconds between two heartbeats of a leader
    #[arg(long, value_name = "MS", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=60_000))]
    pub heartbeat_interval: u64,
    /// Milliseconds without a heartbeat after which a member starts an election
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=50_000))]
    pub election_timeout: u64,
    /// How many entries are applied between two snapshots
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_count: u64,
    /// How many applied entries stay in memory for slow members
    #[arg(
        long,
        alias = "experimental-snapshot-catchup-entries",
        value_name = "COUNT",
        default_value_t = 5000
    )]
    pub snapshot_catchup_entries: u64,
    /// Maximum size of a request, up to 32 MiB
    #[arg(long, value_name = "BYTES", default_value_t = 3 << 19, value_parser = RangedU64ValueParser::<usize>::new().range(..=32 << 20))]
    pub max_request_bytes: usize,
    /// Quota for the database. 0 is the default of 2 GiB, and a negative one means no quota
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_negative_numbers = true)]
    pub quota_backend_bytes: i64,
    /// How many learners the cluster may have
    #[arg(long, alias = "experimental-max-learners", value_name = "COUNT", default_value_t = 1)]
    pub max_learners: usize,
    /// Refuse changes of the members that would endanger the quorum
    #[arg(long, default_value_t = true)]
    pub strict_reconfig_check: bool,
    /// How often a watch without events learns the current revision
    #[arg(long, alias = "experimental-watch-progress-notify-interval")]
    #[arg(value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub watch_progress_notify_interval: Duration,
    /// Features of etcd to turn on or off. The member has none of them, and warns about each
    #[arg(long, value_name = "NAME=BOOL,...", value_delimiter = ',')]
    pub feature_gates: Vec<String>,
    /// Lowest level of log lines: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info", value_parser = level)]
    pub log_level: Level,
    /// The flags for TLS.
    #[command(flatten)]
    pub tls: TlsFlags,
}

/// Whether the cluster exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ClusterState {
    /// The founding members start together.
    New,
    /// This member was added to the cluster.
    Existing,
}

impl Flags {
    /// Returns the data directory.
    pub(super) fn data_dir(&self) -> PathBuf {
        let default = || PathBuf::from(format!("{}.etcd", self.name));
        self.data_dir.clone().unwrap_or_else(default)
    }
}

/// The other flags that the member honours. [`Flags`] cannot get them, because its users may name all
/// its fields.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(super) struct MoreFlags {
    /// How many operations a transaction may have
    #[arg(long, value_name = "COUNT", default_value_t = Self::DEFAULT.max_txn_ops, help_heading = None)]
    pub(super) max_txn_ops: usize,
    /// How many requests may be open on a client's connection [default: 10000]
    #[arg(long, value_name = "COUNT", help_heading = None)]
    pub(super) max_concurrent_streams: Option<u32>,
    /// How long a client may be silent before it gets a ping. 0 turns pings off [default: 2h]
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = None)]
    pub(super) grpc_keepalive_interval: Option<Duration>,
    /// How long a client may stay silent after a ping. 0 turns pings off [default: 20s]
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = None)]
    pub(super) grpc_keepalive_timeout: Option<Duration>,
    /// Ask the others before starting an election
    #[arg(long, default_value_t = Self::DEFAULT.pre_vote, help_heading = None)]
    pub(super) pre_vote: bool,
    /// Host names or addresses of which each client's certificate must have one
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', help_heading = "TLS")]
    pub(super) client_cert_allowed_hostname: Vec<String>,
    /// Accept a member that connects from an address which is not in its certificate
    #[arg(long, alias = "experimental-peer-skip-client-san-verification", help_heading = "TLS")]
    pub(super) peer_skip_client_san_verification: bool,
}

impl MoreFlags {
    pub(super) const DEFAULT: Self = Self {
        max_txn_ops: TXN_OPS_MAX,
        max_concurrent_streams: None,
        grpc_keepalive_interval: None,
        grpc_keepalive_timeout: None,
        pre_vote: true,
        client_cert_allowed_hostname: Vec::new(),
        peer_skip_client_san_verification: false,
    };
}

/// Parses a duration as Go writes it, such as `1h0m0s` or `1.5ms`.
fn duration(text: &str) -> Result<Duration, jiff::Error> {
    let text = if text == "0" { "0s" } else { text };
    text.parse::<SignedDuration>()?.try_into()
}

/// Parses a level of the log. etcd has two more above `error`, for the lines with which it ends.
fn level(text: &str) -> Result<Level, tracing::metadata::ParseLevelError> {
    if matches!(text, "panic" | "fatal") { Ok(Level::ERROR) } else { text.parse() }
}

fn founder(text: &str) -> Result<(String, PeerUrl), String> {
    let (name, url) = text.split_once('=').ok_or("not of the form NAME=URL")?;
    Ok((name.to_owned(), url.parse().map_err(|error| format!("{error}"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Flags, clap::Error> {
        let args = ["raftwire-etcd"].iter().chain(args).map(Into::into);
        crate::program::Settings::parse(args).map(|settings| settings.flags)
    }

    #[test]
    fn the_last_of_repeated_flags_counts() {
        let flags =
            parse(&["--name=a", "-name", "b", "--initial-cluster=a=http://a:1,b=http://b:2"]);
        let flags = flags.unwrap();
        assert_eq!((&*flags.name, flags.initial_cluster.len()), ("b", 2));
        let flags =
            parse(&["--strict-reconfig-check=false", "--watch-progress-notify-interval=1m0.5s"]);
        let flags = flags.unwrap();
        assert!(!flags.strict_reconfig_check);
        assert_eq!(flags.watch_progress_notify_interval, Duration::from_millis(60_500));
        assert_eq!(parse(&["--wings"]).unwrap_err().exit_code(), 2);
    }

    #[test]
    fn a_second_list_replaces_the_first_one() {
        let flags = parse(&["--advertise-client-urls=a,b", "--advertise-client-urls", "c,d"]);
        assert_eq!(flags.unwrap().advertise_client_urls, ["c", "d"]);
    }

    #[test]
    fn reads_values_as_go_does() {
        let flags = parse(&["--quota-backend-bytes", "-10", "--strict-reconfig-check=0"]).unwrap();
        assert_eq!((flags.quota_backend_bytes, flags.strict_reconfig_check), (-10, false));
        let micros = ["0", "1µs", "1h0m0s"].map(|text| duration(text).unwrap().as_micros());
        assert_eq!(micros, [0, 1, 3_600_000_000]);
    }
}
