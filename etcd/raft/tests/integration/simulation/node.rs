//! A member with its storage, as the simulation sees it.

use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Dialect, Entry, HardState, Message};

/// The settings of all members in a run.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) dialect: Dialect,
    pub(crate) has_conf_changes: bool,
    pub(crate) election_ticks: u32,
    pub(crate) message_bytes_max: u64,
    pub(crate) committed_bytes_max: u64,
    pub(crate) uncommitted_bytes_max: u64,
    pub(crate) inflight_messages_max: usize,
    pub(crate) inflight_bytes_max: u64,
    pub(crate) check_quorum: bool,
    pub(crate) pre_vote: bool,
    pub(crate) forward_proposals: bool,
    pub(crate) step_down_on_removal: bool,
    /// Whether writes and applied entries are reported later, and several may be on their way.
    pub(crate) is_async: bool,
    pub(crate) lease_reads: bool,
    /// How many of 1000 events begin with a restart, an election, or an isolated member.
    pub(crate) unrest: u32,
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
}

#[derive(Clone, Debug)]
pub(crate) enum Input {
    Tick,
    Step(Message),
    Campaign,
    Read(Vec<u8>),
    TransferLeader(u64),
    Unreachable(u64),
    SnapshotSent(u64, bool),
    ForgetLeader,
    /// Takes a snapshot, and drops entries up to an index.
    Compact(u64),
    /// The process ends and starts again with what it has stored.
    Restart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Ok,
    Dropped,
    Refused,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) term: u64,
    pub(crate) vote: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    pub(crate) leader: u64,
    /// 2 is the leader, as in Go.
    pub(crate) role: u64,
    pub(crate) transferee: u64,
    pub(crate) first_index: u64,
    /// How many writes, and lists of entries to apply, are on their way.
    pub(crate) unfinished: [u64; 2],
    /// Six numbers for each member, if this one leads.
    pub(crate) members: Vec<u64>,
    /// A committed membership change was impossible. Go's raft panics, and ours has no more to show.
    ///
    /// With asynchronous writes, a leader may end a joint change twice.
    pub(crate) is_broken: bool,
}

impl Status {
    pub(crate) fn broken() -> Self {
        Self { is_broken: true, ..Self::default() }
    }

    pub(crate) fn leads_one_voter(&self) -> bool {
        let is_voter = |member: &&[u64]| member[5] & 1 == 0;
        self.is_leader() && self.members.chunks(6).filter(is_voter).count() == 1
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role == 2
    }
}

/// What a member asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) must_sync: bool,
    pub(crate) hard_state: HardState,
    pub(crate) entries: Vec<Entry>,
    pub(crate) snapshot: u64,
    pub(crate) reads: Vec<(u64, Vec<u8>)>,
    pub(crate) messages: Vec<Message>,
    pub(crate) committed: Vec<Entry>,
    /// The configuration after each membership change that was applied.
    pub(crate) conf_states: Vec<ConfState>,
    pub(crate) status: Status,
}

pub(crate) trait Node {
    /// `timeout` replaces the random election timeout first.
    fn input(&mut self, input: &Input, timeout: u32) -> (Outcome, Status);
    /// Carries out what the member asks for, unless it crashes before it has stored anything.
    fn turn(&mut self, crashes: bool, timeout: u32) -> Turn;
    /// Finishes the oldest write, and returns the messages that waited for it.
    fn finish_write(&mut self, timeout: u32) -> (Vec<Message>, Status);
    /// Applies the oldest list of entries that is on its way.
    fn finish_apply(&mut self, timeout: u32) -> (Vec<ConfState>, Status);
    /// Returns whether the log has a committed entry, as far as this is known.
    fn has_entry(&self, index: u64, term: u64) -> bool {
        let _ = (index, term);
        true
    }
}

pub(crate) fn ids(ids: &[u64]) -> Vec<MemberId> {
    ids.iter().map(|id| MemberId(*id)).collect()
}
