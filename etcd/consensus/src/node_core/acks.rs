//! Leaves out a follower's answer to a commit notice.
//!
//! A leader sends the commit index in an append without entries, and raft answers each append. That answer
//! repeats the one before it, and costs the leader a wake-up. If the earlier answer was lost, the leader sends
//! another append after its next heartbeat. That one raises no commit index, so it gets an answer.

use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};

#[derive(Debug, Default)]
pub(super) struct Acks {
    /// The receiver, the term and the index of the last answer that has accepted entries.
    last: Option<(MemberId, u64, u64)>,
    /// Whether a message that needs an answer has arrived since the last answer.
    is_owed: bool,
}

impl Acks {
    /// Looks at a message before raft gets it. The member's commit index is `committed`.
    pub(super) fn receive(&mut self, message: &Message, committed: u64) {
        self.is_owed |= match message.message_type {
            MessageType::APP => {
                !message.entries.is_empty() || message.commit.min(message.index) <= committed
            }
            other => other == MessageType::SNAP,
        };
    }

    /// Returns whether an answer that accepts entries must be sent.
    pub(super) fn is_needed(&mut self, answer: &Message) -> bool {
        // An answer with index 0 tells an old leader about the new term. It may be lost, so each heartbeat must get one.
        let is_term = answer.index == 0;
        let answer = Some((answer.to, answer.term, answer.index));
        let is_new = std::mem::replace(&mut self.last, answer) != answer;
        std::mem::take(&mut self.is_owed) || is_new || is_term
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::raftpb::Entry;

    #[test]
    fn each_heartbeat_of_an_old_term_gets_an_answer() {
        let (mut acks, answer) = (Acks::default(), Message { term: 7, ..Message::default() });
        assert!(acks.is_needed(&answer) && acks.is_needed(&answer));
    }

    #[test]
    fn only_the_first_notice_of_a_commit_gets_no_answer() {
        let mut acks = Acks::default();
        // The member has the entries up to 5, and has committed those up to 4.
        let mut is_answered = |term, entries, commit, committed| {
            let entries = vec![Entry::default(); entries].into();
            let message = Message { term, index: 5, ..Message::default() };
            let append =
                Message { message_type: MessageType::APP, entries, commit, ..message.clone() };
            acks.receive(&append, committed);
            acks.is_needed(&message)
        };
        assert!(is_answered(1, 1, 4, 4));
        assert!(!is_answered(1, 0, 5, 4));
        // The leader asks again, or repeats entries.
        assert!(is_answered(1, 0, 5, 5) && is_answered(1, 0, 9, 5) && is_answered(1, 1, 5, 4));
        assert!(is_answered(2, 0, 5, 4), "a new leader knows nothing yet");
    }
}
