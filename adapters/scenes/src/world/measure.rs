//! The phases of a run, and what is measured in each.

use super::clients::Write;
use super::history::History;
use super::{Down, World};
use crate::judge::{Calm, Group, Outcome, limits};
use crate::net;
use crate::scene::{Raft, Scene};
use crate::service::{SENT_SNAPSHOTS, SNAPSHOTS};
use crate::trace::{PANICS, WARNINGS, trace};
use rand::{SeedableRng, rngs::StdRng};

/// Runs a scene. Call this once in a process. `luck` decides the election timeouts, the lengths of faults and the order of tasks.
pub(crate) fn run(scene: Scene, on_raftwire: bool, luck: u64) -> Outcome {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(luck));
    fastrand::seed(luck);
    let (mut world, mut outcome) = (World::new(scene, on_raftwire, luck), Outcome::default());
    outcome.down = world.warm_up().err().map(|text| format!("at the start, {text}"));
    let (begin_ms, first_write, terms) = (world.now_ms, world.clients.writes.len(), world.terms());
    let (sent_bytes, tasks) = (net::with(|net| net.sent_bytes), world.tasks_per_pair());
    let (snapshots, sent, rounds) = (SNAPSHOTS.get(), SENT_SNAPSHOTS.get(), world.rounds.len());
    (world.catch_up_ms, world.needed_bytes) = (0, 0);
    net::with(|net| (net.dials, net.old_bytes) = (Vec::new(), 0));
    if outcome.down.is_none() {
        outcome.down = world.play_all().err();
    }
    let end_ms = world.now_ms;
    world.is_writing = false;
    outcome.sent_bytes = net::with(|net| net.sent_bytes) - sent_bytes;
    outcome.old_bytes = net::with(|net| net.old_bytes);
    outcome.handshakes = u64::from(world.scene.has_tls) * net::with(|net| net.dials.len()) as u64;
    if outcome.down.is_none() {
        let are_done = |it: &World| it.clients.are_done() && it.attempts.is_empty();
        outcome.down = world.wait("writes have no result", are_done).err();
    }
    outcome.elections = world.terms().saturating_sub(terms);
    outcome.lost_elections =
        ((world.rounds.len() - rounds) as u64).saturating_sub(outcome.elections);
    world.record_landings();
    outcome.promises_order = on_raftwire && world.scene.old_nodes.is_empty();
    let history = History {
        writes: &world.clients.writes[first_write..],
        first_number: first_write,
        end_ms: world.now_ms,
        is_one_client_per_node: outcome.promises_order || world.scene.raft == Raft::RaftRs,
    };
    outcome.seen = history.seen();
    outcome.groups = world.groups().map(|group| world.group(group)).collect();
    outcome.snapshots = (SNAPSHOTS.get() - snapshots).max(SENT_SNAPSHOTS.get() - sent);
    outcome.large_bytes = history.large_bytes(Write::has_succeeded);
    outcome.failed_large_bytes = history.large_bytes(|it| it.has_failed() && it.landing.is_none());
    if on_raftwire && outcome.down.is_none() {
        outcome.calm = world.calm_down(tasks);
    }
    let outcome = Outcome {
        catch_up_ms: world.catch_up_ms,
        needed_bytes: world.needed_bytes,
        ghost_writes: world.ghost_writes,
        duration_ms: end_ms - begin_ms,
        panic: PANICS.with_borrow(|all| all.first().cloned()),
        digest: net::with(|net| net.digest),
        ..outcome
    };
    // The process ends anyway, and dropping all tasks takes time.
    std::mem::forget(world);
    outcome
}

impl World {
    fn warm_up(&mut self) -> Result<(), Down> {
        for id in 1..=self.scene.nodes {
            self.place(id);
            self.publish(id);
        }
        (1..=self.scene.nodes).for_each(|id| self.start(id, &[]));
        self.catch_up()?;
        self.pass(1500 + fastrand::u64(..500));
        Ok(())
    }

    fn play_all(&mut self) -> Result<(), Down> {
        let scene = self.scene.clone();
        scene.conditions.iter().for_each(|condition| self.impose(*condition));
        self.sync_ms = scene.sync_ms;
        net::with(|net| net.hosts.values_mut().for_each(|host| host.sync_ms = scene.sync_ms));
        self.pass(100);
        for event in &scene.events {
            self.play(*event).map_err(|text| format!("{text}, in {event:?}"))?;
            // A node that has started may get entries before its own lookups have ended.
            self.pass(1000 + scene.lookup_ms() + fastrand::u64(..500));
        }
        self.catch_up()
    }

    /// Watches an idle cluster until it is calm. Returns what has happened in the last period.
    fn calm_down(&mut self, tasks_per_pair: f64) -> Calm {
        trace!("the events are over");
        let mut calm = Calm::default();
        // A node has more tasks with both networks than with one.
        let is_switching = !self.scene.old_nodes.is_empty();
        for _ in 0..limits::CALM_PERIODS {
            net::with(|net| net.dials.clear());
            WARNINGS.take();
            self.pass(limits::CALM_PERIOD_MS);
            // A node dials an old one to learn of its upgrade.
            let old = Vec::from_iter(self.old_nodes.iter().filter_map(|id| self.nodes.get(id)));
            let dials = net::with(|net| std::mem::take(&mut net.dials));
            let has_old = !old.is_empty();
            let is_needless = |ip: &u16| {
                !(old.iter().any(|it| it.ip == *ip) || has_old && *ip == super::events::DECOY)
            };
            calm = Calm {
                dials: dials.into_iter().filter(is_needless).collect(),
                warning: WARNINGS.take().pop(),
                tasks_per_pair: (
                    tasks_per_pair,
                    if is_switching { 0.0 } else { self.tasks_per_pair() },
                ),
            };
            if calm.complaints().is_empty() {
                break;
            }
        }
        calm
    }

    /// Most tasks serve one peer, so this figure hardly changes with the number of nodes.
    fn tasks_per_pair(&self) -> f64 {
        let tasks: usize = self.nodes.values().map(|process| process.tasks()).sum();
        trace!("tasks: {:?}", Vec::from_iter(self.nodes.values().map(|it| it.tasks())));
        tasks as f64 / (self.nodes.len() * self.nodes.len()) as f64
    }

    /// Counts the terms with a leader in all groups.
    fn terms(&self) -> u64 {
        let of_group = |group: usize| {
            self.nodes.values().map(|it| it.replicas[group].state().lock().terms.len()).max()
        };
        self.groups().filter_map(of_group).sum::<usize>() as u64
    }

    pub(super) fn record_rounds(&mut self) {
        for group in self.groups() {
            let mut terms = Vec::from_iter(self.nodes.values().map(|it| it.replicas[group].term()));
            terms.sort_unstable_by(|one, other| other.cmp(one));
            self.rounds.extend(terms.get(terms.len() / 2).map(|term| (group, *term)));
        }
    }

    pub(super) fn record_landings(&mut self) {
        for process in self.nodes.values() {
            for (group, replica) in process.replicas.iter().enumerate() {
                self.clients.note_applied(group, &replica.state().lock().numbers, self.now_ms);
            }
        }
    }

    fn group(&self, group: usize) -> Group {
        let applied =
            self.nodes.values().map(|it| it.replicas[group].state().lock().numbers.clone());
        Group { acknowledged: self.clients.acknowledged(group), applied: applied.collect() }
    }
}
