//! A node without threads and sockets: see [`NodeCore`].

mod acks;
mod apply;
mod backlog;
mod commit_notices;
mod detector;
mod distance;
mod divergence;
mod error;
mod force;
mod found;
mod handover;
mod job;
mod kept_entries;
mod late_writes;
mod losses;
mod old_entries;
mod open;
mod propose;
mod reads;
mod receive;
mod restart;
mod snapshot;
mod snapshot_dir;
mod status;
#[cfg(test)]
mod tests;
mod transfers;
mod trust;
mod turn;

pub use divergence::OtherVoter;
pub use error::{Loss, NodeError, ProposeError, ReadError};
pub use job::{FinishedJob, Job};
pub(crate) use losses::{ClosedTerms, Ticket};
pub(crate) use snapshot_dir::SnapshotDir;
pub use status::Status;
pub(crate) use trust::Confirmation;

use crate::config::NodeConfig;
use crate::log_limit::LogLimit;
use crate::membership::{ChangeRefused, Members};
use crate::metrics::Metrics;
use crate::milestone::Milestone;
use crate::payload_copier::PayloadCopier;
use crate::request_ids::RequestIds;
use crate::state_machine::StateMachine;
use crate::trace::Recorder;
use acks::Acks;
use backlog::Backlogs;
use commit_notices::CommitNotices;
use detector::Detector;
use distance::Distance;
use handover::Handover;
use late_writes::LateWrites;
use losses::Losses;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::PeerUrl;
use raftwire_raft::{Position, Raft, Role};
use raftwire_storage::snap::ReceivedState;
use raftwire_storage::wal::Wal;
use reads::Reads;
use snapshot::{IncomingSnapshot, SentSnapshots, SnapshotSchedule};
use std::sync::Arc;
use std::time::Duration;

/// Sends a message to a peer.
pub type SendTo<'a> = dyn FnMut(&Message) + 'a;

/// A node without threads and sockets: raft, its log on disk, and the state machine.
///
/// The caller makes the turns of the node:
///
/// ```text
/// receive  propose  read  change  tick     inputs
///    └────────┴──────┼─────┴───────┘
///                    │
///     begin_turn       messages leave that need not wait for the disk
///     apply_requests   committed requests are applied
///     persist          entries and votes reach the disk, then a follower sends its answers
///     end_turn         more committed entries are applied, a limited number at a time
///                    │
///     take_updates     results for clients, and changes of peers
/// ```
///
/// A turn is due while [`has_work`](Self::has_work) returns true. It handles all inputs since the
/// last turn with one fsync. `begin_turn` and `persist` are separate, so that messages travel while
/// the disk writes. Between these two calls, a leader may receive heartbeat answers.
/// That is safe, because a heartbeat answer commits no entry.
///
/// Only [`persist`](Self::persist) and [`open`](Self::open) block on the disk. After an error the
/// core must not be used any more.
pub struct NodeCore<S: StateMachine> {
    config: NodeConfig,
    raft: Raft,
    wal: Wal,
    machine: Arc<S>,
    members: Members,
    ids: Arc<RequestIds>,
    updates: Updates<S::Outcome>,

    /// The last applied entry.
    applied: Position,
    /// Whether a job is applying requests.
    is_applying: bool,
    /// A job applies the committed entries if at least this many wait.
    batch_entries_min: u64,
    /// Whether a job is committing the state.
    is_committing: bool,
    late_writes: LateWrites,
    /// The state machine had applied the entries up to this index when the member started.
    durable_index: u64,
    /// The term of the entry at `durable_index`, until the log has committed that entry.
    unconfirmed_term: Option<u64>,
    learners_max: usize,
    /// Whether the member has founded its cluster at this start.
    has_founded: bool,
    /// The log had the entries up to this index when the member started.
    replayed: u64,
    /// The last applied entry that a follower could not apply. See [`StateMachine::can_replay`].
    unreplayable: u64,
    /// All members have the entries up to this index, as far as this member knows.
    everywhere: u64,
    /// The entries up to this index need not stay in memory for any member.
    unneeded: u64,
    backlogs: Backlogs,

    /// Messages that leave in this step. Its memory is used again.
    outgoing: Vec<Message>,
    payloads: PayloadCopier,
    notices: CommitNotices,
    acks: Acks,
    reads: Reads,
    distance: Distance,
    detector: Detector,
    losses: Losses,
    handover: Handover,

    snapshot_dir: SnapshotDir,
    /// The newest snapshot on disk.
    snapshot: Position,
    snapshot_schedule: SnapshotSchedule,
    sent_snapshots: SentSnapshots<S::Snapshot>,
    /// The newest snapshot of a leader that no job has read yet.
    received_snapshot: Option<(Box<Message>, ReceivedState)>,
    incoming_snapshot: IncomingSnapshot<S>,
    /// States that are no longer needed. A job drops them, because releasing the memory or the file
    /// of a large one takes up to a second.
    unused_states: Vec<Box<dyn Send>>,
    /// Whether a job is dropping states.
    is_dropping: bool,

    /// The leader and the role that were logged last.
    logged_leader: (Option<MemberId>, Role),
    refusal_log: LogLimit,
    pub(crate) recorder: Recorder,
    pub(crate) metrics: Metrics,
    pub(crate) observe: fn(Milestone),
}

/// The changes since the last call of [`NodeCore::take_updates`].
#[derive(Debug)]
pub struct Updates<O> {
    /// Requests that were applied, with their outcomes.
    pub applied: Vec<(u64, O)>,
    /// Membership changes that were applied or refused.
    pub changed: Vec<(u64, Result<(), ChangeRefused>)>,
    /// Reads that the state machine can answer now.
    pub readable: Vec<u64>,
    /// Changes for the transport.
    pub peers: Vec<PeerChange>,
}

impl<O> Default for Updates<O> {
    fn default() -> Self {
        Self { applied: Vec::new(), changed: Vec::new(), readable: Vec::new(), peers: Vec::new() }
    }
}

impl<O> Updates<O> {
    fn is_empty(&self) -> bool {
        let Self { applied, changed, readable, peers } = self;
        applied.is_empty() && changed.is_empty() && readable.is_empty() && peers.is_empty()
    }
}

/// How the streams to a member change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerChange {
    /// The member is new, or its addresses changed.
    Set(MemberId, Vec<PeerUrl>),
    /// The member was removed for good.
    Removed(MemberId),
}

impl<S: StateMachine> std::fmt::Debug for NodeCore<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeCore")
            .field("id", &self.config.id)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Returns whether a turn is due.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let raft = &self.raft;
        raft.has_messages()
            || raft.has_reads()
            || raft.must_write()
            || self.late_writes.is_index_due()
            || self.can_apply_here()
            || self.logged_leader != (raft.leader(), raft.role())
            || self.reads.are_due(self)
    }

    /// Takes what changed since the last call.
    pub fn take_updates(&mut self) -> Updates<S::Outcome> {
        std::mem::take(&mut self.updates)
    }

    /// Takes back the lists of handled updates, so that they are not allocated again.
    pub(crate) fn recycle(&mut self, mut updates: Updates<S::Outcome>) {
        if self.updates.is_empty() {
            updates.applied.clear();
            updates.changed.clear();
            updates.readable.clear();
            updates.peers.clear();
            self.updates = updates;
        }
    }

    /// Tells the member that a tick has passed.
    pub fn tick(&mut self) {
        self.detector.tick(&mut self.raft);
        self.release_proposals();
        self.reads.tick();
        self.tick_snapshots();
        self.find_unneeded();
        self.tick_late_writes();
    }

    /// Does what [`tick`](Self::tick) does, for a member that knows the time since its start.
    pub(crate) fn tick_at(&mut self, now: Duration) {
        self.raft.set_time(now);
        self.tick();
    }

    /// Starts an election, unless this member leads or has no vote.
    pub fn campaign(&mut self) {
        self.raft.campaign();
    }

    /// Starts an election if this member is the only voter. It need not wait for a leader then.
    pub(crate) fn campaign_if_alone(&mut self) {
        if self.is_only_voter() && self.raft.leader().is_none() {
            self.campaign();
        }
    }

    /// Asks the leader, which may be this member, to hand over to `to`.
    pub fn transfer_leader(&mut self, to: MemberId) {
        self.raft.transfer_leader(to);
    }

    /// Tells the member that messages to `peer` were lost.
    pub fn report_unreachable(&mut self, peer: MemberId) {
        self.raft.report_unreachable(peer);
    }

    /// Returns the state machine.
    #[must_use]
    pub fn machine(&self) -> &Arc<S> {
        &self.machine
    }

    /// Returns whether the cluster removed this member.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.members.is_removed(self.config.id)
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn snapshot_dir(&self) -> &SnapshotDir {
        &self.snapshot_dir
    }

    pub(crate) fn ids(&self) -> Arc<RequestIds> {
        self.ids.clone()
    }

    /// Returns the number of fsyncs of the log.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.wal.stats().syncs
    }

    /// Records when the message arrived and when it was decoded.
    pub(crate) fn record_receipt(&self, message: &Message, received_ns: u64) {
        if self.recorder.is_on() && message.message_type == MessageType::APP {
            let indexes = message.entries.iter().map(|entry| entry.index);
            self.recorder.decoded(indexes, received_ns);
        }
    }

    /// Records when the clients made the requests that are proposed next.
    pub(crate) fn record_proposals(&self, proposed_ns: impl Iterator<Item = u64>) {
        if self.recorder.is_on() && self.raft.role() == Role::Leader {
            let first = self.raft.log().last().index + 1;
            self.recorder.proposed(first, proposed_ns);
        }
    }

    /// Writes the rest of the log and closes it.
    ///
    /// # Errors
    ///
    /// [`NodeError::Wal`].
    pub fn close(self) -> Result<(), NodeError> {
        Ok(self.wal.close()?)
    }
}
