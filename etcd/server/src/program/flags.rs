//! etcd's flags. Each one can also come from the environment, as `ETCD_NAME`.

use super::listen_url::ListenUrl;
use super::tls::TlsFlags;
use clap::builder::{BoolishValueParser, RangedU64ValueParser};
use clap::{Arg, ArgAction, Args, Command, FromArgMatches};
use jiff::SignedDuration;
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
    #[arg(long, value_name = "COUNT", default_value_t = 5000)]
    pub snapshot_catchup_entries: u64,
    /// Maximum size of a request, up to 32 MiB
    #[arg(long, value_name = "BYTES", default_value_t = 3 << 19, value_parser = RangedU64ValueParser::<usize>::new().range(..=32 << 20))]
    pub max_request_bytes: usize,
    /// Quota for the database. 0 is the default of 2 GiB, and a negative one means no quota
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_negative_numbers = true)]
    pub quota_backend_bytes: i64,
    /// How many learners the cluster may have
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    pub max_learners: usize,
    /// Refuse changes of the members that would endanger the quorum
    #[arg(long, default_value_t = true)]
    pub strict_reconfig_check: bool,
    /// How often a watch without events learns the current revision
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub watch_progress_notify_interval: Duration,
    /// Features of etcd to turn on or off. The member has none of them yet, and ignores this
    #[arg(long, value_name = "NAME=BOOL,...", value_delimiter = ',')]
    pub feature_gates: Vec<String>,
    /// Lowest level of log lines: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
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

    /// Parses the command line. As in etcd, a flag may be repeated, and `-name` is the same as
    /// `--name`.
    ///
    /// # Errors
    ///
    /// A flag is unknown or invalid, or help is wanted.
    pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let command = Command::new("raftwire-etcd")
            .version(concat!(env!("CARGO_PKG_VERSION"), "\netcd Version: 3.7.4"))
            .args_override_self(true);
        let command = Self::augment_args(command)
            .mut_args(like_go)
            .about("A member of an etcd cluster, with etcd's flags");
        let matches = command.try_get_matches_from(args.map(with_two_dashes))?;
        Self::from_arg_matches(&matches)
    }
}

/// Makes a flag behave as in etcd.
///
/// It may come from the environment, where an empty value counts as none. A second list replaces the
/// first one. A switch may have a value, as in `--auto-tls=false`.
fn like_go(mut arg: Arg) -> Arg {
    let Some(name) = arg.get_long() else { return arg };
    let variable = format!("ETCD_{}", name.replace('-', "_").to_uppercase());
    if std::env::var_os(&variable).is_some_and(|value| !value.is_empty()) {
        arg = arg.env(variable).hide_env(true);
    }
    if matches!(arg.get_action(), ArgAction::Append) {
        arg = arg.action(ArgAction::Set);
    }
    if matches!(arg.get_action(), ArgAction::SetTrue) {
        if arg.get_default_values().is_empty() {
            arg = arg.default_value("false");
        }
        let is_optional = arg.action(ArgAction::Set).num_args(0..=1).require_equals(true);
        arg = is_optional.default_missing_value("true").value_name("BOOL");
        arg = arg.value_parser(BoolishValueParser::new()).hide_possible_values(true);
    }
    arg
}

fn with_two_dashes(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(name) if name.len() > 1 && name.starts_with(char::is_alphabetic) => {
            format!("--{name}").into()
        }
        _ => arg,
    }
}

/// Parses a duration as Go writes it, such as `1h0m0s` or `1.5ms`.
fn duration(text: &str) -> Result<Duration, jiff::Error> {
    let text = if text == "0" { "0s" } else { text };
    text.parse::<SignedDuration>()?.try_into()
}

fn founder(text: &str) -> Result<(String, PeerUrl), String> {
    let (name, url) = text.split_once('=').ok_or("not of the form NAME=URL")?;
    Ok((name.to_owned(), url.parse().map_err(|error| format!("{error}"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Flags, clap::Error> {
        Flags::parse(["raftwire-etcd"].iter().chain(args).map(OsString::from))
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
