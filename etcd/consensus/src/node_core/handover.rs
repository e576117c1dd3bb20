//! Hands the leadership over, and keeps the proposals of followers meanwhile.
//!
//! Raft drops proposals during a handover. If the handover succeeds, the new term [proves their loss](super::losses)
//! to the follower. But if raft gives up, the term stays, and the clients would wait for their timeout. So the leader
//! keeps the proposals, and appends them then. To raft, they are messages that the network has delayed.

use super::NodeCore;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, Message};
use raftwire_raft::{Progress, Role};

#[derive(Debug, Default)]
pub(super) struct Handover {
    proposals: Vec<Message>,
    /// The memory that the proposals take.
    bytes: u64,
}

impl<S: StateMachine> NodeCore<S> {
    /// Hands the leadership over to the member that `choose` returns. Only a leader does anything.
    pub(crate) fn hand_over(
        &mut self,
        choose: impl FnOnce(&[Progress]) -> Option<MemberId>,
    ) -> Option<MemberId> {
        let successor = (self.raft.role() == Role::Leader).then(|| choose(self.raft.members()))?;
        successor.inspect(|id| self.raft.transfer_leader(*id))
    }

    /// Keeps a proposal until the handover has ended. Drops it if the kept ones take `catch_up_bytes` already.
    pub(super) fn hold_proposal(&mut self, proposal: Message) {
        if self.handover.bytes >= self.config.catch_up_bytes {
            return self.log_refusal(&proposal, &"too many wait for the end of a handover");
        }
        // The other fields could keep a receive block alive.
        let Message { message_type, from, to, term, entries, .. } = proposal;
        let size =
            |entry: &Entry| size_of::<Entry>() + entry.data.as_deref().map_or(0, <[u8]>::len);
        self.handover.bytes +=
            (size_of::<Message>() + entries.iter().map(size).sum::<usize>()) as u64;
        self.handover.proposals.push(Message {
            message_type,
            from,
            to,
            term,
            entries,
            ..Message::default()
        });
    }

    /// Appends the kept proposals if raft has given up the handover. Drops them if this member no longer leads.
    pub(super) fn release_proposals(&mut self) {
        if self.raft.transferee().is_some() {
            return;
        }
        for proposal in std::mem::take(&mut self.handover).proposals {
            if self.raft.role() == Role::Leader && !self.is_full() {
                let stepped = self.step(proposal);
                debug_assert!(stepped.is_ok(), "only a leader's message can end the member");
            }
        }
    }
}
