//! Proposals that a member declares lost. The ledger fails if one of them is ever committed.

use super::Verdict;
use super::plan::{Guard, Plan};
use super::process::Output;
use super::world::World;
use fastrand::Rng;
use raftwire_consensus::{Member, ProposeError, Ticket, Updates};
use raftwire_etcd::kv::{Applied, Applier};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The requests and membership changes that clients of one process wait for.
#[derive(Default)]
pub(crate) struct Waiting(BTreeMap<u64, Ticket>);

impl Waiting {
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.0.keys().copied()
    }

    pub(crate) fn add(&mut self, id: u64, member: &Member<Applier>) {
        self.0.insert(id, member.ticket());
    }

    /// Takes the updates of a member, and then its verdicts on the proposals that are left.
    pub(crate) fn answer(
        &mut self,
        updates: &Updates<Applied>,
        member: &Member<Applier>,
    ) -> Vec<Output> {
        let applied = updates.applied.iter().map(|(id, _)| id);
        for id in applied.chain(updates.changed.iter().map(|(id, _)| id)) {
            self.0.remove(id);
        }
        let (closed, mut outputs) = (member.closed_terms().unwrap(), Vec::new());
        self.0.retain(|id, ticket| {
            let verdict = closed.verdict(*ticket);
            outputs.extend(verdict.map(|verdict| Output::Unanswered(*id, verdict)));
            verdict.is_none()
        });
        outputs
    }
}

impl World {
    pub(super) fn take_verdict(&mut self, id: u64, verdict: ProposeError) -> Verdict {
        self.log(format_args!("request {id:x} has no outcome: {verdict}"));
        if verdict != ProposeError::Dropped && self.plan.without != Some(Guard::Snapshots) {
            self.judge.counts.unproven += 1;
            return Ok(());
        }
        self.judge.counts.lost += 1;
        self.operator.refused(id);
        self.judge.lost(id)
    }
}

/// Asserts that the ledger finds a request that is declared lost and is committed.
fn assert_needed(guard: Guard) {
    let is_found = (0..200).any(|seed| {
        let mut random = Rng::with_seed(seed);
        let mut plan = Plan::of(&mut random, false);
        // Late proposals and snapshots are frequent in these runs.
        (plan.load, plan.elections, plan.delays) = (400_000, 20_000, 20_000);
        (plan.snapshot_entries, plan.catch_up_entries) = (20, 1);
        plan.without = Some(guard);
        let error = World::with_plan(plan, random, Arc::default(), false).run().err();
        error.inspect(|error| println!("seed {seed}: {error}")).is_some_and(|error| {
            assert!(error.contains("was dropped, and is committed"), "seed {seed}: {error}");
            true
        })
    });
    assert!(is_found, "no run needs {guard:?}");
}

#[test]
fn without_the_term_in_a_proposal_a_lost_request_is_committed() {
    assert_needed(Guard::Term);
}

#[test]
fn without_the_rule_for_snapshots_a_lost_request_is_committed() {
    assert_needed(Guard::Snapshots);
}
