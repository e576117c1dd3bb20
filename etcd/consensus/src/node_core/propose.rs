//! Proposals of clients: requests, membership changes and reads.

use super::{NodeCore, ProposeError};
use crate::conf_change;
use crate::json::MemberJson;
use crate::membership::{ChangeRefused, MemberChange};
use crate::state_machine::StateMachine;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::Entry;
use raftwire_raft::Role;

impl<S: StateMachine> NodeCore<S> {
    /// Proposes requests in one message.
    ///
    /// # Errors
    ///
    /// [`Dropped`](ProposeError::Dropped) or [`TooManyRequests`](ProposeError::TooManyRequests),
    /// for all requests.
    pub fn propose(
        &mut self,
        requests: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), ProposeError> {
        if self.is_full() {
            return Err(ProposeError::TooManyRequests);
        }
        let entries =
            requests.into_iter().map(|data| Entry { data: Some(data), ..Entry::default() });
        self.raft.propose(entries).map_err(|_| ProposeError::Dropped)
    }

    /// Returns the term, if this member leads.
    pub(crate) fn led_term(&self) -> Option<u64> {
        (self.raft.role() == Role::Leader).then(|| self.raft.term())
    }

    /// Returns whether this member forwards its proposals to `peer`.
    pub(crate) fn forwards_to(&self, peer: MemberId) -> bool {
        self.raft.leader() == Some(peer)
    }

    /// Returns whether this member leads and the entries in its memory exceed their limit.
    pub(super) fn is_full(&self) -> bool {
        self.raft.role() == Role::Leader && self.has_large_log()
    }

    pub(super) fn has_large_log(&self) -> bool {
        self.raft.log().bytes() > 2 * self.config.catch_up_bytes
    }

    /// Proposes a membership change.
    ///
    /// # Errors
    ///
    /// [`Refused`](ProposeError::Refused) if this member knows that the change is impossible, or
    /// [`Dropped`](ProposeError::Dropped).
    pub fn change(&mut self, request: u64, change: &MemberChange) -> Result<(), ProposeError> {
        let is_learner = matches!(change, MemberChange::Update { id, .. }
            if self.members.get(*id).is_some_and(|member| member.is_learner));
        let known = MemberJson { is_learner, ..MemberJson::default() };
        let entry = match conf_change::propose_with(request, change, known) {
            Ok(entry) if !change.changes_no_vote() => entry,
            _ => return Err(ProposeError::Refused(ChangeRefused::Impossible)),
        };
        let is_joint = !self.raft.conf_state().voters_outgoing.is_empty();
        let leaves_joint = matches!(change, MemberChange::LeaveJoint);
        if self.raft.has_pending_conf_change() || is_joint != leaves_joint {
            return Err(ProposeError::Refused(ChangeRefused::Pending));
        }
        self.raft.propose([entry]).map_err(|_| ProposeError::Dropped)
    }

    /// Asks for a linearizable read.
    ///
    /// `request` is in [`Updates::readable`](super::Updates::readable) once all entries that are
    /// committed now are applied.
    pub fn read(&mut self, request: u64) {
        self.reads.add(request, self.config.request_ticks());
    }
}
