//! The heartbeats at both ends of a leader's term, which its followers need to weigh [evidence](super::evidence).
//!
//! - A new leader sends one at once. Only a heartbeat shows that it runs raftwire, and it may die in its first tick.
//! - A leader that was replaced against its will sends heartbeats of its old term. They show that it was alive, so that
//!   the followers learn of a false alarm. To raft, these are messages that the network has delayed.

use super::{Member, SendTo};
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::Role;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExtraHeartbeats {
    /// The last term that this member has led.
    term: u64,
    /// A replaced leader repeats its heartbeat in this many further ticks, because some connections may still be broken.
    ticks_left: u32,
    is_due: bool,
}

impl<S: StateMachine> Member<S> {
    /// Call it after a message of a peer has ended this member's leadership, unless it was handing over.
    pub(super) const fn note_replacement(&mut self) {
        self.extra_heartbeats.ticks_left = self.config.election_ticks;
    }

    pub(super) fn tick_extra_heartbeats(&mut self) {
        // During the election, a heartbeat could keep a member of the old term from voting.
        if self.extra_heartbeats.ticks_left > 0 && self.has_other_leader() {
            self.extra_heartbeats.ticks_left -= 1;
            self.extra_heartbeats.is_due = true;
        }
    }

    /// Sends the heartbeats that are due. At a replaced leader, each heartbeat of the new one causes a turn that calls this.
    pub(super) fn send_extra_heartbeats(&mut self, send: &mut SendTo<'_>) {
        let is_due = match self.led_term().filter(|term| *term != self.extra_heartbeats.term) {
            Some(term) => {
                self.extra_heartbeats = ExtraHeartbeats { term, ..ExtraHeartbeats::default() };
                true
            }
            None => std::mem::take(&mut self.extra_heartbeats.is_due) && self.has_other_leader(),
        };
        if !is_due || !self.config.pre_vote {
            return;
        }
        let (from, term) = (self.config.id, self.extra_heartbeats.term);
        let message_type = MessageType::HEARTBEAT;
        let mut heartbeat = Message { message_type, from, term, ..Message::default() };
        self.complete_heartbeat(&mut heartbeat);
        for to in self.successors(from) {
            heartbeat.to = to;
            send(&heartbeat);
        }
    }

    fn has_other_leader(&self) -> bool {
        self.raft.role() == Role::Follower && self.raft.leader().is_some()
    }
}
