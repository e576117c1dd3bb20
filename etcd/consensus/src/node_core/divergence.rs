//! Finds out that another member has another history. Raft assumes that this cannot happen.
//!
//! It happens after members have lost their directories, or got older copies. Raft would then mix
//! the two histories, or let two leaders serve. So the member ends before it writes or answers.

use super::{NodeCore, NodeError};
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Entry, EntryType, Message, MessageType};
use std::io;
use thiserror::Error;

/// The log has no other voter, but one exists. It is the source of a [`NodeError::State`].
#[derive(Debug, Error)]
#[error(
    "this member is the only voter in its log, but member {0} votes in a cluster with the same id"
)]
pub struct OtherVoter(MemberId);

impl<S: StateMachine> NodeCore<S> {
    /// Returns whether the applied entries leave no other voter.
    pub(crate) fn is_only_voter(&self) -> bool {
        let ConfState { voters, voters_outgoing, .. } = self.raft.conf_state();
        voters[..] == [self.config.id] && voters_outgoing.is_empty()
    }

    /// Fails if the message proves that the cluster has a voter which this member has forgotten.
    ///
    /// Only the only voter can add another one, so its log has that change.
    pub(super) fn check_sender(&self, message: &Message) -> Result<(), NodeError> {
        let is_proof = match message.message_type {
            MessageType::APP | MessageType::HEARTBEAT | MessageType::SNAP => true,
            // After a restore, old members without a quorum may still run. They do no harm.
            MessageType::VOTE | MessageType::PRE_VOTE => self.has_founded,
            _ => false,
        };
        let from = message.from;
        let is_forgotten = is_proof
            && self.has_no_other_voter()
            && ![MemberId(0), self.config.id].contains(&from)
            && !self.members.is_removed(from);
        match is_forgotten {
            true => Err(NodeError::State(io::Error::other(OtherVoter(from)))),
            false => Ok(()),
        }
    }

    /// Returns whether the whole log leaves no other voter, with the entries that are not applied.
    fn has_no_other_voter(&self) -> bool {
        // A message may arrive before the only founder has applied its own addition.
        if self.has_founded && self.applied.index == 0 {
            return self.config.members.len() == 1;
        }
        let log = self.raft.log();
        let is_change = |entry: &Entry| entry.entry_type != EntryType::NORMAL;
        self.is_only_voter()
            && self.applied.index >= self.durable_index
            && !log.range(self.applied.index + 1..=log.last().index).any(is_change)
    }

    /// Returns the first entry in which an append contradicts this log, if it is from the leader.
    ///
    /// Raft acknowledges an append before its commit index without reading it.
    pub(super) fn find_conflict(&self, message: &Message) -> Option<u64> {
        if message.message_type != MessageType::APP {
            return None;
        }
        let log = self.raft.log();
        let has_other_term = |index: u64, term: u64| {
            index <= log.committed() && log.term(index).is_some_and(|own| own != term)
        };
        // A term has two leaders if a voter has forgotten its vote. But no leader has written the
        // entries of term 1: each founder encodes them by itself.
        let has_other_data = |entry: &Entry| {
            let own = log.entry(entry.index).filter(|own| own.term == entry.term && own.term > 1);
            own.is_some_and(|own| data(own) != data(entry))
        };
        // A leader that has compacted the entry may not know its term.
        if message.log_term != 0 && has_other_term(message.index, message.log_term) {
            return Some(message.index);
        }
        let mut shared = message.entries.iter().take_while(|it| it.index <= log.last().index);
        shared.find(|it| has_other_term(it.index, it.term) || has_other_data(it)).map(|it| it.index)
    }
}

fn data(entry: &Entry) -> &[u8] {
    entry.data.as_deref().unwrap_or_default()
}
