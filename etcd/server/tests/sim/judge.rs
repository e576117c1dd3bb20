//! The invariants of raft and of client operations:
//!
//! - A term has at most one leader.
//! - A restarted member keeps what its messages promised: its term, its vote, and the entries that
//!   it acknowledged.
//! - An acknowledged write has a higher index than everything that was acknowledged or read before
//!   its request. A member answers a read only after it has applied all of these. There is only one
//!   log (`ledger.rs`), so this makes the operations linearizable.
//! - The term, commit index and applied index of a running member never decrease.
//! - A proposal with a term goes only to the leader of that term. A follower of etcd would panic at it.
//! - All members agree on the result of a membership change.

use super::Verdict;
use super::ledger::Ledger;
use super::log_view::LogView;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType, RaftMessage};
use raftwire_consensus::{ChangeRefused, Role, Status, Updates};
use raftwire_etcd::kv::Applied;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Judge {
    pub(crate) ledger: Ledger,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    promises: BTreeMap<u64, Promises>,
    writes: BTreeMap<u64, PendingRequest>,
    reads: BTreeMap<u64, PendingRequest>,
    changes: BTreeMap<u64, Result<(), ChangeRefused>>,
    /// The proposals that were proven lost.
    lost: BTreeSet<u64>,
    progress: BTreeMap<u64, Progress>,
    /// The highest index that any client got in an answer. Later requests must see it.
    pub(crate) floor: u64,
    pub(crate) counts: Counts,
}

/// The number of events of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) acknowledged: u64,
    pub(crate) read: u64,
    pub(crate) changed: u64,
    pub(crate) elections: u64,
    /// Proposals that were proven lost, and those for which a snapshot prevented that.
    pub(crate) lost: u64,
    pub(crate) unproven: u64,
    pub(crate) snapshots_sent: u64,
    pub(crate) restarts: u64,
    pub(crate) crashes: u64,
    pub(crate) disk_errors: u64,
    pub(crate) forced_starts: u64,
}

impl Counts {
    /// Asserts that every kind of event happened. Otherwise the runs would not test all of them.
    pub(crate) fn check_that_all_happened(&self) {
        let Self { acknowledged, read, changed, elections, lost, unproven, .. } = *self;
        let Self { snapshots_sent, restarts, crashes, disk_errors, forced_starts, .. } = *self;
        for count in [acknowledged, read, changed, elections, lost, unproven, snapshots_sent] {
            assert!(count > 0, "{self:?}");
        }
        for count in [restarts, crashes, disk_errors, forced_starts] {
            assert!(count > 0, "{self:?}");
        }
    }

    pub(crate) const fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.read += other.read;
        self.changed += other.changed;
        self.elections += other.elections;
        self.lost += other.lost;
        self.unproven += other.unproven;
        self.snapshots_sent += other.snapshots_sent;
        self.restarts += other.restarts;
        self.crashes += other.crashes;
        self.disk_errors += other.disk_errors;
        self.forced_starts += other.forced_starts;
    }
}

/// What the messages of a member promised.
#[derive(Debug, Default)]
struct Promises {
    term: u64,
    /// The term and the candidate of its last vote.
    vote: (u64, u64),
    /// The term and the index of the last acknowledged append.
    appended: (u64, u64),
}

/// A request that has no answer yet.
#[derive(Debug)]
struct PendingRequest {
    member: u64,
    floor: u64,
}

#[derive(Debug, Default)]
struct Progress {
    term: u64,
    commit: u64,
    applied: u64,
}

impl Judge {
    /// Records that a client sends a write to `member`.
    pub(crate) fn asked_write(&mut self, member: u64, id: u64) {
        self.writes.insert(id, PendingRequest { member, floor: self.floor });
    }

    /// Records that a client sends a read to `member`.
    pub(crate) fn asked_read(&mut self, member: u64, id: u64) {
        self.reads.insert(id, PendingRequest { member, floor: self.floor });
    }

    /// Records that a request or a membership change must never take effect.
    pub(crate) fn lost(&mut self, id: u64) -> Verdict {
        self.lost.insert(id);
        self.check_change(id)?;
        self.ledger.drop_request(id)
    }

    fn check_change(&self, id: u64) -> Verdict {
        match self.lost.contains(&id) && self.changes.contains_key(&id) {
            true => Err(format!("change {id:x} was dropped, and is committed")),
            false => Ok(()),
        }
    }

    /// Checks a message that a member sends.
    pub(crate) fn sent(&mut self, member: u64, message: &Message) -> Verdict {
        let head = message.head();
        let promises = self.promises.entry(member).or_default();
        match head.message_type {
            // Pre-votes have a term that has not begun.
            MessageType::PRE_VOTE | MessageType::PRE_VOTE_RESP => return Ok(()),
            MessageType::PROP
                if self.leaders.get(&head.term).is_some_and(|it| *it != head.to.0) =>
            {
                return Err(format!("member {member} sends a proposal to a follower: {head:?}"));
            }
            // These messages promise nothing, and followers may forward them.
            MessageType::PROP | MessageType::READ_INDEX | MessageType::TRANSFER_LEADER => {
                return Ok(());
            }
            _ if head.from != MemberId(member) => {
                return Err(format!(
                    "member {member} sends a message in the name of another member: {head:?}"
                ));
            }
            MessageType::SNAP => self.counts.snapshots_sent += 1,
            _ => {}
        }
        promises.term = promises.term.max(head.term);
        let vote = match head.message_type {
            MessageType::VOTE => Some(member),
            MessageType::VOTE_RESP if !head.reject => Some(head.to.0),
            _ => None,
        };
        if let Some(vote) = vote {
            let (term, before) = promises.vote;
            if term == head.term && before != vote {
                return Err(format!(
                    "member {member} votes for {before} and for {vote} in term {term}"
                ));
            }
            promises.vote = (head.term, vote);
        }
        if head.message_type == MessageType::APP_RESP && !head.reject {
            promises.appended = promises.appended.max((head.term, head.index));
        }
        Ok(())
    }

    /// Checks a member that has started. `view` is the log on its disk.
    pub(crate) fn reopened(&mut self, member: u64, view: &LogView, status: &Status) -> Verdict {
        self.progress.remove(&member);
        let read = (status.term, status.last_index);
        if read != (view.hard_state.term, view.last_index) {
            return Err(format!(
                "member {member} starts with {status:?}, but its log has {:?}",
                view.end()
            ));
        }
        let state = &view.hard_state;
        let Some(promises) = self.promises.get(&member) else { return Ok(()) };
        if state.term < promises.term {
            return Err(format!(
                "member {member} restarts in term {}, but was in term {}",
                state.term, promises.term
            ));
        }
        let (term, vote) = promises.vote;
        if term == state.term && vote != state.vote.0 {
            return Err(format!(
                "member {member} comes back with its vote of term {term} for {}, and had voted for \
                 {vote}",
                state.vote
            ));
        }
        // A leader of a later term may have replaced the entries.
        let (term, index) = promises.appended;
        if term == state.term && view.last_index < index {
            return Err(format!(
                "member {member} comes back with entries up to {}, and had acknowledged {index} in \
                 term {term}",
                view.last_index
            ));
        }
        Ok(())
    }

    /// Checks the status of a member after a turn.
    pub(crate) fn has_status(&mut self, member: u64, status: &Status) -> Verdict {
        if status.role == Role::Leader {
            let leader = *self.leaders.entry(status.term).or_insert_with(|| {
                self.counts.elections += 1;
                member
            });
            if leader != member {
                let term = status.term;
                return Err(format!("members {leader} and {member} lead in term {term}"));
            }
        }
        let known = self.progress.entry(member).or_default();
        let (term, commit, applied) = (status.term, status.commit, status.applied);
        if term < known.term || commit < known.commit || applied < known.applied {
            return Err(format!(
                "the progress of member {member} decreases from {known:?} to {status:?}"
            ));
        }
        if applied > commit || commit > status.last_index {
            return Err(format!("member {member} has applied or committed too much: {status:?}"));
        }
        *known = Progress { term, commit, applied };
        Ok(())
    }

    /// Checks the updates of a member, which has applied the entries up to `applied`.
    pub(crate) fn updated(
        &mut self,
        member: u64,
        applied: u64,
        updates: &Updates<Applied>,
    ) -> Verdict {
        for (id, told) in &updates.applied {
            let id = *id;
            let Some(asked) = self.writes.get(&id) else {
                return Err(format!(
                    "member {member} answers request {id:x}, which no client sent"
                ));
            };
            if asked.member != member {
                let of = asked.member;
                return Err(format!(
                    "member {member} answers request {id:x}, which was sent to {of}"
                ));
            }
            if told.index <= asked.floor || told.index > applied {
                return Err(format!(
                    "request {id:x} was applied at index {}, which must be above {} \
                     and at most {applied}",
                    told.index, asked.floor
                ));
            }
            self.ledger.acknowledge(id, told.index, told.version())?;
            self.floor = self.floor.max(told.index);
            self.counts.acknowledged += 1;
        }
        for id in &updates.readable {
            let Some(asked) = self.reads.remove(id) else {
                return Err(format!(
                    "member {member} answers read {id:x}, which no client waits for"
                ));
            };
            if asked.member != member || applied < asked.floor {
                return Err(format!(
                    "member {member} answers a read at index {applied}, but must have applied {}",
                    asked.floor
                ));
            }
            self.floor = self.floor.max(applied);
            self.counts.read += 1;
        }
        for &(id, result) in &updates.changed {
            let first = *self.changes.entry(id).or_insert_with(|| {
                self.counts.changed += 1;
                result
            });
            self.check_change(id)?;
            if first != result && id != 0 {
                return Err(format!(
                    "change {id:x} ends as {result:?} on member {member}, and as {first:?} on \
                     another"
                ));
            }
        }
        Ok(())
    }

    /// Forgets the reads of a process that has ended. They get no answers.
    pub(crate) fn ended(&mut self, member: u64) {
        self.reads.retain(|_, asked| asked.member != member);
    }
}
