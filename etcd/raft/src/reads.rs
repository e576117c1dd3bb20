//! Linearizable reads without log entries. See section 6.4 of Diego Ongaro's thesis.
//!
//! The leader numbers the reads, and sends the number of the last one with its heartbeats. Once a
//! quorum has answered a heartbeat, all reads up to its number are confirmed. Some reads need no
//! heartbeat: see `lease_reads` and `pair_reads` in the configuration.
//!
//! After [`Raft::set_time`], a leader also numbers the heartbeats of each tick. The answers show when a quorum last accepted it as leader.

use crate::error::StepError;
use crate::membership::Membership;
use crate::raft::{NO_MEMBER, Raft};
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{Entries, Entry, Message, MessageType};
use std::collections::VecDeque;
use std::time::Duration;

/// A read that is linearizable once the entries up to `index` are applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadState {
    /// The commit index when the leader received the read, or a later entry that it had vouched for.
    pub index: u64,
    /// The context of [`Raft::read_index`].
    pub context: Bytes,
    /// The term of that leader. An applied entry of a later term also makes the read linearizable.
    pub term: u64,
}

/// How many reads a leader keeps while a quorum confirms them. It drops further ones, and their members
/// must ask again.
const UNCONFIRMED_MAX: usize = 1 << 16;
/// How many reads a leader holds until its next commit.
const HELD_MAX: usize = 1 << 10;

/// A read that waits for a quorum.
#[derive(Debug)]
struct Read {
    /// The member that reads, and one entry with the context. The heartbeats of a tick have no reader.
    reader: Option<(MemberId, Entries)>,
    index: u64,
    /// The heartbeats of this read were sent after this time.
    asked: Option<Duration>,
}

/// The reads of a leader.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Reads that wait for the leader's next commit.
    held: Vec<Message>,
    unconfirmed: VecDeque<Read>,
    /// How many reads were confirmed in this term.
    confirmed: u64,
    /// The highest number that each member has answered.
    acked: Vec<(MemberId, u64)>,
    now: Option<Duration>,
    confirmed_at: Option<Duration>,
}

impl Reads {
    pub(crate) fn reset(&mut self) {
        self.unconfirmed.clear();
        self.acked.clear();
        (self.confirmed, self.confirmed_at) = (0, None);
    }

    /// Returns the number of the last read.
    fn last(&self) -> u64 {
        self.confirmed + self.unconfirmed.len() as u64
    }

    /// Returns the context of a heartbeat that confirms all reads.
    pub(crate) fn heartbeat_context(&self) -> Option<Bytes> {
        let has_reads = !self.unconfirmed.is_empty();
        has_reads.then(|| Bytes::copy_from_slice(&self.last().to_le_bytes()))
    }

    fn acknowledge(&mut self, from: MemberId, number: u64) {
        match self.acked.iter_mut().find(|(member, _)| *member == from) {
            Some((_, acked)) => *acked = number.max(*acked),
            None => self.acked.push((from, number)),
        }
    }

    /// Returns how many more reads a quorum has confirmed.
    fn newly_confirmed(&self, membership: &Membership) -> usize {
        let acked = |id| self.acked.iter().find(|(member, _)| *member == id).map_or(0, |it| it.1);
        let confirmed = membership.quorum_index(acked).saturating_sub(self.confirmed);
        usize::try_from(confirmed).unwrap_or(usize::MAX).min(self.unconfirmed.len())
    }
}

impl Raft {
    /// Asks for a linearizable read. [`drain_reads`](Self::drain_reads) returns it with its
    /// `context`.
    ///
    /// The request or its answer may get lost, so ask again after a while. Never use a context twice,
    /// also not after a restart. A late answer would confirm the new read with an old index.
    ///
    /// # Errors
    ///
    /// [`StepError::Dropped`], because there is no leader.
    pub fn read_index(&mut self, context: Bytes) -> Result<(), StepError> {
        if self.leader == NO_MEMBER {
            return Err(StepError::Dropped);
        }
        let message_type = MessageType::READ_INDEX;
        let entries = vec![Entry { data: Some(context), ..Entry::default() }].into();
        self.handle(Message { message_type, entries, ..Message::default() })
    }

    /// Returns whether [`drain_reads`](Self::drain_reads) has anything to return.
    #[must_use]
    pub fn has_reads(&self) -> bool {
        !self.read_states.is_empty()
    }

    /// Takes the confirmed reads of this member.
    pub fn drain_reads(&mut self) -> std::vec::Drain<'_, ReadState> {
        self.read_states.drain(..)
    }

    /// Tells the member the time since a fixed moment. Only [`confirmed_at`](Self::confirmed_at) needs it.
    pub const fn set_time(&mut self, now: Duration) {
        self.reads.now = Some(now);
    }

    /// Returns the time at which this leader sent the latest heartbeats that a quorum has answered.
    ///
    /// No other leader had been elected by that time. The arrival of the answers proves nothing, because they may be delayed.
    #[must_use]
    pub const fn confirmed_at(&self) -> Option<Duration> {
        self.reads.confirmed_at
    }

    /// Lets the next heartbeats refresh [`confirmed_at`](Self::confirmed_at).
    pub(crate) fn time_heartbeats(&mut self) {
        // A leader that was removed does not know whether the others have a new one.
        if self.reads.now.is_none() || !self.is_promotable() {
            return;
        }
        if self.is_only_voter() {
            self.reads.confirmed_at = self.reads.now;
        } else if self.reads.unconfirmed.len() < UNCONFIRMED_MAX {
            self.ask_quorum(None, 0);
        }
    }

    fn ask_quorum(&mut self, reader: Option<(MemberId, Entries)>, index: u64) {
        let asked = self.reads.now.filter(|_| self.is_promotable());
        self.reads.unconfirmed.push_back(Read { reader, index, asked });
        self.reads.acknowledge(self.config.id, self.reads.last());
    }

    /// Handles a read of any member as the leader.
    pub(crate) fn lead_read(&mut self, request: Message) {
        let index = self.last_visible();
        // Before its first commit, a leader does not know which entries are committed.
        let is_new = self.log.term(self.log.committed) != Some(self.term);
        // The entry at `index` may be lost with this leader, and an etcd member would then wait forever.
        // So a reader that does not support receipts gets only a committed index.
        if is_new || (index > self.log.committed && !self.knows_receipts(request.from)) {
            if self.reads.held.len() < HELD_MAX {
                self.reads.held.push(request);
            }
        } else if self.config.lease_reads
            || self.is_only_voter()
            || (self.config.pair_reads && self.is_pair(request.from))
        {
            self.answer_read(request.from, request.entries, index);
        } else if self.reads.unconfirmed.len() < UNCONFIRMED_MAX {
            let Message { from, entries, .. } = request;
            self.share_read(from, self.reads.last() + 1, &entries);
            self.ask_quorum(Some((from, entries)), index);
            self.broadcast_heartbeat();
        }
    }

    /// Returns whether the leader and `follower` form a quorum.
    ///
    /// An answer to a heartbeat shows that a follower has no later term. A reader checks the same
    /// when it gets the index, because it ignores messages of an older term.
    pub(crate) fn is_pair(&self, follower: MemberId) -> bool {
        self.membership.quorum_index(|id| u64::from(id == follower || id == self.id())) > 0
    }

    /// Handles the reads that have waited for a commit.
    pub(crate) fn answer_held_reads(&mut self) {
        for request in std::mem::take(&mut self.reads.held) {
            self.lead_read(request);
        }
    }

    pub(crate) fn confirm_reads(&mut self, answer: &Message) {
        let Some(Ok(number)) = answer.context.as_deref().map(<[u8; 8]>::try_from) else { return };
        self.reads.acknowledge(answer.from, u64::from_le_bytes(number));
        for _ in 0..self.reads.newly_confirmed(&self.membership) {
            let Some(read) = self.reads.unconfirmed.pop_front() else { break };
            self.reads.confirmed += 1;
            self.reads.confirmed_at = self.reads.confirmed_at.max(read.asked);
            if let Some((from, entries)) = read.reader {
                self.answer_read(from, entries, read.index);
            }
        }
    }

    fn answer_read(&mut self, from: MemberId, mut entries: Entries, index: u64) {
        if from == NO_MEMBER || from == self.id() {
            let context = entries.pop().and_then(|entry| entry.data).unwrap_or_default();
            self.read_states.push(ReadState { index, context, term: self.term });
        } else {
            let answer = self.message(MessageType::READ_INDEX_RESP, from);
            self.send(Message { index, entries, ..answer });
        }
    }
}
