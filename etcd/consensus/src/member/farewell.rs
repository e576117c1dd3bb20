//! A leader that was replaced against its will tells the others that it was alive.
//!
//! Its followers may have taken it for dead. They cannot tell later whether its process has restarted, but they must
//! learn of [a false alarm](super::evidence). So the old leader sends them heartbeats of its old term. To raft, these
//! are messages that the network has delayed.

use super::{Member, SendTo};
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::Role;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Farewell {
    /// The term that this member has led.
    term: u64,
    /// The heartbeats are repeated in this many further ticks, because some connections may still be broken.
    ticks_left: u32,
    is_due: bool,
}

impl<S: StateMachine> Member<S> {
    /// Call it after a message of a peer has ended the leadership of `term`, unless this member was handing over.
    pub(super) fn begin_farewell(&mut self, term: u64) {
        if self.config.pre_vote {
            self.farewell =
                Farewell { term, ticks_left: self.config.election_ticks, is_due: false };
        }
    }

    pub(super) fn tick_farewell(&mut self) {
        // During the election, such a heartbeat could keep a member of the old term from voting.
        if self.farewell.ticks_left > 0 && self.has_other_leader() {
            self.farewell.ticks_left -= 1;
            self.farewell.is_due = true;
        }
    }

    /// Sends the heartbeats that are due. Each heartbeat of the new leader causes a turn that calls this.
    pub(super) fn send_farewell(&mut self, send: &mut SendTo<'_>) {
        if !std::mem::take(&mut self.farewell.is_due) || !self.has_other_leader() {
            return;
        }
        let (from, term) = (self.config.id, self.farewell.term);
        for to in self.successors(from) {
            send(&Message {
                message_type: MessageType::HEARTBEAT,
                from,
                to,
                term,
                ..Message::default()
            });
        }
    }

    fn has_other_leader(&self) -> bool {
        self.raft.role() == Role::Follower && self.raft.leader().is_some()
    }
}
