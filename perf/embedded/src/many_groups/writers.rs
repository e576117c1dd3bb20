//! The writers of one trial. Each proposes in a random group, and waits until the leader has applied its value.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use raftwire::GroupId;
use raftwire_embedded::{LEADER, Load};
use raftwire_many_groups::Groups;
use rustc_hash::FxHashMap;
use tokio::sync::oneshot;

use crate::node::{record_latency, value};

pub(super) struct Writers {
    window: usize,
    value: Bytes,
    end: Instant,
    /// How many writers wait.
    waiting: usize,
    /// For each group: when its waiting writers have proposed, oldest first.
    proposals: FxHashMap<GroupId, VecDeque<Instant>>,
    /// The proposal times of the values that were applied in this pass.
    applied: Vec<Instant>,
    /// The number of applied values. In an idle trial, the number of ticks of all groups.
    operations: u64,
    rng: fastrand::Rng,
    done: oneshot::Sender<u64>,
}

impl Writers {
    pub(super) fn new(load: Load, done: oneshot::Sender<u64>) -> Self {
        let (waiting, proposals, applied, operations, rng) = Default::default();
        let (window, value, end) = (load.window, value(load), Instant::now() + load.time);
        Self { window, value, end, waiting, proposals, applied, operations, rng, done }
    }

    /// Lets each idle writer propose in one of `count` groups. Returns whether any has.
    pub(super) fn propose(&mut self, groups: &mut Groups, count: u64) -> bool {
        let now = Instant::now();
        self.applied.drain(..).for_each(|proposed| record_latency(now - proposed, 1));
        if self.waiting == self.window || (now >= self.end && self.operations > 0) {
            return false;
        }
        for _ in std::mem::replace(&mut self.waiting, self.window)..self.window {
            let group = GroupId(self.rng.u64(..count));
            self.proposals.entry(group).or_default().push_back(now);
            let entries = vec![Entry { data: self.value.clone(), ..Entry::default() }].into();
            let msg_type = MessageType::MsgPropose;
            let proposal = Message { msg_type, from: LEADER, entries, ..Message::default() };
            // A proposal that raft drops is never applied, so the run fails with a timeout.
            let _ = groups.node(group).map(|node| node.raft.step(proposal));
        }
        true
    }

    pub(super) fn applied(&mut self, group: GroupId) {
        self.applied.extend(self.proposals.get_mut(&group).and_then(VecDeque::pop_front));
        (self.waiting, self.operations) = (self.waiting - 1, self.operations + 1);
    }

    pub(super) const fn count_tick(&mut self, groups: u64) {
        if self.window == 0 {
            self.operations += groups;
        }
    }

    pub(super) fn are_done(&self) -> bool {
        self.waiting == 0 && self.operations > 0 && Instant::now() >= self.end
    }

    pub(super) fn finish(self) {
        let _ = self.done.send(self.operations);
    }
}
