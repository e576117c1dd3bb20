//! The flags of release 0.1.0, for programs that use them. They get no further fields.

use crate::config::parsers::{duration, founder, level, progress_period, quota};
use crate::config::{ClusterState, ListenUrl, ServiceConfig, Settings, TlsFlags, Values, like_go};
use clap::error::ErrorKind;
use clap::{Args, Command, FromArgMatches};
use raftwire::transport::PeerUrl;
use std::ffi::OsString;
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
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    #[arg(default_value = "http://localhost:2380")]
    pub listen_peer_urls: Vec<ListenUrl>,
    /// Addresses to accept clients at
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    #[arg(default_value = "http://localhost:2379")]
    pub listen_client_urls: Vec<ListenUrl>,
    /// More addresses to accept clients at. In etcd they are for HTTP only
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// Addresses of this member for the other members
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    #[arg(default_value = "http://localhost:2380")]
    pub initial_advertise_peer_urls: Vec<PeerUrl>,
    /// Addresses of this member for clients
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    #[arg(default_value = "http://localhost:2379")]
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
    #[arg(long, alias = "experimental-snapshot-catchup-entries")]
    #[arg(value_name = "COUNT", default_value_t = 5000)]
    pub snapshot_catchup_entries: u64,
    /// Maximum size of a request. More than 500 MiB counts as 500 MiB
    #[arg(long, value_name = "BYTES", default_value_t = 3 << 19)]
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

impl Flags {
    /// Parses the command line like [`Settings::parse`], and prints the warnings.
    ///
    /// # Errors
    ///
    /// As for `Settings::parse`. A setting for which this type has no field is an error too.
    #[deprecated(note = "use `Settings::parse`, which has all settings")]
    pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let settings = Settings::parse(args)?;
        let command = Self::augment_args(Command::new("")).mut_args(like_go).no_binary_name(true);
        let has = |flag| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
        let (own, others): (Vec<_>, Vec<_>) = settings.args().partition(|(flag, _)| has(*flag));
        let matches = command.try_get_matches_from(own.into_iter().map(|(_, arg)| arg))?;
        let flags = Self::from_arg_matches(&matches)?;
        if Settings::from(flags.clone()).values != settings.values {
            let others: Vec<_> = others.into_iter().map(|(flag, _)| flag).collect();
            let text = format!("this program cannot honour one of these settings: {others:?}\n");
            return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
        }
        settings.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(flags)
    }
}

impl From<Flags> for Settings {
    fn from(flags: Flags) -> Self {
        let defaults = Values::default();
        Self::from_values(Values {
            name: flags.name,
            data_dir: flags.data_dir,
            listen_peer_urls: flags.listen_peer_urls,
            listen_client_urls: flags.listen_client_urls,
            listen_client_http_urls: flags.listen_client_http_urls,
            initial_advertise_peer_urls: flags.initial_advertise_peer_urls,
            advertise_client_urls: flags.advertise_client_urls,
            initial_cluster: flags.initial_cluster,
            initial_cluster_token: flags.initial_cluster_token,
            initial_cluster_state: flags.initial_cluster_state,
            heartbeat_interval: flags.heartbeat_interval,
            election_timeout: flags.election_timeout,
            snapshot_count: flags.snapshot_count,
            snapshot_catchup_entries: flags.snapshot_catchup_entries,
            max_request_bytes: flags.max_request_bytes,
            log_level: flags.log_level,
            tls: flags.tls,
            service: ServiceConfig {
                quota_bytes: quota(flags.quota_backend_bytes),
                learners_max: flags.max_learners,
                protects_quorum: flags.strict_reconfig_check,
                progress_period: progress_period(flags.watch_progress_notify_interval),
                upkeep: defaults.service.upkeep.with_gates(flags.feature_gates),
                ..defaults.service
            },
            ..defaults
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "programs that use it must stay safe")]
    fn flags_alone_drop_no_setting() {
        let parse = |flag| Flags::parse(["raftwire-etcd", flag].into_iter().map(OsString::from));
        assert_eq!(parse("--name=a").unwrap().name, "a");
        assert_eq!(parse("--quota-backend-bytes=-10").unwrap().quota_backend_bytes, -10);
        assert!(!parse("--strict-reconfig-check=false").unwrap().strict_reconfig_check);
        assert!(parse("--pre-vote").is_ok());
        assert!(parse("--client-cert-allowed-hostname=a").is_err());
    }
}
