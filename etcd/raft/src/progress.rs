//! What a leader knows of the log of a member, and how fast it sends entries there.
//!
//! ```text
//!            an answer matches                  the entries are compacted
//!   Probe ─────────────────────▶ Replicate        ┌──────────▶ Snapshot
//!     ▲                              │            │                │
//!     └──────── a message was lost ──┘            └─ any state     │
//!     └────────────────────────── the transfer ended ──────────────┘
//! ```

use crate::receipts::Stance;
use raftwire::MemberId;
use std::collections::VecDeque;

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "the states of etcd's raft")]
pub enum ProgressState {
    /// One message for each heartbeat, until an answer shows where the logs match.
    #[default]
    Probe,
    /// Many messages at a time.
    Replicate,
    /// No messages, while a snapshot is on its way.
    Snapshot,
}

/// What a leader knows of a member. Only leaders keep it up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub id: MemberId,
    /// Whether the member has no vote.
    pub is_learner: bool,
    /// The log of the member is equal to the leader's up to this index.
    pub matched: u64,
    /// The next entry to send.
    pub next: u64,
    /// How the leader sends entries.
    pub state: ProgressState,
    /// The index of the snapshot that is on its way, or 0.
    pub pending_snapshot: u64,
    /// Whether the member sent anything since the leader last checked its quorum.
    pub is_active: bool,
    /// Whether the leader waits for the next answer to a heartbeat before it sends entries.
    pub is_throttled: bool,
    /// The highest commit index on its way to the member.
    pub(crate) sent_commit: u64,
    pub(crate) inflights: Inflights,
    pub(crate) stance: Stance,
    /// The index of the last entry that the member proposed while it was far from the leader.
    pub(crate) awaited: u64,
}

impl Progress {
    /// Returns the progress of a member that was just added. `last` is the leader's last index.
    pub(crate) fn new(id: MemberId, is_learner: bool, last: u64) -> Self {
        // The member counts as active, so that a leader does not step down before it has answered.
        Self { id, is_learner, next: last.max(1), is_active: true, ..Self::default() }
    }

    /// Forgets everything at the start of a term.
    pub(crate) fn reset(&mut self, last: u64) {
        self.inflights.clear();
        let inflights = std::mem::take(&mut self.inflights);
        let (id, is_learner) = (self.id, self.is_learner);
        *self = Self { id, is_learner, next: last + 1, inflights, ..Self::default() };
    }

    fn enter(&mut self, state: ProgressState) {
        self.is_throttled = false;
        self.pending_snapshot = 0;
        self.state = state;
        self.inflights.clear();
    }

    pub(crate) fn become_probe(&mut self) {
        // A snapshot that has arrived is the best guess for the end of the member's log.
        let stored = match self.state {
            ProgressState::Snapshot => self.pending_snapshot,
            _ => 0,
        };
        self.enter(ProgressState::Probe);
        self.next = self.matched.max(stored) + 1;
        self.sent_commit = self.sent_commit.min(self.next - 1);
    }

    pub(crate) fn become_replicate(&mut self) {
        self.enter(ProgressState::Replicate);
        self.next = self.matched + 1;
    }

    pub(crate) fn become_snapshot(&mut self, index: u64) {
        self.enter(ProgressState::Snapshot);
        self.pending_snapshot = index;
        self.next = index + 1;
        self.sent_commit = index;
    }

    /// Returns whether the leader must not send entries now.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.is_throttled || self.state == ProgressState::Snapshot
    }

    /// Returns how many messages with entries are on their way.
    #[must_use]
    pub fn inflight_messages(&self) -> usize {
        self.inflights.sent.len()
    }

    /// Records a message with `entries` that have `bytes` of payload.
    pub(crate) fn sent_entries(&mut self, entries: u64, bytes: u64, limits: InflightLimits) {
        if self.state == ProgressState::Replicate {
            if entries > 0 {
                self.next += entries;
                self.inflights.add(self.next - 1, bytes);
            }
            self.is_throttled = self.inflights.is_full(limits);
        } else if entries > 0 {
            self.is_throttled = true;
        }
    }

    /// Returns whether `commit` would raise the commit index of the member now.
    pub(crate) fn needs_commit(&self, commit: u64) -> bool {
        commit > self.sent_commit && self.sent_commit < self.next - 1
    }

    /// Records that the member has the entries up to `index`. Returns false if that is not new.
    pub(crate) fn acknowledge(&mut self, index: u64) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index + 1);
        self.is_throttled = false;
        true
    }

    /// Returns whether the refusal matches no append in flight.
    ///
    /// `rejected` is the index before the refused entries.
    pub(crate) fn is_old_refusal(&self, rejected: u64) -> bool {
        self.state == ProgressState::Replicate
            && rejected != self.next - 1
            && self.inflights.sent.binary_search_by_key(&rejected, |it| it.0).is_err()
    }

    /// Records that the member refused the entries after `rejected`. The logs may match at `hint`.
    /// Returns false if the answer is old.
    pub(crate) fn reject(&mut self, rejected: u64, hint: u64) -> bool {
        if self.state == ProgressState::Replicate {
            if rejected <= self.matched {
                return false;
            }
            self.next = self.matched + 1;
        } else {
            // Only one probe is on its way.
            if self.next - 1 != rejected {
                return false;
            }
            self.next = rejected.min(hint + 1).max(self.matched + 1);
            self.is_throttled = false;
        }
        self.sent_commit = self.sent_commit.min(self.next - 1);
        true
    }
}

/// How much may be on its way to a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InflightLimits {
    pub(crate) messages: usize,
    pub(crate) bytes: u64,
}

/// The messages with entries that are on their way to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inflights {
    /// The last index and the payload bytes of each message.
    sent: VecDeque<(u64, u64)>,
    bytes: u64,
}

impl Inflights {
    fn add(&mut self, last: u64, bytes: u64) {
        self.sent.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Removes the messages whose entries are acknowledged up to `index`.
    pub(crate) fn free_to(&mut self, index: u64) {
        while let Some((last, bytes)) = self.sent.front()
            && *last <= index
        {
            self.bytes -= bytes;
            self.sent.pop_front();
        }
    }

    pub(crate) fn is_full(&self, limits: InflightLimits) -> bool {
        self.sent.len() >= limits.messages || self.bytes >= limits.bytes
    }

    fn clear(&mut self) {
        self.sent.clear();
        self.bytes = 0;
    }
}
