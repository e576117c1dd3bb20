//! Sends entries that have left the memory, but that the caller can read from its disk.
//!
//! ```text
//! unload ─▶ wanted_entries ─▶ the caller reads them, at any later time ─▶ send_unloaded
//! ```

use crate::log::payload_bytes;
use crate::progress::{InflightLimits, Progress, ProgressState};
use crate::raft::{Raft, Role};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, Message, MessageType};
use std::ops::Range;

impl Raft {
    /// Drops entries up to `index` from memory. They must be stored and applied.
    ///
    /// Followers still get them, until you [`compact`](Self::compact) them.
    pub fn unload(&mut self, index: u64) {
        self.log.unload(index);
    }

    /// Returns the followers that wait for unloaded entries, each with the indexes that it lacks.
    ///
    /// At least half of each follower's window is free.
    pub fn wanted_entries(&self) -> impl Iterator<Item = (MemberId, Range<u64>)> {
        let waiting = self.membership.members().iter().filter(|it| self.awaits_unloaded(it));
        waiting.map(|it| (it.id, it.next..self.log.first_index()))
    }

    /// Sends the first [wanted entries](Self::wanted_entries), unless the follower needs others by now.
    ///
    /// Returns false, and sends nothing, if they are not the entries of this log.
    #[must_use]
    pub fn send_unloaded(&mut self, to: MemberId, entries: Vec<Entry>) -> bool {
        let Some(first) = entries.first().map(|it| it.index) else { return false };
        let Some(peer) = self.led_position(to) else { return true };
        let progress = &self.membership.members()[peer];
        if !self.awaits_unloaded(progress) || progress.next != first {
            return true;
        }
        let is_ours = |(entry, index): (&Entry, u64)| {
            entry.index == index && self.log.unloaded_term(index) == Some(entry.term)
        };
        if !entries.iter().zip(first..).all(is_ours) {
            return false;
        }
        let mut entries = entries.into_iter().peekable();
        while let Some(entry) = entries.next()
            && let Some(log_term) = self.log.unloaded_term(entry.index - 1)
            && !self.membership.members()[peer].inflights.is_full(self.window())
        {
            let mut bytes = entry.encoded_len(self.config.dialect);
            let mut fits = |entry: &Entry| {
                bytes += entry.encoded_len(self.config.dialect);
                bytes as u64 <= self.config.message_bytes_max
            };
            let mut list = vec![entry];
            list.extend(std::iter::from_fn(|| entries.next_if(&mut fits)));
            self.send_after(peer, log_term, list);
        }
        while self.send_entries(peer) {}
        true
    }

    /// Sends an empty append, unless the follower gets entries soon. Returns whether it has sent one.
    ///
    /// The answer shows where the logs match, or that earlier messages were lost.
    pub(crate) fn probe_unloaded(&mut self, peer: usize, log_term: u64) -> bool {
        if self.awaits_unloaded(&self.membership.members()[peer]) {
            return false;
        }
        self.send_after(peer, log_term, Vec::new());
        self.membership.members_mut()[peer].is_throttled = true;
        true
    }

    fn awaits_unloaded(&self, progress: &Progress) -> bool {
        let InflightLimits { messages, bytes } = self.window();
        let half = InflightLimits { messages: messages.div_ceil(2), bytes: bytes.div_ceil(2) };
        self.role == Role::Leader
            && progress.state == ProgressState::Replicate
            && (self.log.floor() + 1..self.log.first_index()).contains(&progress.next)
            && !progress.inflights.is_full(half)
    }

    pub(crate) fn window(&self) -> InflightLimits {
        InflightLimits {
            messages: self.config.inflight_messages_max,
            bytes: self.config.inflight_bytes_max,
        }
    }

    /// Sends the next entries of a follower. The entry before them has `log_term`.
    fn send_after(&mut self, peer: usize, log_term: u64, entries: Vec<Entry>) {
        let (window, commit) = (self.window(), self.log.committed);
        let progress = &mut self.membership.members_mut()[peer];
        let (to, index) = (progress.id, progress.next - 1);
        let bytes = entries.iter().map(|entry| payload_bytes(entry) as u64).sum();
        progress.sent_entries(entries.len() as u64, bytes, window);
        progress.sent_commit = commit;
        let message = self.message(MessageType::APP, to);
        self.send(Message { index, log_term, commit, entries: entries.into(), ..message });
    }
}
