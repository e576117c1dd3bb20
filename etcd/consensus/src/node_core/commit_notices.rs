//! Holds back a leader's appends without entries, which only tell followers the commit index.
//!
//! Raft sends such a message to each follower at every commit, and each one gets an answer. The next
//! append with entries tells the commit index too. So the member holds these messages back
//! until it has no other work, and drops those to followers that get entries. Raft allows the loss
//! of any message, and the delay is less than a millisecond.

use super::SendTo;
use raftwire::raftpb::{Message, MessageType};

#[derive(Debug, Default)]
pub(super) struct CommitNotices {
    held: Vec<Message>,
}

impl CommitNotices {
    pub(super) fn clear(&mut self) {
        self.held.clear();
    }

    /// Sends `message`, or holds it back if it is an append without entries.
    pub(super) fn send_or_hold(&mut self, message: Message, send: &mut SendTo<'_>) {
        if message.message_type == MessageType::APP {
            self.held.retain(|held| held.to != message.to);
            if message.entries.is_empty() {
                self.held.push(message);
                return;
            }
        }
        send(&message);
    }

    /// Sends all messages that were held back.
    pub(super) fn flush(&mut self, send: &mut SendTo<'_>) {
        for held in self.held.drain(..) {
            send(&held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::MemberId;
    use raftwire::raftpb::Entry;

    fn append(to: u64, commit: u64, entries: usize) -> Message {
        let entries = vec![Entry::default(); entries].into();
        let message_type = MessageType::APP;
        Message { message_type, to: MemberId(to), commit, entries, ..Message::default() }
    }

    #[test]
    fn drops_a_notice_if_entries_to_the_same_follower_come_next() {
        let mut notices = CommitNotices::default();
        let mut sent = Vec::new();
        let mut send = |message: &Message| sent.push((message.to.0, message.commit));
        notices.send_or_hold(append(1, 5, 0), &mut send);
        notices.send_or_hold(append(2, 5, 0), &mut send);
        notices.send_or_hold(append(1, 6, 0), &mut send);
        notices.send_or_hold(append(2, 6, 1), &mut send);
        let heartbeat = Message { to: MemberId(2), commit: 7, ..Message::default() };
        notices.send_or_hold(heartbeat, &mut send);
        notices.flush(&mut send);
        notices.flush(&mut send);
        assert_eq!(sent, [(2, 6), (2, 7), (1, 6)]);
    }
}
