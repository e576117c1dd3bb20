//! The status of a member.

use super::NodeCore;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire_raft::Role;

/// The status of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The id of the member.
    pub id: MemberId,
    /// Its role in raft.
    pub role: Role,
    /// The leader, if the member knows one.
    pub leader: Option<MemberId>,
    /// The current term.
    pub term: u64,
    /// The highest index that the member knows to be committed.
    pub commit: u64,
    /// The highest applied index.
    pub applied: u64,
    /// The first index in memory.
    pub first_index: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// The index of the newest snapshot on disk.
    pub snapshot_index: u64,
    /// The members with a vote.
    pub voters: Vec<u64>,
    /// The old voters during a joint change.
    pub voters_outgoing: Vec<u64>,
    /// The members without a vote.
    pub learners: Vec<u64>,
    /// The learners that have 90 % of the log, as etcd demands for a promotion. Only a leader knows them.
    pub ready_learners: Vec<u64>,
}

impl Status {
    /// Returns whether the member itself has no vote.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.learners.contains(&self.id.0)
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Updates the metrics at a tick. `gap` is the time since the tick before.
    pub(crate) fn update_metrics(&self, gap: std::time::Duration) {
        self.metrics.log_bytes.set(self.wal.stats().bytes.try_into().unwrap_or(i64::MAX));
        if self.raft.role() == Role::Leader && gap > self.config.tick.saturating_mul(2) {
            self.metrics.late_heartbeats.inc_by(self.members.iter().skip(1).count() as u64);
        }
    }

    /// Updates `status`, except for its lists of voters and learners.
    pub fn update_status(&self, status: &mut Status) {
        let raft = &self.raft;
        status.id = self.config.id;
        (status.leader, status.role) = (raft.leader(), raft.role());
        status.term = raft.term();
        status.commit = raft.log().committed();
        status.applied = self.applied.index;
        status.first_index = raft.log().first_index();
        status.last_index = raft.log().last().index;
        status.snapshot_index = self.snapshot.index;
        let enough = status.last_index - status.last_index / 10;
        let ready = raft.members().iter().filter(|it| it.is_learner && it.matched >= enough);
        status.ready_learners.clear();
        status.ready_learners.extend(ready.map(|learner| learner.id.0));
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft.term()
    }

    /// Returns the commit index, and the last index in the log.
    pub(crate) fn log_ends(&self) -> (u64, u64) {
        (self.raft.log().committed(), self.raft.log().last().index)
    }

    /// Updates the lists of members in `status`. They change only with the membership.
    pub(crate) fn update_voters(&self, status: &mut Status) {
        let state = self.raft.conf_state();
        let numbers = |ids: &[MemberId]| ids.iter().map(|id| id.0).collect();
        status.voters = numbers(&state.voters);
        status.voters_outgoing = numbers(&state.voters_outgoing);
        status.learners = numbers(&state.learners);
    }
}
