//! Starts a member: it founds a cluster, joins one, or continues with the data on its disk.
//!
//! | on disk | `join` | the member |
//! |---|---|---|
//! | nothing | false | begins its log with a committed entry for each founder, ordered by id. All founders write the same entries, as in etcd. |
//! | nothing | true | begins with an empty log, and receives it from the leader |
//! | a log | ignored | reads the newest usable snapshot, and the entries after it |
//!
//! Source: etcd `server/etcdserver/bootstrap.go`.

use super::acks::Acks;
use super::backlog::{Backlogs, PROBE_BYTES_MAX, WINDOW_BYTES};
use super::commit_notices::CommitNotices;
use super::detector::Detector;
use super::distance::Distance;
use super::force::force_new_cluster;
use super::found::{found, found_again};
use super::handover::Handover;
use super::job::committed;
use super::late_writes::LateWrites;
use super::losses::Losses;
use super::old_entries::load_old_entries;
use super::reads::Reads;
use super::restart::{begin_at_state, catch_up_commit, is_stale, restart, review};
use super::snapshot::{IncomingSnapshot, SentSnapshots, SnapshotSchedule};
use super::snapshot_dir::SnapshotDir;
use super::{NodeCore, NodeError, Updates};
use crate::change_rules::ChangeApplier;
use crate::config::{NodeConfig, StartOptions};
use crate::log_limit::LogLimit;
use crate::membership::Members;
use crate::metrics::Metrics;
use crate::payload_copier::PayloadCopier;
use crate::request_ids::RequestIds;
use crate::state_machine::StateMachine;
use crate::trace::Recorder;
use raftwire::raftpb::Entry;
use raftwire_raft::{Position, Raft, Role, StoredState};
use raftwire_storage::disk::{Disk, DiskError};
use raftwire_storage::wal::{self, Wal};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use tracing::info;

/// The maximum size of a message with entries, as in etcd. A single entry may be larger.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// How many messages with entries may be on their way to a follower.
///
/// etcd allows 512, with about one entry each. Here a message has all entries of a turn, and for a
/// slow follower 512 messages would take 40 MiB of the leader's memory.
const INFLIGHT_MESSAGES_MAX: usize = 64;
const HEARTBEAT_TICKS: u32 = 1;
const ELECTION_TICKS_MAX: u32 = 1 << 20;

/// The state that a member starts with.
pub(super) struct InitialState {
    pub(super) wal: Wal,
    pub(super) stored: StoredState,
    /// The members of the snapshot at which the log begins.
    pub(super) members: Members,
}

impl<S: StateMachine> NodeCore<S> {
    /// Starts a member.
    ///
    /// `open_machine` opens the state machine with the files in a directory. `unix_ms` is the
    /// current time. It keeps the request ids apart from those before a restart.
    ///
    /// # Errors
    ///
    /// The configuration is invalid, or the data on disk cannot be read or belongs to another
    /// member.
    pub fn open(
        config: NodeConfig,
        options: &StartOptions,
        open_machine: impl FnOnce(&Path) -> io::Result<S>,
        disk: &Arc<dyn Disk>,
        unix_ms: u64,
    ) -> Result<Self, NodeError> {
        check(&config)?;
        let member_dir = config.dir.join("member");
        let snap_dir = member_dir.join("snap");
        let elsewhere = options.wal_dir.clone();
        let wal_parent = elsewhere.as_deref().and_then(Path::parent);
        let wal_parent = wal_parent.filter(|parent| parent.file_name().is_some());
        for dir in [&*config.dir, &member_dir, &snap_dir].into_iter().chain(wal_parent) {
            create_dir(&**disk, dir).map_err(|error| NodeError::Snap(error.into()))?;
        }
        let machine = open_machine(&snap_dir).map_err(NodeError::OpenState)?;
        let metrics = Metrics::new();
        let snapshot_dir = SnapshotDir::new(
            disk.clone(),
            snap_dir,
            options.kept_snapshots,
            metrics.snapshots.clone(),
        );
        let wal_dir = elsewhere.unwrap_or_else(|| member_dir.join("wal"));
        let has_log = wal::exists(&**disk, &wal_dir)?;
        let mut initial = match has_log {
            true => restart(&config, options, &machine, disk, &wal_dir, &snapshot_dir)?,
            false => found(&config, options, disk, &wal_dir)?,
        };
        if has_log && options.force_new_cluster && options.state_may_be_ahead {
            begin_at_state(&machine, &mut initial, &snapshot_dir)?;
        }
        let durable_index = machine.durable_index().map_err(NodeError::OpenState)?;
        let (snapshot, learners_max) = (initial.stored.compacted, options.learners_max);
        if options.is_only_founder && !config.join && durable_index <= 1 {
            found_again(&config, options, &mut initial.wal, &mut initial.stored)?;
        }
        let unconfirmed_term = machine.durable_term().filter(|_| durable_index > snapshot.index);
        let is_stale = |term: &u64| is_stale(options, &initial.stored, durable_index, *term);
        let unconfirmed_term = unconfirmed_term.filter(|term| !is_stale(term));
        catch_up_commit(options, &mut initial.stored, durable_index, unconfirmed_term)?;
        let change_applier = ChangeApplier { machine: &machine, learners_max, durable_index };
        review(&change_applier, &initial, unconfirmed_term);
        let InitialState { mut wal, mut stored, members } = initial;
        if has_log {
            // Operators choose the survivor for a forced start by this line.
            let end = stored.entries.last().map_or(stored.compacted, Position::from);
            info!("the log ends at term {} index {}", end.term, end.index);
        }
        if has_log && options.force_new_cluster {
            force_new_cluster(&config, &mut wal, &mut stored, &members, &change_applier)?;
        }
        // Until now the witness has shown an accepted loss. A forced start that fails must leave it so.
        wal.keep_witness()?;
        if options.state_may_be_damaged {
            load_old_entries(&**disk, &wal_dir, config.catch_up_bytes, &mut stored)?;
        }
        let mut raft = Raft::new(raft_config(&config, options), stored)?;
        // The state may not know the term of its last entry. That term is at least the last term in the log.
        let last = raft.log().last();
        let lower_bound = (durable_index > last.index).then_some(last.term);
        if let Some(term) = unconfirmed_term.or(lower_bound) {
            raft.expect_entry(Position { index: durable_index, term });
        }
        let replayed = last.index;
        let cannot_replay =
            |entry: &&Entry| committed(entry).request.is_some_and(|it| !machine.can_replay(it));
        // Limit the search to the log. In a damaged database, `durable_index` can be arbitrarily large.
        let applied = snapshot.index + 1..=durable_index.min(last.index);
        let mut applied = applied.rev().filter_map(|it| raft.log().entry(it));
        let unreplayable = applied.find(cannot_replay).map_or(0, |entry| entry.index);
        let known: Vec<_> = members.iter().map(|(id, known)| (id, known.urls.clone())).collect();
        let distance = Distance::new(options);
        let mut member = Self {
            late_writes: LateWrites::new(raft.log().committed()),
            raft,
            wal,
            durable_index,
            unconfirmed_term,
            learners_max,
            has_founded: !has_log && !config.join,
            machine: Arc::new(machine),
            members,
            ids: Arc::new(RequestIds::new(config.id.0, unix_ms)),
            updates: Updates::default(),
            applied: snapshot,
            is_applying: false,
            batch_entries_min: u64::MAX,
            is_committing: false,
            replayed,
            unreplayable,
            everywhere: 0,
            unneeded: 0,
            backlogs: Backlogs::default(),
            outgoing: Vec::new(),
            payloads: PayloadCopier::default(),
            notices: CommitNotices::default(),
            acks: Acks::default(),
            reads: Reads::default(),
            distance,
            detector: Detector::new(&config, options),
            losses: Losses::new(options.answers_each_request),
            handover: Handover::default(),
            snapshot_dir,
            snapshot,
            snapshot_schedule: SnapshotSchedule::default(),
            sent_snapshots: SentSnapshots::default(),
            received_snapshot: None,
            incoming_snapshot: IncomingSnapshot::None,
            unused_states: Vec::new(),
            is_dropping: false,
            logged_leader: (None, Role::Follower),
            refusal_log: LogLimit::default(),
            recorder: Recorder::default(),
            metrics,
            observe: options.observe,
            config,
        };
        // A member that joins a cluster has only the configured addresses until it gets the log.
        if known.is_empty() {
            for founder in member.config.members.clone() {
                member.set_peer(founder.id, &founder.urls);
            }
        }
        for (id, urls) in known {
            member.set_peer(id, &urls);
        }
        Ok(member)
    }
}

/// Creates a directory and its parents durably.
///
/// An existing directory is synced too. An earlier process may have crashed before it was durable.
fn create_dir(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match (disk.create_dir(path), parent) {
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
            create_dir(disk, parent)?;
            disk.create_dir(path)?;
        }
        (created, _) => created?,
    }
    wal::sync_name(disk, path)
}

fn check(config: &NodeConfig) -> Result<(), NodeError> {
    let refuse = |what| Err(NodeError::Config(what));
    if config.id.0 == 0 {
        return refuse("the member id is 0");
    }
    if config.election_ticks <= HEARTBEAT_TICKS {
        return refuse("election_ticks must be at least 2");
    }
    if config.election_ticks > ELECTION_TICKS_MAX {
        return refuse("election_ticks is larger than 1048576");
    }
    if config.tick.is_zero() {
        return refuse("the tick is 0");
    }
    for (position, founder) in config.members.iter().enumerate() {
        if founder.id.0 == 0 {
            return refuse("the id of a founding member is 0");
        }
        let before = &config.members[..position];
        if before.iter().any(|other| other.id == founder.id) {
            return refuse("two founding members have the same id");
        }
    }
    Ok(())
}

fn raft_config(config: &NodeConfig, options: &StartOptions) -> raftwire_raft::Config {
    raftwire_raft::Config {
        election_ticks: config.election_ticks,
        heartbeat_ticks: HEARTBEAT_TICKS,
        seed: config.election_seed.unwrap_or_else(|| fastrand::u64(..)),
        dialect: config.dialect,
        message_bytes_max: MESSAGE_BYTES_MAX,
        inflight_messages_max: INFLIGHT_MESSAGES_MAX,
        inflight_bytes_max: WINDOW_BYTES,
        check_quorum: config.check_quorum,
        pre_vote: config.pre_vote,
        pair_reads: true,
        probe_bytes_max: PROBE_BYTES_MAX,
        ignores_old_refusals: true,
        binds_proposals: options.answers_each_request,
        ..raftwire_raft::Config::new(config.id)
    }
}
