//! Simulated groups with random schedules: lost, delayed and repeated messages, crashes, membership
//! changes, snapshots, reads and transfers of the leadership.
//!
//! In the tests that need etcd's programs, each member runs twice, on this crate and on
//! `go.etcd.io/raft`. Both get the same inputs, and must do the same. `docs/conformance.md` has the
//! commands.

mod go;
mod interaction;
mod node;
mod ours;
mod schedule;

use fastrand::Rng;
use go::{Go, Program};
use node::{Input, Node, Outcome, Settings, Status, Turn};
use ours::{Bug, Ours};
use raftwire::raftpb::{ConfState, Dialect, Message};
use schedule::Simulation;
use std::cell::RefCell;
use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

/// A member that runs on this crate and on Go's raft.
struct Both {
    ours: Ours,
    go: Go,
}

fn same<T: PartialEq + std::fmt::Debug>(ours: T, go: T, of: &dyn std::fmt::Debug) -> T {
    assert!(ours == go, "after {of:?}\nours {ours:?}\ngo   {go:?}");
    go
}

impl Node for Both {
    fn has_entry(&self, index: u64, term: u64) -> bool {
        self.ours.has_entry(index, term)
    }

    fn input(&mut self, input: &Input, timeout: u32) -> (Outcome, Status) {
        same(self.ours.input(input, timeout), self.go.input(input, timeout), input)
    }

    fn turn(&mut self, crashes: bool, timeout: u32) -> Turn {
        same(self.ours.turn(crashes, timeout), self.go.turn(crashes, timeout), &"a turn")
    }

    fn finish_write(&mut self, timeout: u32) -> (Vec<Message>, Status) {
        same(self.ours.finish_write(timeout), self.go.finish_write(timeout), &"a write")
    }

    fn finish_apply(&mut self, timeout: u32) -> (Vec<ConfState>, Status) {
        same(self.ours.finish_apply(timeout), self.go.finish_apply(timeout), &"applying")
    }
}

/// The checksums of runs with Go's raft: the version, the seed, and the checksum.
const RECORDED: &str = include_str!("recorded.txt");

const EVENTS: u64 = 10_000;

/// A function that starts the member with the given id.
type NewNode<'a> = &'a dyn Fn(u64, &Settings) -> Box<dyn Node>;

/// Runs a group of any kind of members.
fn run(seed: u64, dialect: Dialect, node: NewNode<'_>) -> Simulation {
    let mut random = Rng::with_seed(seed);
    let settings = Settings::random(&mut random, dialect);
    run_with(seed, &settings, random, node)
}

fn run_with(seed: u64, settings: &Settings, random: Rng, node: NewNode<'_>) -> Simulation {
    println!("seed {seed}: {settings:?}");
    let mut simulation = Simulation::new(settings, random, |id| node(id, settings));
    simulation.run(EVENTS);
    simulation
}

fn recorded(dialect: Dialect) -> impl Iterator<Item = (u64, u32)> {
    let version = format!("{dialect:?}");
    RECORDED.lines().filter_map(move |line| {
        let mut fields = line.strip_prefix(&version)?.split_whitespace();
        let (seed, digest) = (fields.next()?.parse().ok()?, fields.next()?);
        Some((seed, u32::from_str_radix(digest, 16).ok()?))
    })
}

#[test]
fn does_what_gos_raft_did() {
    for dialect in [Dialect::V3_6, Dialect::V3_7] {
        let mut runs = 0;
        for (seed, digest) in recorded(dialect) {
            let ours =
                run(seed, dialect, &|id, settings| Box::new(Ours::new(id, settings, Bug::None)));
            assert_eq!(ours.digest, digest, "{dialect:?}, seed {seed}");
            runs += 1;
        }
        assert!(runs > 0, "{dialect:?} is not recorded");
    }
}

#[test]
fn finds_deliberate_bugs() {
    for bug in [Bug::ForgetsVote, Bug::CommitsOldTerms, Bug::SkipsJoint] {
        let fails = |seed: &u64| {
            let mut random = Rng::with_seed(*seed);
            let settings = Settings::harsh(&mut random);
            let node: NewNode<'_> = &|id, settings| Box::new(Ours::new(id, settings, bug));
            let run = || run_with(*seed, &settings, random, node);
            let ended = catch_unwind(AssertUnwindSafe(run));
            let Err(panic) = ended else { return false };
            let text = panic.downcast_ref::<String>().map_or("", String::as_str);
            assert!(text.contains("two ") || text.contains("lacks"), "{bug:?}: {text}");
            true
        };
        let seed = (0..500).find(fails);
        println!("{bug:?} is found with seed {seed:?}");
        assert!(seed.is_some(), "{bug:?} is not found");
    }
}

/// Returns the programs with Go's raft, and the dialects of their etcd.
fn programs() -> impl Iterator<Item = (Rc<RefCell<Program>>, Dialect)> {
    let dir = env::var("RAFTWIRE_PEERS").expect("RAFTWIRE_PEERS is the output of build.sh");
    let versions = [("3.6", Dialect::V3_6), ("3.7", Dialect::V3_7)];
    versions
        .into_iter()
        .map(move |(version, dialect)| (Program::start(&format!("{dir}/raft-{version}")), dialect))
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn does_what_gos_raft_does() {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().unwrap());
    let (first, seeds) = (number("FIRST_SEED", 0), number("SEEDS", 20));
    for (program, dialect) in programs() {
        let (mut calls, mut committed) = (0, 0);
        for seed in first..first + seeds {
            let both = run(seed, dialect, &|id, settings| {
                let ours = Ours::new(id, settings, Bug::None);
                Box::new(Both { ours, go: Go::new(&program, id, settings) })
            });
            // `recorded.txt` has the first of these lines.
            println!("{dialect:?} {seed} {:08x}", both.digest);
            calls += both.calls;
            committed += both.safety.committed();
        }
        println!("{dialect:?}: {calls} inputs, {committed} committed entries");
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn shares_a_group_with_gos_raft() {
    for (program, dialect) in programs() {
        for ((seed, digest), parity) in recorded(dialect).zip([0, 1].into_iter().cycle()) {
            let mixed = run(seed, dialect, &|id, settings| match id % 2 == parity {
                true => Box::new(Ours::new(id, settings, Bug::None)),
                false => Box::new(Go::new(&program, id, settings)),
            });
            assert_eq!(mixed.digest, digest, "seed {seed}");
        }
    }
}
