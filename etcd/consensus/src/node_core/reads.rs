//! Linearizable reads.
//!
//! A read waits until a quorum has confirmed the leader, and until all entries that were committed
//! by then are applied.
//!
//! ```text
//! new ──one context for all──▶ asked ──index from the leader──▶ confirmed ──entries applied──▶ readable
//! ```
//!
//! The context is a request id, which is unique in the cluster. etcd's raft up to 3.6 identifies
//! reads by it, and raft 3.7 expects eight bytes. If the leader has not confirmed a read after 500
//! ms, the member asks again, as in etcd, because messages may get lost. It asks a new leader at once.
//!
//! An answer confirms all reads that began before its request was sent, so the member also accepts late
//! answers. Otherwise no read would finish while slow disks or links delay each answer by more than 500
//! ms.

use super::NodeCore;
use super::trust::Trust;
use crate::state_machine::StateMachine;
use bytes::Bytes;
use raftwire_raft::{Position, Role};
use std::collections::VecDeque;

/// After this many ticks the member asks the leader again. With ticks of 100 ms that is 500 ms.
const RETRY_TICKS: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Reads {
    new: Vec<PendingRead>,
    asked: VecDeque<AskedReads>,
    /// The term whose leader has got the reads in `asked`.
    asked_term: u64,
    confirmed: Vec<ConfirmedReads>,
    pub(super) now_ticks: u64,
    pub(super) trust: Trust,
}

/// A read that a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingRead {
    request: u64,
    /// The tick at which the client stops waiting.
    deadline_ticks: u64,
}

#[derive(Debug)]
struct AskedReads {
    context: u64,
    reads: Vec<PendingRead>,
    ticks: u32,
}

#[derive(Debug)]
struct ConfirmedReads {
    index: u64,
    /// The term of the leader that returned the read index.
    term: u64,
    reads: Vec<PendingRead>,
}

impl Reads {
    /// Adds a read whose client waits for this many ticks.
    pub(super) fn add(&mut self, request: u64, timeout_ticks: u64) {
        let deadline_ticks = self.now_ticks + timeout_ticks;
        self.new.push(PendingRead { request, deadline_ticks });
    }

    pub(super) fn tick(&mut self) {
        self.now_ticks += 1;
        for asked in &mut self.asked {
            asked.ticks += 1;
        }
        let now_ticks = self.now_ticks;
        let is_awaited = |read: &PendingRead| read.deadline_ticks > now_ticks;
        self.new.retain(is_awaited);
        self.asked.iter_mut().for_each(|asked| asked.reads.retain(is_awaited));
        while self.asked.front().is_some_and(|asked| asked.reads.is_empty()) {
            self.asked.pop_front();
        }
        self.confirmed.retain(|confirmed| confirmed.reads.iter().any(is_awaited));
    }

    /// Returns whether there is a leader that can confirm reads, and reads that it has not got.
    pub(super) fn are_due(&self, member: &NodeCore<impl StateMachine>) -> bool {
        let has_lost = !self.asked.is_empty() && self.asked_term != member.raft.term();
        (!self.new.is_empty() || has_lost || self.must_ask_again())
            && member.raft.leader().is_some()
            && member.can_read()
    }

    fn confirm(&mut self, context: &[u8], Position { index, term }: Position) {
        let Ok(context) = <[u8; 8]>::try_from(context).map(u64::from_be_bytes) else { return };
        let position = self.asked.iter().position(|asked| asked.context == context);
        let count = position.map_or(0, |position| position + 1);
        let confirm = |asked: AskedReads| ConfirmedReads { index, term, reads: asked.reads };
        self.confirmed.extend(self.asked.drain(..count).map(confirm));
    }

    fn must_ask_again(&self) -> bool {
        self.asked.back().is_some_and(|asked| asked.ticks > RETRY_TICKS)
    }

    fn take_readable(&mut self, applied: Position, readable: &mut Vec<u64>) {
        // The read index may name a vouched entry that was lost with its leader. The new leader's log
        // may never reach that index, so an applied entry of a later term also completes the read.
        let is_done = |it: &mut ConfirmedReads| it.index <= applied.index || it.term < applied.term;
        for confirmed in self.confirmed.extract_if(.., is_done) {
            readable.extend(confirmed.reads.iter().map(|read| read.request));
        }
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Returns whether this member can get reads confirmed.
    pub(super) fn can_read(&self) -> bool {
        // A leader that was removed does not know whether the others have a new one.
        self.raft.role() != Role::Leader || self.raft.is_promotable()
    }

    /// Asks the leader to confirm all new reads, with one context.
    pub(super) fn start_reads(&mut self) {
        if !self.reads.are_due(self) {
            return;
        }
        let context = self.ids.next();
        let mut reads = std::mem::take(&mut self.reads.new);
        if std::mem::replace(&mut self.reads.asked_term, self.raft.term()) != self.raft.term() {
            reads.extend(self.reads.asked.drain(..).flat_map(|asked| asked.reads));
        }
        self.reads.asked.push_back(AskedReads { context, reads, ticks: 0 });
        // There is a leader. If the read gets lost, the member asks again.
        let _ = self.raft.read_index(Bytes::copy_from_slice(&context.to_be_bytes()));
    }

    pub(super) fn confirm_reads(&mut self) {
        for read in self.raft.drain_reads() {
            self.reads.confirm(&read.context, Position { index: read.index, term: read.term });
        }
        self.find_readable();
    }

    /// Returns the last entry that this member knows to be committed, or that a follower may have committed early.
    fn last_visible(&self) -> u64 {
        self.raft.log().committed().max(self.raft.last_vouched())
    }

    /// Returns whether [`read_locally`](Self::read_locally) would have to wait.
    pub(crate) fn has_backlog(&self) -> bool {
        self.applied.index < self.last_visible()
    }

    /// Starts a read that waits only for the entries that this member knows to be visible.
    pub(crate) fn read_locally(&mut self, request: u64) {
        let deadline_ticks = self.reads.now_ticks + self.config.request_ticks();
        let (index, term) = (self.last_visible(), self.raft.term());
        let reads = vec![PendingRead { request, deadline_ticks }];
        self.reads.confirmed.push(ConfirmedReads { index, term, reads });
        self.find_readable();
    }

    /// Finds the reads that the state machine can answer now.
    pub(super) fn find_readable(&mut self) {
        if !self.reads.confirmed.is_empty() {
            self.reads.take_readable(self.applied, &mut self.updates.readable);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(reads: &mut Reads, context: u64) {
        let new = std::mem::take(&mut reads.new);
        reads.asked.push_back(AskedReads { context, reads: new, ticks: 0 });
    }

    fn at(index: u64) -> Position {
        Position { index, term: 2 }
    }

    #[test]
    fn a_read_does_not_wait_for_an_entry_that_was_lost_with_its_leader() {
        let (mut reads, mut readable) = (Reads::default(), Vec::new());
        reads.add(1, 20);
        ask(&mut reads, 70);
        reads.confirm(&70_u64.to_be_bytes(), at(9));
        reads.take_readable(Position { index: 8, term: 3 }, &mut readable);
        assert_eq!(readable, [1]);
    }

    #[test]
    fn a_read_waits_until_its_index_is_applied() {
        let mut reads = Reads::default();
        reads.add(1, 20);
        reads.add(2, 20);
        ask(&mut reads, 70);
        reads.add(3, 20);
        ask(&mut reads, 71);
        reads.confirm(&70_u64.to_be_bytes(), at(8));
        reads.confirm(&71_u64.to_be_bytes(), at(9));
        // An unknown context, and one without eight bytes.
        reads.confirm(&72_u64.to_be_bytes(), at(1));
        reads.confirm(b"x", at(1));
        let mut readable = Vec::new();
        reads.take_readable(at(7), &mut readable);
        assert_eq!(readable, [] as [u64; 0]);
        reads.take_readable(at(8), &mut readable);
        assert_eq!(readable, [1, 2]);
        reads.take_readable(at(9), &mut readable);
        assert_eq!(readable, [1, 2, 3]);
    }

    #[test]
    fn asks_again_after_half_a_second() {
        let mut reads = Reads::default();
        reads.add(1, 20);
        ask(&mut reads, 70);
        for _ in 0..RETRY_TICKS {
            reads.tick();
        }
        assert!(!reads.must_ask_again());
        reads.tick();
        assert!(reads.must_ask_again());
    }

    #[test]
    fn an_answer_confirms_the_reads_before_its_question_and_no_later_one() {
        for (context, expected) in [(70_u64, &[1][..]), (71, &[1]), (72, &[1, 2])] {
            let (mut reads, mut readable) = (Reads::default(), Vec::new());
            reads.add(1, 20);
            for context in [70, 71] {
                ask(&mut reads, context);
                (0..=RETRY_TICKS).for_each(|_| reads.tick());
            }
            reads.add(2, 20);
            ask(&mut reads, 72);
            reads.confirm(&context.to_be_bytes(), at(1));
            reads.take_readable(at(1), &mut readable);
            assert_eq!(readable, expected);
        }
    }

    #[test]
    fn drops_reads_whose_clients_gave_up() {
        let mut reads = Reads::default();
        reads.add(1, 3);
        reads.add(2, 20);
        ask(&mut reads, 70);
        reads.add(3, 3);
        for _ in 0..=RETRY_TICKS {
            reads.tick();
        }
        assert!(reads.new.is_empty());
        assert_eq!(reads.asked[0].reads, [PendingRead { request: 2, deadline_ticks: 20 }]);
        // A faulty peer may send an index that is never reached.
        ask(&mut reads, 71);
        reads.confirm(&71_u64.to_be_bytes(), at(u64::MAX));
        for _ in 0..20 {
            reads.tick();
        }
        assert!(reads.confirmed.is_empty());
    }
}
