//! How fast a cluster replaces its leader, and that it does so only when it must.
//!
//! Each test causes one kind of fault in a cluster that has no others.

use super::plan::Plan;
use super::process::{Input, Process, Running, TICK_STEPS};
use super::world::World;
use fastrand::Rng;
use raftwire::MemberId;
use raftwire_consensus::{Role, Status};
use std::sync::Arc;

const SEEDS: u64 = 20;
/// The election timeout of the members.
const ELECTION_STEPS: u64 = 10 * TICK_STEPS;

/// Returns a cluster with clients and a leader. A message takes up to two steps, and a sync up to one.
fn start(seed: u64, adjust: impl FnOnce(&mut Plan)) -> World {
    let mut world = found(seed, adjust);
    world.steps_until(|world| world.agreed_leader().is_some());
    world.serve(ELECTION_STEPS + seed);
    world
}

/// Returns such a cluster before its first election.
fn found(seed: u64, adjust: impl FnOnce(&mut Plan)) -> World {
    let mut random = Rng::with_seed(seed);
    let mut plan = Plan::of(&mut random, false);
    (plan.pre_vote, plan.check_quorum) = (true, true);
    (plan.changes, plan.elections) = (0, 0);
    (plan.sync_steps_max, plan.snapshot_steps_max) = (seed % 2, 0);
    (plan.catch_up_entries, plan.catch_up_bytes) = (1000, 64 << 20);
    adjust(&mut plan);
    let mut world = World::with_plan(plan, random, Arc::default(), false);
    // This turns off the faults that a start or a snapshot provokes.
    world.is_healed = true;
    world.run_step().unwrap();
    world
}

impl World {
    fn unpaused(&mut self) -> impl Iterator<Item = &mut Running> {
        let step = self.now();
        let running = self.processes.values_mut().filter_map(Process::running);
        running.filter(move |it| it.paused_until <= step)
    }

    fn statuses(&mut self) -> impl Iterator<Item = &Status> {
        self.unpaused().map(|it| &it.status)
    }

    /// Returns the leader, if all members that run follow it.
    fn agreed_leader(&mut self) -> Option<u64> {
        let leader = self.statuses().find(|status| status.role == Role::Leader)?.id;
        self.statuses().all(|status| status.leader == Some(leader)).then_some(leader.0)
    }

    fn serve(&mut self, steps: u64) {
        for _ in 0..steps {
            self.ask();
            self.run_step().unwrap();
        }
    }

    /// Serves clients until a condition holds, and returns how long that took.
    fn steps_until(&mut self, holds: impl Fn(&mut Self) -> bool) -> u64 {
        let begin = self.now();
        while !holds(self) {
            assert!(self.now() - begin < 20 * ELECTION_STEPS, "{}", self.describe());
            self.serve(1);
        }
        self.now() - begin
    }

    /// Serves clients until each write that waits now has an outcome or a verdict. Returns how long that took.
    fn finish_open_writes(&mut self) -> u64 {
        let waiting = |world: &mut Self| -> Vec<u64> {
            world.unpaused().flat_map(|running| running.waiting.ids()).collect()
        };
        let open = waiting(self);
        self.steps_until(|world| waiting(world).iter().all(|id| !open.contains(id)))
    }

    /// Stops the thread of a member, as a disk that hangs does.
    fn pause(&mut self, id: u64, until: u64) {
        self.processes.get_mut(&id).and_then(Process::running).unwrap().paused_until = until;
    }

    /// Kills the leader for good. Each other member gets the evidence after the last message of the leader.
    fn kill_leader(&mut self) {
        let leader = self.agreed_leader().unwrap();
        self.audit(leader).unwrap();
        self.processes.get_mut(&leader).unwrap().crash(u64::MAX);
        self.after_end(leader);
        self.serve(2);
        for id in self.running() {
            self.push(id, Input::Gone(leader));
            let steps = self.random.u64(0..=1);
            self.serve(steps);
        }
    }
}

#[test]
fn one_election_replaces_a_killed_leader_before_any_timeout() {
    for seed in 0..SEEDS {
        let mut world = start(seed, |_| {});
        let term = world.statuses().next().unwrap().term;
        world.kill_leader();
        let steps = world.steps_until(|world| world.agreed_leader().is_some());
        assert!(steps < ELECTION_STEPS / 2, "seed {seed}: {steps} steps");
        assert!(world.statuses().all(|status| status.term == term + 1), "seed {seed}");
    }
}

#[test]
fn each_write_of_a_killed_leaders_term_is_answered_or_proven_lost() {
    let mut lost = 0;
    for seed in 0..SEEDS {
        let mut world = start(seed, |plan| plan.load = 400_000);
        world.kill_leader();
        let steps = world.finish_open_writes();
        assert!(steps < ELECTION_STEPS, "seed {seed}: {steps} steps");
        assert_eq!(world.judge.counts.unproven, 0, "seed {seed}");
        lost += world.judge.counts.lost;
        world.serve(ELECTION_STEPS);
        world.running().into_iter().for_each(|id| world.audit(id).unwrap());
    }
    assert!(lost > 0);
}

#[test]
fn a_leader_does_not_hand_over_to_a_silent_member() {
    for seed in 0..SEEDS / 2 {
        let mut world = start(seed, |plan| plan.load = 400_000);
        let (leader, ids) = (world.agreed_leader().unwrap(), world.running());
        let others: Vec<_> = ids.into_iter().filter(|id| *id != leader).map(MemberId).collect();
        world.pause(others[0].0, u64::MAX);
        // Without a write, the leader notices the silence only at its next check of the quorum.
        world.ask_writes(leader);
        world.serve(ELECTION_STEPS / 2);
        world.push(leader, Input::HandOver(others));
        let steps = world.steps_until(|world| world.agreed_leader().is_some_and(|it| it != leader));
        assert!(steps < ELECTION_STEPS / 2, "seed {seed}: {steps} steps");
        world.finish_open_writes();
        world.running().into_iter().for_each(|id| world.audit(id).unwrap());
    }
}

#[test]
fn a_handover_that_is_given_up_loses_no_write() {
    for seed in 0..SEEDS / 2 {
        let mut world = start(seed, |plan| plan.load = 400_000);
        let (leader, elections) = (world.agreed_leader().unwrap(), world.judge.counts.elections);
        let successor = leader % 3 + 1;
        world.processes.get_mut(&successor).unwrap().crash(u64::MAX);
        world.after_end(successor);
        world.push(leader, Input::Transfer(successor));
        world.serve(ELECTION_STEPS / 2);
        let steps = world.finish_open_writes();
        assert!((2 * TICK_STEPS..ELECTION_STEPS).contains(&steps), "seed {seed}: {steps} steps");
        assert_eq!(world.judge.counts.elections, elections, "seed {seed}");
        world.running().into_iter().for_each(|id| world.audit(id).unwrap());
    }
}

#[test]
fn a_read_does_not_wait_for_its_retry_at_a_new_leader() {
    for seed in 0..SEEDS {
        let mut world = start(seed, |plan| (plan.reads, plan.sync_steps_max) = (0, 0));
        let (leader, ids) = (world.agreed_leader().unwrap(), world.running());
        let follower = ids.into_iter().find(|id| *id != leader).unwrap();
        world.ask_read(follower);
        world.kill_leader();
        world.steps_until(|world| world.agreed_leader().is_some());
        // The new leader needs a round trip to commit, and the read needs two.
        let steps = world.steps_until(|world| world.judge.counts.read == 1);
        assert!(steps <= 12, "seed {seed}: {steps} steps");
    }
}

#[test]
fn false_evidence_at_one_member_disturbs_nobody() {
    for seed in 0..SEEDS / 2 {
        // Without these two settings, a member must ignore the evidence.
        let mut world = start(seed, |plan| {
            (plan.pre_vote, plan.check_quorum) = (seed != 0, seed != 1);
        });
        let (leader, ids) = (world.agreed_leader().unwrap(), world.running());
        let elections = world.judge.counts.elections;
        for id in ids.into_iter().filter(|id| *id != leader) {
            for _ in 0..5 {
                // The member hears nothing for a while, as with a link that is being reopened.
                let silence = world.random.u64(..ELECTION_STEPS / 2);
                world.network.block(leader, id, world.now() + silence);
                world.push(id, Input::Gone(leader));
                for _ in 0..silence + 3 * TICK_STEPS {
                    world.serve(1);
                    assert_eq!(world.agreed_leader(), Some(leader), "seed {seed}");
                }
            }
        }
        assert_eq!(world.judge.counts.elections, elections, "seed {seed}");
    }
}

#[test]
fn a_member_without_a_quorum_admits_that_it_has_no_leader() {
    let mut world = start(0, |plan| plan.founders = 3);
    let leader = world.agreed_leader().unwrap();
    world.processes.get_mut(&(leader % 3 + 1)).unwrap().crash(u64::MAX);
    world.kill_leader();
    let steps = world.steps_until(|world| world.statuses().all(|it| it.leader.is_none()));
    assert!(steps < 2 * ELECTION_STEPS, "{steps} steps");
}

#[test]
fn one_election_replaces_a_silent_leader_after_14_ticks() {
    for seed in 0..SEEDS {
        let mut world = start(seed, |_| {});
        let (leader, term) =
            (world.agreed_leader().unwrap(), world.statuses().next().unwrap().term);
        world.pause(leader, u64::MAX);
        let steps = world.steps_until(|world| world.statuses().any(|it| it.leader.is_none()));
        // The last heartbeat may have left a tick before the pause, or may still be on its way.
        assert!((12 * TICK_STEPS..15 * TICK_STEPS).contains(&steps), "seed {seed}: {steps} steps");
        // A member with a longer log may have to win, and may time out a tick later.
        let steps = world.steps_until(|world| world.agreed_leader().is_some());
        assert!(steps < 6 * TICK_STEPS, "seed {seed}: {steps} steps");
        assert!(world.statuses().all(|status| status.term == term + 1), "seed {seed}");
    }
}

/// Returns how many elections a cluster has with jitter on its links, and with disks that stall.
fn elections_with_stalls(seed: u64, minutes: u64, has_random_timeouts: bool) -> u64 {
    let mut world = found(seed, |plan| {
        plan.founders = [3, 5][usize::from(seed == 3)];
        (plan.load, plan.reads, plan.sync_steps_max) = (5_000, 5_000, 2);
        plan.has_new_keys = false;
        (plan.snapshot_entries, plan.kept_segments, plan.segment_bytes) = (20, 1, 4 << 10);
    });
    for running in world.processes.values_mut().filter_map(Process::running) {
        running.member.use_random_timeouts(has_random_timeouts);
    }
    world.steps_until(|world| world.agreed_leader().is_some());
    let (before, mut random) = (world.judge.counts.elections, Rng::with_seed(seed));
    // A disk stalls every 4 s, which is 200 steps.
    for _ in 0..minutes * 15 {
        let ids = world.running();
        for (from, to) in ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to))) {
            world.network.set_delay(from, to, random.u64(1..=4));
        }
        // A stall of less than 0.7 s causes no election. Each further 0.2 s makes a stall half as likely.
        let steps = 7 * TICK_STEPS + (0..).take_while(|_| random.u32(..15) > 0).count() as u64;
        let any = ids[random.usize(..ids.len())];
        let stalled = if random.u32(..4) == 0 { None } else { world.agreed_leader() };
        world.pause(stalled.unwrap_or(any), world.now() + steps);
        world.serve(200);
    }
    world.judge.counts.elections - before
}

/// `RAFTWIRE_MINUTES` is the simulated time of each kind of timeouts.
#[test]
fn jitter_and_slow_disks_cause_no_more_elections_than_random_timeouts_do() {
    let minutes = super::variable("RAFTWIRE_MINUTES").unwrap_or(20);
    let [fixed, random]: [u64; 2] = [false, true].map(|is_random| {
        (0..4).map(|seed| elections_with_stalls(seed, minutes.div_ceil(4), is_random)).sum()
    });
    println!("{minutes} minutes: {fixed} elections with fixed timeouts, {random} with random ones");
    assert!(random > 0 && fixed <= random);
}
