//! Proves that a proposal was lost with its leader, and tells the caller how.
//!
//! 1. A proposal of term T enters the log in T, or never. A leader appends its own at once. A follower writes T into
//!    the message, and raft ignores messages of other terms than its own.
//! 2. The terms in a log never decrease. So a member that has applied an entry of a later term has applied all
//!    entries of T that will ever be committed.
//! 3. If none of them has answered the proposal, it is lost for good.
//!
//! The third step does not hold after a snapshot, because its entries are not applied one by one. No step depends on a clock.
//!
//! `docs/design.md` says why a member of etcd cannot panic at such a message.

use super::{Loss, NodeCore, ProposeError};
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::Position;

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// See [`StartOptions::answers_each_request`](crate::StartOptions::answers_each_request).
    are_provable: bool,
    /// The last snapshot of a leader that this member has installed since its start.
    pub(super) installed: Position,
    /// The last term that ended with a handover.
    handed_over: u64,
}

impl Losses {
    pub(super) fn new(are_provable: bool) -> Self {
        Self { are_provable, ..Self::default() }
    }

    /// Notes a handover. The successor learns of it from the leader, and the other voters from the successor.
    pub(super) fn notice_handover(&mut self, message: &Message) {
        match message.message_type {
            MessageType::TIMEOUT_NOW => self.handed_over = message.term,
            // Only a successor's request for votes has a context.
            MessageType::VOTE if message.context.as_ref().is_some_and(|it| !it.is_empty()) => {
                self.handed_over = message.term.saturating_sub(1);
            }
            _ => {}
        }
    }
}

/// The term, the role and the last installed snapshot at the time of a proposal. See [`NodeCore::ticket`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ticket {
    term: u64,
    is_leader: bool,
    installed_index: u64,
}

/// The terms whose proposals get no more outcomes. See [`NodeCore::closed_terms`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClosedTerms {
    /// The term of the last applied entry. All earlier ones are closed.
    first_open: u64,
    installed: Position,
    handed_over: u64,
    /// The term of the previous leader, if that leader has been silent for an election timeout.
    /// It is `None` if this member still heard that leader, for example because both were cut off together.
    silent: Option<u64>,
}

impl ClosedTerms {
    /// Returns the answer for a proposal that has got no outcome, unless one may still come.
    ///
    /// [`ProposeError::Lost`] means that it never takes effect. After [`ProposeError::Timeout`] it may have.
    pub(crate) fn verdict(&self, ticket: Ticket, is_recent: bool) -> Option<ProposeError> {
        let may_be_in_snapshot =
            self.installed.index != ticket.installed_index && self.installed.term >= ticket.term;
        let loss = match ticket {
            Ticket { is_leader: false, term, .. } if term == self.handed_over => Loss::Handover,
            Ticket { is_leader: false, term, .. } if is_recent && self.silent == Some(term) => {
                Loss::Recent
            }
            _ => Loss::Failure,
        };
        let error =
            if may_be_in_snapshot { ProposeError::Timeout } else { ProposeError::Lost(loss) };
        (ticket.term < self.first_open).then_some(error)
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Returns the ticket for the requests and membership changes that are proposed now.
    pub(crate) fn ticket(&self) -> Ticket {
        Ticket {
            term: self.raft.term(),
            is_leader: self.led_term().is_some(),
            installed_index: self.losses.installed.index,
        }
    }

    /// Returns the terms in which no proposal can get an outcome any more. Returns `None` while outcomes wait for the caller,
    /// or if the state machine does not answer each request.
    pub(crate) fn closed_terms(&self) -> Option<ClosedTerms> {
        let Losses { are_provable, installed, handed_over } = self.losses;
        let has_outcomes = !self.updates.applied.is_empty() || !self.updates.changed.is_empty();
        (are_provable && !has_outcomes).then_some(ClosedTerms {
            first_open: self.applied.term,
            installed,
            handed_over,
            silent: self.detector.silent_before(self.applied.term),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_that_may_have_the_proposal_prevents_the_proof() {
        let ticket = Ticket { term: 5, is_leader: false, installed_index: 100 };
        let verdict = |first_open, index, term| {
            let installed = Position { index, term };
            ClosedTerms { first_open, installed, ..ClosedTerms::default() }.verdict(ticket, false)
        };
        assert_eq!([verdict(5, 100, 5), verdict(5, 200, 5)], [None; 2]);
        // The snapshot was installed before the proposal, or ends before its term.
        let lost = Some(ProposeError::Lost(Loss::Failure));
        assert_eq!([verdict(6, 100, 5), verdict(6, 200, 4)], [lost; 2]);
        assert_eq!([verdict(6, 200, 5), verdict(6, 200, 6)], [Some(ProposeError::Timeout); 2]);
    }
}
