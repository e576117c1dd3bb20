//! Proposes revocations at a limited rate, between the writes of clients.
//!
//! Raft's thread blocks in each fsync. A steady flow of revocations would therefore delay a client's write three
//! times: before the leader sends it, before a follower writes it, and before the leader reads the follower's answer.
//! So the leader proposes revocations in groups, and prefers a moment at which no entry is in progress.

use crate::member::Member;
use crate::messages::LeaseRevokeRequest;
use crate::state::{Operation, Outcome, Proposal};
use bytes::BytesMut;
use raftwire_consensus::{ProposeError, ProposeOptions};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{MissedTickBehavior, interval};

/// How many more leases the leader may revoke after each [`STEP_TIME`].
const STEP_LEASES: usize = 24;
/// The time between two steps. The leader revokes up to 24 000 leases a second.
const STEP_TIME: Duration = Duration::from_millis(1);
/// How many revocations the leader usually proposes at once.
///
/// The number is small, because a client's write may have to wait for all of them.
const GROUP_LEASES: usize = 2 * STEP_LEASES;
/// How many steps the leader waits for an idle log before it proposes anyway.
///
/// The log is never idle under load, or if the members are far apart.
const WAITING_STEPS_MAX: u32 = 8;
/// How many revocations may be in progress. Reads wait for earlier entries, so the log must stay short.
const OPEN_MAX: usize = 1536;

type Answer = Result<(u64, Outcome), ProposeError>;

#[derive(Default)]
pub(super) struct Revoker {
    /// For each proposed group, its leases and the result channel. The oldest group is first.
    open: VecDeque<(Vec<i64>, oneshot::Receiver<Answer>)>,
    /// The ids of all leases in `open`, for a fast look-up.
    proposed: BTreeSet<i64>,
}

impl Revoker {
    /// Proposes to revoke the leases, unless this member no longer leads in `term`.
    pub(super) async fn revoke(&mut self, member: &Member, term: u64, mut ids: &[i64]) {
        let (mut steps, mut due, mut waited) = (interval(STEP_TIME), 0, 0);
        steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !ids.is_empty() {
            steps.tick().await;
            (due, waited) = (ids.len().min(due + STEP_LEASES), waited + 1);
            let count = if member.node.with_status(|it| it.applied >= it.last_index) {
                // With a slow disk, the log is rarely idle. The leader then proposes larger groups to keep its rate.
                due.min(GROUP_LEASES).max(due / 2)
            } else if waited == WAITING_STEPS_MAX {
                due
            } else {
                continue;
            };
            let (group, rest) = ids.split_at(count);
            self.await_open(OPEN_MAX.saturating_sub(count)).await;
            self.propose(member, term, group);
            (ids, due, waited) = (rest, due - count, 0);
        }
    }

    /// Waits until all revocations are applied or have failed.
    pub(super) async fn finish(&mut self) {
        self.await_open(0).await;
    }

    /// Waits until at most `count_max` revocations are in progress.
    async fn await_open(&mut self, count_max: usize) {
        while self.proposed.len() > count_max
            && let Some((_, answer)) = self.open.front_mut()
        {
            // Ignore errors. The lease then still exists, and this leader or the next one revokes it later.
            let _ = answer.await;
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        for id in self.open.pop_front().into_iter().flat_map(|(ids, _)| ids) {
            self.proposed.remove(&id);
        }
    }

    fn propose(&mut self, member: &Member, term: u64, ids: &[i64]) {
        while let Some((_, answer)) = self.open.front_mut()
            && !matches!(answer.try_recv(), Err(TryRecvError::Empty))
        {
            self.forget_oldest();
        }
        // Skip a lease if a client has revoked it, or if its earlier revocation is still in progress.
        // A second revocation could end a new lease that has the same id.
        let is_due = |id: &i64| member.store().is_lease_reported(*id) && self.proposed.insert(*id);
        let ids: Vec<_> = ids.iter().copied().filter(is_due).collect();
        if ids.is_empty() {
            return;
        }
        member.counters.expired_leases.inc_by(ids.len() as u64);
        let root = &member.root();
        let group = ids.iter().map(|&id| {
            let revoke = Proposal::from(Operation::LeaseRevoke(LeaseRevokeRequest { id }));
            move |request, out: &mut BytesMut| revoke.encode_entry(request, root.as_ref(), out)
        });
        let options = ProposeOptions { is_urgent: false, term: Some(term) };
        let answer = member.node.propose_group(options, group);
        self.open.push_back((ids, answer));
    }
}
