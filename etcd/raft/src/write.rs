//! What must be stored before the member may answer.
//!
//! ```text
//! begin_write ──▶ Write ──▶ the caller stores it ──▶ finish_write
//! ```
//!
//! Answers that give a vote or acknowledge entries wait for the write that stores them. A leader
//! acknowledges its own entries in the same way. Several writes may be on their way at a time.

use crate::log::Position;
use crate::raft::Raft;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, HardState, Message, Snapshot};
use std::collections::{VecDeque, vec_deque};
use std::sync::atomic::{AtomicU64, Ordering};

/// What is not stored yet.
#[derive(Debug, Default)]
pub(crate) struct Unwritten {
    /// The hard state that is stored or being written.
    hard_state: HardState,
    /// The term and the vote that are stored.
    stored_vote: (u64, MemberId),
    /// The answers that wait for a write, also those to this member itself.
    pub(crate) held: VecDeque<Message>,
    /// How many of them wait for writes that have begun.
    begun: usize,
    /// Empty, but its memory is used again.
    own: Vec<Message>,
    /// The number of the next write that begins, and of the next one that counts as stored.
    next_begun: u64,
    next_finished: u64,
    /// Writes that were finished before earlier ones.
    early: Vec<Write>,
    /// Distinguishes the writes of this `Raft` from those before a restart.
    instance: u64,
}

impl Unwritten {
    pub(crate) fn new(stored: HardState) -> Self {
        static INSTANCES: AtomicU64 = AtomicU64::new(0);
        let instance = INSTANCES.fetch_add(1, Ordering::Relaxed);
        let stored_vote = (stored.term, stored.vote);
        Self { hard_state: stored, stored_vote, instance, ..Self::default() }
    }
}

/// What the caller must store. See [`Raft::begin_write`].
///
/// Store the snapshot first, then the entries, and then the hard state, or all at once. The hard state
/// refers to the entries.
#[derive(Debug)]
#[must_use = "pass it to `Raft::finish_write` when it is stored"]
pub struct Write {
    /// The term, the vote and the commit index, if any of them changed.
    pub hard_state: Option<HardState>,
    /// Whether the write must be durable before it is finished.
    ///
    /// A commit index alone need not be. After a crash, the member learns it again.
    pub must_sync: bool,
    /// Whether there is a [received snapshot](Raft::received_snapshot), which replaces the log.
    ///
    /// The caller also replaces its state machine. Raft has adopted the configuration of the snapshot,
    /// and counts it as applied when the write is finished. Until then there are no entries to apply.
    pub has_snapshot: bool,
    /// The entries after this index are new.
    after: u64,
    last: Position,
    term: u64,
    held: usize,
    instance: u64,
    number: u64,
    vote: (u64, MemberId),
}

impl Raft {
    /// Returns whether the term or the vote is not stored yet.
    #[must_use]
    pub fn changes_vote(&self) -> bool {
        (self.term, self.vote) != self.unwritten.stored_vote
    }

    fn has_new_vote(&self) -> bool {
        let written = &self.unwritten.hard_state;
        (self.term, self.vote) != (written.term, written.vote)
    }

    /// Returns whether [`begin_write`](Self::begin_write) has anything new but a commit index, which
    /// need not be stored soon.
    #[must_use]
    pub fn must_write(&self) -> bool {
        self.unwritten.held.len() > self.unwritten.begun
            || self.log.written < self.log.last().index
            || self.has_new_snapshot()
            || self.has_new_vote()
    }

    fn has_new_snapshot(&self) -> bool {
        self.snapshots.received.is_some() && !self.snapshots.is_writing
    }

    /// Returns what must be stored next, if there is anything.
    ///
    /// Several writes may be on their way at a time. A later write may replace the entries of an earlier
    /// one, so store them in their order.
    pub fn begin_write(&mut self) -> Option<Write> {
        let hard_state = self.hard_state();
        let is_changed = hard_state != self.unwritten.hard_state;
        if !is_changed && !self.must_write() {
            return None;
        }
        let last = self.log.last();
        let has_snapshot = self.has_new_snapshot();
        let write = Write {
            must_sync: self.has_new_vote() || self.log.written < last.index || has_snapshot,
            hard_state: is_changed.then_some(hard_state),
            has_snapshot,
            after: self.log.written,
            last,
            term: self.term,
            held: self.unwritten.held.len() - self.unwritten.begun,
            instance: self.unwritten.instance,
            number: self.unwritten.next_begun,
            vote: (self.term, self.vote),
        };
        self.unwritten.next_begun += 1;
        self.unwritten.hard_state = hard_state;
        self.unwritten.begun = self.unwritten.held.len();
        self.log.written = last.index;
        self.snapshots.is_writing |= has_snapshot;
        Some(write)
    }

    /// Returns the new entries of a write. They replace stored entries with the same or a higher
    /// index.
    ///
    /// Copy them if another thread stores them. Later messages may replace the entries in memory.
    pub fn written_entries(&self, write: &Write) -> vec_deque::Iter<'_, Entry> {
        self.log.range(write.after + 1..=write.last.index)
    }

    /// Returns the snapshot of a leader that is not stored yet.
    #[must_use]
    pub fn received_snapshot(&self) -> Option<&Snapshot> {
        self.snapshots.received.as_deref()
    }

    /// Returns the answers that wait for the writes that have begun, also those to this member itself.
    ///
    /// Simulations use it. [`take_messages`](Self::take_messages) returns the answers in time.
    pub fn held_answers(&self) -> impl ExactSizeIterator<Item = &Message> {
        self.unwritten.held.iter().take(self.unwritten.begun)
    }

    /// Tells the member that a write is stored, and durable if it had to be.
    ///
    /// [`take_messages`](Self::take_messages) then returns the answers that waited for it. They also
    /// wait for all earlier writes. A write of another `Raft` has no effect.
    pub fn finish_write(&mut self, write: Write) {
        if write.instance != self.unwritten.instance {
            return;
        }
        self.unwritten.early.push(write);
        let next = |unwritten: &Unwritten| {
            let mut early = unwritten.early.iter();
            early.position(|write| write.number == unwritten.next_finished)
        };
        while let Some(position) = next(&self.unwritten) {
            let write = self.unwritten.early.swap_remove(position);
            self.unwritten.next_finished += 1;
            self.finish_next(&write);
        }
    }

    fn finish_next(&mut self, write: &Write) {
        self.unwritten.stored_vote = write.vote;
        self.unwritten.begun -= write.held;
        let mut own = std::mem::take(&mut self.unwritten.own);
        for answer in self.unwritten.held.drain(..write.held) {
            let list = if answer.to == self.config.id { &mut own } else { &mut self.messages };
            list.push(answer);
        }
        for answer in own.drain(..) {
            // The role may have changed since. Then the answer has no effect.
            let _ = self.handle(answer);
        }
        self.unwritten.own = own;
        // In a later term, another write may be replacing these entries.
        if write.term == self.term && self.log.has(write.last) {
            self.log.persisted = self.log.persisted.max(write.last.index);
        }
        if write.has_snapshot {
            self.finish_snapshot(write.after);
        }
        self.use_receipts();
    }

    fn finish_snapshot(&mut self, index: u64) {
        let received = self.snapshots.received.as_deref();
        if received.is_some_and(|snapshot| snapshot.metadata.index == index) {
            self.snapshots.received = None;
            self.snapshots.is_writing = false;
        }
        self.applied(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, StoredState};
    use raftwire::raftpb::{ConfState, MessageType};

    fn append(index: u64) -> Message {
        let entry = Entry { term: 2, index: index + 1, ..Entry::default() };
        Message {
            message_type: MessageType::APP,
            from: MemberId(2),
            to: MemberId(1),
            term: 2,
            log_term: index,
            index,
            entries: vec![entry].into(),
            ..Message::default()
        }
    }

    #[test]
    fn an_answer_waits_for_all_earlier_writes() {
        let voters = vec![MemberId(1), MemberId(2)];
        let conf_state = ConfState { voters, ..ConfState::default() };
        let mut raft =
            Raft::new(Config::new(MemberId(1)), StoredState::founding(conf_state)).unwrap();
        raft.step(append(1)).unwrap();
        let first = raft.begin_write().unwrap();
        assert!(first.must_sync && raft.changes_vote());
        // The leader repeats its message. There is nothing new to store, but an answer.
        raft.step(append(1)).unwrap();
        let second = raft.begin_write().unwrap();
        assert!(!second.must_sync);
        let mut sent = Vec::new();
        raft.finish_write(second);
        raft.take_messages(&mut sent);
        assert!(sent.is_empty() && raft.changes_vote());
        raft.finish_write(first);
        raft.take_messages(&mut sent);
        assert_eq!(sent.iter().map(|answer| answer.index).collect::<Vec<_>>(), [2, 2]);
        assert!(!raft.changes_vote());
    }
}
