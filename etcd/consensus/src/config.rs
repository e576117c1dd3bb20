//! The settings of a member.

use crate::milestone::Milestone;
use raftwire::buf::{Pool, PoolConfig};
use raftwire::raftpb::Dialect;
use raftwire::tls::Tls;
use raftwire::transport::{HttpHandler, PeerUrl};
use raftwire::{ClusterId, MemberId};
use raftwire_storage::snap::SNAPSHOTS_KEPT;
use raftwire_storage::wal::WalOptions;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The default of [`NodeConfig::catch_up_entries`].
pub(crate) const CATCH_UP_ENTRIES: u64 = 5000;

/// The settings of a member.
///
/// All members of a cluster should have the same tick, election ticks, pre-vote and check-quorum.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The id of this member.
    pub id: MemberId,
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The data directory. As in etcd, the data is in `DIR/member/wal` and `DIR/member/snap`.
    pub dir: PathBuf,
    /// The founding members, including this one.
    ///
    /// On a restart these addresses replace those in the log.
    pub members: Vec<Founder>,
    /// Whether to join an existing cluster. The default is false.
    ///
    /// First add this member with [`Node::change`](crate::Node::change) on a member of that
    /// cluster. `members` are then all members, including this one. A restart ignores this setting.
    pub join: bool,
    /// The time between two heartbeats of a leader. The default is 100 ms, as in etcd.
    pub tick: Duration,
    /// How many ticks a follower waits for a leader before it starts an election.
    ///
    /// The default is 10, as in etcd. With pre-vote, the follower of a silent leader waits 1.4 times as long, and
    /// almost twice as long if a leader has stalled lately. Otherwise a random time is added, so that a wait is up to
    /// twice as long. With pre-vote and check-quorum, a follower waits only 1.4 to 2.2 ticks if the leader's process has
    /// ended, unless that was etcd.
    pub election_ticks: u32,
    /// Seed for election timeouts. Set it to make a run reproducible. By default it is random.
    pub election_seed: Option<u64>,
    /// Whether a member asks the others if it could win before it starts an election.
    ///
    /// So a member that was cut off does not interrupt the leader when it comes back. The default
    /// is true, as in etcd from 3.5 on.
    pub pre_vote: bool,
    /// Whether a leader that hears from no quorum steps down. The default is true, as in etcd.
    pub check_quorum: bool,
    /// How many entries are applied between two snapshots. The default is 10 000, as in etcd from
    /// 3.6 on.
    ///
    /// A snapshot is also taken after 128 MB of entries. A lower number makes restarts faster.
    pub snapshot_entries: u64,
    /// How many applied entries stay in memory for slow followers. The default is 5000, as in etcd.
    ///
    /// A follower that is further behind gets a snapshot. Unless this is above the default, the entries
    /// that all members have stay only up to 2 MiB.
    pub catch_up_entries: u64,
    /// How many bytes the applied entries in memory may take. The default is 64 MiB.
    ///
    /// A leader refuses requests while the entries in memory take more than twice as much.
    /// While it hands over, it keeps the proposals of followers until they have reached this size.
    pub catch_up_bytes: u64,
    /// The settings of the log on disk. [`WalOptions`] states their defaults.
    pub wal: WalOptions,
    /// Answers requests on the port for members that are not for raft. By default they get 404.
    pub http_handler: Option<Arc<dyn HttpHandler>>,
    /// The certificate of this member, and the checks of those of the others. None by default.
    ///
    /// With it, the member only accepts TLS, and its own URLs must begin with `https`.
    pub tls: Option<Tls>,
    /// Whether anybody who can connect may act as a member. The default is false.
    ///
    /// A member that listens beyond loopback needs `tls` with a CA, or this setting.
    pub trusts_network: bool,
    /// The dialect that this member writes on the wire. The default is that of etcd 3.6.
    pub dialect: Dialect,
    /// The memory that messages are received into. By default the member has a pool of its own.
    pub pool: Pool,
    /// The runtime of the clients, if they are not on the member's thread. None by default.
    ///
    /// The member wakes it once for all answers of a turn. Otherwise it wakes each client by itself.
    pub clients: Option<Handle>,
    /// How long a client waits for a request. The default is 5 s. After that time the outcome is
    /// unknown.
    pub request_timeout: Duration,
    /// The maximum size of a request. The default is 1.5 MiB, as in etcd.
    pub request_bytes_max: usize,
}

/// More settings of a member.
#[derive(Clone, Debug)]
pub struct StartOptions {
    /// The directory of the log. The default is `DIR/member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// How many snapshot files are kept. The default is 5, as in etcd. The newest one always stays.
    ///
    /// For up to 30 s there may be twice as many.
    pub kept_snapshots: usize,
    /// Whether a member with a log removes all other members, without asking them. The default is
    /// false.
    ///
    /// Use it only if the others are lost for good. Writes that this member does not know as committed
    /// are lost.
    pub force_new_cluster: bool,
    /// How many learners the cluster may have. By default there is no limit.
    ///
    /// Each member checks it when it applies a change. So it must be the same on all members.
    pub learners_max: usize,
    /// The names of the founders by their ids, for the first entries of the log. None by default.
    pub founder_names: BTreeMap<u64, String>,
    /// Whether etcd may have written the files. The default is false.
    ///
    /// etcd 3.6 and 3.7 apply an entry that other members have committed while they still write it to
    /// their own log. After a kill, the state may have entries that the log lacks. With this setting
    /// the member gets them from the leader again. Without it, the member takes them for lost.
    pub state_may_be_ahead: bool,
    /// Whether this member has founded the cluster alone. The default is false.
    ///
    /// If it was killed before it had written the first entry of its log, it writes that entry now.
    pub is_only_founder: bool,
    /// Whether the state machine answers each request that a client waits for. The default is false.
    ///
    /// The member can then prove that a request was lost with its leader, and answers
    /// [`Lost`](crate::ProposeError::Lost). A request without an answer could otherwise be applied twice.
    pub answers_each_request: bool,
    /// Whether the state may be damaged, so that the member cannot send snapshots. The default is false.
    ///
    /// The member then also loads the entries before its snapshot, up to [`NodeConfig::catch_up_bytes`].
    pub state_may_be_damaged: bool,
    /// Whether election timeouts are always random, as in etcd. The simulator compares them with the fixed ones.
    pub has_random_timeouts: bool,
    /// Whether the member sends heartbeats as etcd does, without raftwire's fields. The simulator uses it in place of etcd.
    pub has_plain_heartbeats: bool,
    /// When followers commit before their leader. The default is never.
    pub early_commit: EarlyCommit,
    /// The member calls this at each milestone. Only the simulator sets it.
    pub observe: fn(Milestone),
}

impl Default for StartOptions {
    fn default() -> Self {
        Self {
            wal_dir: None,
            kept_snapshots: SNAPSHOTS_KEPT,
            force_new_cluster: false,
            learners_max: usize::MAX,
            founder_names: BTreeMap::new(),
            state_may_be_ahead: false,
            is_only_founder: false,
            answers_each_request: false,
            state_may_be_damaged: false,
            has_random_timeouts: false,
            has_plain_heartbeats: false,
            early_commit: EarlyCommit::Off,
            observe: drop,
        }
    }
}

/// When a follower commits its own proposals early, by counting the quorum itself.
///
/// The leader's setting applies, but a single member with `Off` disables early commits for the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyCommit {
    /// Early commits are disabled for the whole cluster.
    Off,
    /// A follower commits early if it is far from the leader.
    Auto,
    /// Every follower commits early, whatever its distance from the leader.
    Always,
}

/// A founding member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founder {
    /// The id of the member.
    pub id: MemberId,
    /// The addresses for its peers.
    pub urls: Vec<PeerUrl>,
    /// Whether the member starts without a vote.
    pub is_learner: bool,
}

impl NodeConfig {
    /// Returns the default settings of a member with its data in `dir`.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterId, dir: impl Into<PathBuf>) -> Self {
        Self {
            id,
            cluster,
            dir: dir.into(),
            members: Vec::new(),
            join: false,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            election_seed: None,
            pre_vote: true,
            check_quorum: true,
            snapshot_entries: 10_000,
            catch_up_entries: CATCH_UP_ENTRIES,
            catch_up_bytes: 64 << 20,
            wal: WalOptions::default(),
            http_handler: None,
            tls: None,
            trusts_network: false,
            dialect: Dialect::V3_6,
            pool: Pool::new(PoolConfig::default()),
            clients: None,
            request_timeout: Duration::from_secs(5),
            request_bytes_max: 3 << 19,
        }
    }

    /// Returns the shortest time that a follower waits for a leader.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.tick.saturating_mul(self.election_ticks)
    }

    /// Returns the configured addresses of this member.
    pub(crate) fn urls(&self) -> &[PeerUrl] {
        let founder = self.members.iter().find(|founder| founder.id == self.id);
        founder.map(|founder| &founder.urls[..]).unwrap_or_default()
    }

    /// Returns how many ticks it takes until `time` has passed.
    pub(crate) fn ticks_in(&self, time: Duration) -> u32 {
        u32::try_from(time.as_nanos().div_ceil(self.tick.as_nanos().max(1))).unwrap_or(u32::MAX)
    }

    /// Returns the request timeout in ticks.
    pub(crate) fn request_ticks(&self) -> u64 {
        let ticks = self.request_timeout.as_nanos() / self.tick.as_nanos().max(1);
        u64::try_from(ticks).unwrap_or(u64::MAX).clamp(1, u64::MAX >> 1)
    }
}
