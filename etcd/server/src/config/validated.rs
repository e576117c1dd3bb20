//! Checks the settings against each other.

use super::resources::Resources;
use super::secrets::shown;
use super::settings::Settings;
use super::source::{Given, origin};
use super::spelling::{switch, switch_variable, unquoted};
use super::urls;
use super::values::versions::CLUSTER_VERSION;
use super::values::{ClusterState, REQUEST_BYTES_MAX, Values};
use crate::world::{OsWorld, World};
use raftwire::buf::{Pool, PoolConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{EarlyCommit, NodeConfig};
use std::ffi::OsString;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// The variable for the number of threads. etcd would refuse a flag for it, but ignores a variable.
const CLIENT_THREADS: &str = "RAFTWIRE_CLIENT_THREADS";
/// The member's own thread limits the rate long before more threads would help.
const CLIENT_THREADS_MAX: usize = 64;

const EARLY_COMMIT: &str = "RAFTWIRE_EARLY_COMMIT";
const MEND: &str = "RAFTWIRE_MEND";

/// etcd's default for `--initial-cluster`.
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";

const MORE_BYTES: &str = "Write a number of bytes, such as the default of 1572864";

/// Why the settings do not fit together.
#[derive(Debug, Error)]
pub(crate) enum ConfigError {
    #[error("{0} has no address")]
    NoPeerUrl(String),
    #[error(
        "{election} is {election_ms} ms, and must be at least 5 times as long as {heartbeat}, which \
        is {heartbeat_ms} ms. Raise the first, or lower the second"
    )]
    ElectionTimeout { election: String, election_ms: u64, heartbeat: String, heartbeat_ms: u64 },
    #[error("{CLIENT_THREADS} is {0}. Write a number from 1 to {CLIENT_THREADS_MAX}")]
    ClientThreads(String),
    #[error("{EARLY_COMMIT} is {0}. Write auto, always or off")]
    EarlyCommit(String),
    #[error("{0} is {1}. Write true or false")]
    Switch(&'static str, String),
    #[error("{CLUSTER_VERSION} is {0}. Write 3.4, 3.5, 3.6 or 3.7")]
    ClusterVersion(String),
    #[error(
        "cannot honour {CLUSTER_VERSION}: the cluster has the higher version {0} already. Remove the \
        variable. To lower the version, use `etcdctl downgrade`"
    )]
    VersionTooLow(String),
    #[error(
        "{origin} is too small for the name and the addresses of this member: {bytes}. {MORE_BYTES}"
    )]
    RequestBytes { origin: String, bytes: usize },
    #[error(
        "--max-request-bytes is too small for the name and the addresses of this member. {MORE_BYTES}"
    )]
    RequestLimit,
    #[error(
        "cannot honour {0}: this member has no v2 discovery, and the data directory has no data. Use \
        --initial-cluster, --discovery-srv or --discovery-endpoints"
    )]
    V2Discovery(String),
    #[error("{0} has {1}")]
    ClientUrl(String, String),
}

/// The settings of a member, and where they came from.
#[derive(Debug)]
pub(crate) struct Config {
    values: Values,
    given: Vec<Given>,
    pub(crate) resources: Resources,
    pub(crate) world: Arc<dyn World>,
    /// How many threads serve clients.
    pub(crate) client_threads: usize,
    pub(crate) early_commit: EarlyCommit,
    /// Whether the member fetches and sends copies that replace a damaged database.
    pub(crate) mends: bool,
}

impl Config {
    /// Turns `--force-new-cluster` off, so that a restart in this process removes no new members.
    pub(crate) const fn end_forcing(&mut self) {
        self.values.founding.force_new_cluster = false;
    }

    pub(crate) fn new(settings: &Settings) -> Result<Self, ConfigError> {
        let resources = Resources::detect();
        let client_threads = client_threads(&resources, std::env::var_os(CLIENT_THREADS))?;
        let (mut values, given) = (settings.values.clone(), settings.given.clone());
        // Samples spell out this default. As in etcd, it follows the name of the member.
        if given.iter().any(|it| it.flag == "initial-cluster" && it.text == DEFAULT_CLUSTER)
            && values.name != "default"
        {
            values.initial_cluster.clear();
        }
        values.advertise_client_urls = urls::published(&values.advertise_client_urls);
        let early_commit = early_commit(std::env::var_os(EARLY_COMMIT))?;
        let mends = is_on(MEND, std::env::var_os(MEND), true)?;
        let world = Arc::new(OsWorld::default());
        let config = Self { values, given, resources, world, client_threads, early_commit, mends };
        if config.listen_peer_urls.is_empty() {
            return Err(ConfigError::NoPeerUrl(config.origin("listen-peer-urls")));
        }
        if config.election_timeout / 5 < config.heartbeat_interval.max(1) {
            let [election, heartbeat] =
                ["election-timeout", "heartbeat-interval"].map(|flag| config.origin(flag));
            let (election_ms, heartbeat_ms) = (config.election_timeout, config.heartbeat_interval);
            return Err(ConfigError::ElectionTimeout {
                election,
                election_ms,
                heartbeat,
                heartbeat_ms,
            });
        }
        if !config.service.versions.is_valid() {
            return Err(ConfigError::ClusterVersion(shown(&config.service.versions.text())));
        }
        // Old unit files keep this flag, which has no effect once the cluster is founded.
        let is_new = || !config.data_dir().join("member/snap/db").exists();
        if config.discovery.is_some() && is_new() {
            return Err(ConfigError::V2Discovery(config.origin("discovery")));
        }
        // A member with data must keep starting, so it gets only a warning.
        if let Some(why) =
            urls::refused_for_clients(&config.advertise_client_urls).filter(|_| is_new())
        {
            return Err(ConfigError::ClientUrl(config.origin("advertise-client-urls"), why));
        }
        if config.max_request_bytes
            <= config.name.len() + config.advertise_client_urls.concat().len()
        {
            let (origin, bytes) = (config.origin("max-request-bytes"), config.max_request_bytes);
            return Err(ConfigError::RequestBytes { origin, bytes });
        }
        Ok(config)
    }

    /// Returns the flag, variable or line that has set a value. Returns the flag if nothing has set it.
    pub(crate) fn origin(&self, flag: &str) -> String {
        origin(&self.given, flag)
    }

    /// Returns where each setting came from that does not have its default.
    pub(crate) fn origins(&self) -> String {
        self.given.iter().map(|given| given.origin.to_string()).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        // A name from a block of YAML ends with a line break. A member keeps the directory that it has.
        let default = || {
            let [exact, short] = [&self.name, self.name.trim_end_matches('\n')]
                .map(|name| PathBuf::from(format!("{name}.etcd")));
            if exact != short && !exact.exists() && short.exists() { short } else { exact }
        };
        self.data_dir.clone().unwrap_or_else(default)
    }

    /// Returns whether the member would found a cluster without other members.
    pub(crate) fn founds_alone(&self) -> bool {
        self.initial_cluster_state == ClusterState::New
            && self.initial_cluster.iter().all(|(name, _)| *name == self.name)
    }

    /// Returns the settings for consensus.
    pub(crate) fn node(&self, id: MemberId, cluster: ClusterId) -> NodeConfig {
        let mut node = NodeConfig::new(id, cluster, self.data_dir());
        node.join = self.initial_cluster_state == ClusterState::Existing;
        node.tick = Duration::from_millis(self.heartbeat_interval);
        let ticks = self.election_timeout / self.heartbeat_interval.max(1);
        node.election_ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        node.pre_vote = self.pre_vote;
        // etcd takes a snapshot once it has applied more entries than this.
        node.snapshot_entries = self.snapshot_count.saturating_add(1);
        node.catch_up_entries = self.snapshot_catchup_entries;
        node.request_bytes_max = self.max_request_bytes.min(REQUEST_BYTES_MAX);
        make_room_for_requests(&mut node);
        // As in etcd: 5 s for the disk, and two elections.
        node.request_timeout = Duration::from_millis(5000 + 2 * self.election_timeout);
        node
    }
}

impl Deref for Config {
    type Target = Values;

    fn deref(&self) -> &Values {
        &self.values
    }
}

/// Raises the limits in bytes that a few of the largest requests would reach.
fn make_room_for_requests(node: &mut NodeConfig) {
    // The entries around a large one need room too.
    let bytes = node.request_bytes_max + (1 << 20);
    // Otherwise the slower follower would need a snapshot after each such request.
    node.catch_up_bytes = node.catch_up_bytes.max(2 * bytes as u64);
    // Two followers may forward a request at once, and a block is copied when it grows.
    let mut pool = PoolConfig::default();
    pool.budget_bytes = pool.budget_bytes.max(4 * bytes);
    node.pool = Pool::new(pool);
}

/// Returns the number of threads for clients. By default they leave a processor to the member's own thread.
fn client_threads(resources: &Resources, variable: Option<OsString>) -> Result<usize, ConfigError> {
    let Some(text) = variable.filter(|text| !text.is_empty()) else {
        return Ok(resources.processors.saturating_sub(1).clamp(1, CLIENT_THREADS_MAX));
    };
    let text = text.to_string_lossy();
    let threads = text.trim().parse().ok().filter(|it| (1..=CLIENT_THREADS_MAX).contains(it));
    threads.ok_or_else(|| ConfigError::ClientThreads(shown(&text)))
}

fn early_commit(variable: Option<OsString>) -> Result<EarlyCommit, ConfigError> {
    let text = variable.as_deref().unwrap_or_default().to_string_lossy();
    match switch(&unquoted(&text).to_ascii_lowercase()) {
        "auto" | "true" => Ok(EarlyCommit::Auto),
        "always" => Ok(EarlyCommit::Always),
        "" | "false" => Ok(EarlyCommit::Off),
        _ => Err(ConfigError::EarlyCommit(shown(&text))),
    }
}

fn is_on(name: &'static str, value: Option<OsString>, default: bool) -> Result<bool, ConfigError> {
    switch_variable(value.as_deref(), default).ok_or_else(|| {
        ConfigError::Switch(name, shown(&value.unwrap_or_default().to_string_lossy()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_switch_does_not_leave_the_mending_on() {
        let read = ["", "On", "'off'", "false\r", "flase"]
            .map(|it| is_on(MEND, Some(it.into()), true).ok());
        assert_eq!(read, [Some(true), Some(true), Some(false), Some(false), None]);
    }

    #[test]
    fn refuses_an_unknown_word_for_early_commits() {
        let read = |text: &str| early_commit(Some(text.into())).ok();
        let expected = [EarlyCommit::Auto, EarlyCommit::Always, EarlyCommit::Off].map(Some);
        assert_eq!(["auto", "always\r", " OFF"].map(read), expected);
        assert_eq!([early_commit(None).ok(), read("")], [Some(EarlyCommit::Off); 2]);
        assert_eq!(read("of"), None);
    }

    #[test]
    fn early_commits_take_the_words_of_a_switch() {
        let read = |text: &str| early_commit(Some(text.into())).unwrap();
        assert_eq!(["true", "1", "On", "'yes'"].map(read), [EarlyCommit::Auto; 4]);
        assert_eq!(["false", "0", "No", "'off'"].map(read), [EarlyCommit::Off; 4]);
    }

    #[test]
    fn any_limit_for_requests_is_accepted_and_the_other_limits_follow_it() {
        for (flag, request_mib, kept_mib, warnings) in
            [(10_u64 << 20, 10, 64, 0), (100 << 20, 100, 202, 0), (1 << 30, 500, 1002, 1)]
        {
            let args = ["etcd".into(), format!("--max-request-bytes={flag}").into()];
            let settings = Settings::read(args.into_iter(), std::iter::empty()).unwrap();
            let node = Config::new(&settings).unwrap().node(MemberId(1), ClusterId(1));
            assert_eq!(node.request_bytes_max, request_mib << 20);
            assert_eq!(node.catch_up_bytes, kept_mib << 20);
            assert_eq!(settings.all_warnings().len(), warnings);
        }
    }

    #[test]
    fn the_threads_follow_the_processors_unless_a_variable_sets_them() {
        let threads = |processors, text: &str| {
            client_threads(&Resources { processors, memory_bytes: None }, Some(text.into())).ok()
        };
        assert_eq!([1, 2, 4, 16, 256].map(|it| threads(it, "")), [1, 1, 3, 15, 64].map(Some));
        let set = ["4", "4\r", "0", "65", "many"].map(|text| threads(2, text));
        assert_eq!(set, [Some(4), Some(4), None, None, None]);
    }
}
