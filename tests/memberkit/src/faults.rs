//! Random faults of a cluster: members are killed, paused and isolated, and come back.

use crate::cluster::Cluster;
use crate::load::Running;
use fastrand::Rng;
use rustix::process::Signal;
use std::thread;
use std::time::Duration;

/// The minimum number of requests that the cluster must answer during a run.
///
/// With some seeds, the cluster is down most of the time. Such a run needs more time.
const ANSWERS_MIN: u64 = 1000;

/// The kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kinds {
    Kills,
    /// Kills, pauses, and delayed or cut links.
    All,
}

/// The number of faults.
#[derive(Debug, Default)]
pub struct FaultCounts {
    pub kills: u32,
    pub pauses: u32,
    pub cuts: u32,
}

/// Causes random faults, and kills at least `kills` members.
///
/// The faults continue until the cluster has answered `ANSWERS_MIN` requests. All members are
/// running when this function returns.
pub fn cause_faults(
    cluster: &Cluster,
    load: &Running<'_>,
    kinds: Kinds,
    kills: u32,
    seed: u64,
) -> FaultCounts {
    let mut faults =
        Faults { cluster, load, rng: Rng::with_seed(seed), counts: FaultCounts::default() };
    load.await_answers(50);
    while faults.counts.kills < kills || load.answered() < ANSWERS_MIN {
        faults.wait();
        match (kinds, faults.rng.u8(..10)) {
            (Kinds::All, 0..3) => faults.pause(),
            (Kinds::All, 3..7) => faults.cut_or_hold(),
            _ => faults.kill(),
        }
    }
    let counts = faults.counts;
    cluster.links().heal();
    load.await_answers(50);
    counts
}

struct Faults<'a> {
    cluster: &'a Cluster,
    load: &'a Running<'a>,
    rng: Rng,
    counts: FaultCounts,
}

impl Faults<'_> {
    /// Waits a random time. Usually also waits until the cluster answers requests, so that not all
    /// faults hit elections and restarts.
    fn wait(&mut self) {
        if self.rng.u8(..4) > 0 {
            self.load.await_answers(self.rng.u64(1..100));
        }
        thread::sleep(self.millis(300));
    }

    fn millis(&mut self, most: u64) -> Duration {
        Duration::from_micros(self.rng.u64(..most * 1000))
    }

    /// Kills one, two or all members, and restarts them.
    fn kill(&mut self) {
        let mut ids = self.cluster.running();
        self.rng.shuffle(&mut ids);
        ids.truncate(match self.rng.u8(..10) {
            0..7 => 1,
            7..9 => 2,
            _ => ids.len(),
        });
        for id in &ids {
            self.cluster.kill(*id);
            self.counts.kills += 1;
            if self.rng.bool() {
                thread::sleep(self.millis(20));
            }
        }
        for id in ids {
            thread::sleep(self.millis(400));
            self.cluster.start_member(id);
        }
    }

    fn pause(&mut self) {
        let ids = self.cluster.running();
        let site = &self.cluster[ids[self.rng.usize(..ids.len())]];
        site.signal(Signal::STOP);
        thread::sleep(self.millis(1500));
        site.signal(Signal::CONT);
        self.counts.pauses += 1;
    }

    /// Cuts or delays the links between a member and one or all others, in one direction or both.
    fn cut_or_hold(&mut self) {
        let mut ids = self.cluster.running();
        self.rng.shuffle(&mut ids);
        let (member, others) = ids.split_first().unwrap();
        let others = if self.rng.bool() { others } else { &others[..1] };
        let ways = self.rng.u8(1..=3);
        let holds = self.rng.u8(..4) == 0;
        for other in others {
            for (way, link) in [(1, (*member, *other)), (2, (*other, *member))] {
                match (ways & way, holds) {
                    (0, _) => {}
                    (_, true) => self.cluster.links().hold(link),
                    (_, false) => self.cluster.links().cut(link),
                }
            }
        }
        thread::sleep(self.millis(1500));
        self.cluster.links().heal();
        self.counts.cuts += 1;
    }
}

/// Returns `RAFTWIRE_SEED` or a random seed, and prints it.
pub fn seed() -> u64 {
    let seed = number("RAFTWIRE_SEED").unwrap_or_else(|| fastrand::u64(..1 << 32));
    eprintln!("RAFTWIRE_SEED={seed}");
    seed
}

/// Returns how many members to kill: `RAFTWIRE_KILLS`, or the default.
pub fn kills(default: u32) -> u32 {
    number("RAFTWIRE_KILLS").map_or(default, |kills| kills.try_into().unwrap())
}

/// Returns the number of members: `RAFTWIRE_MEMBERS`, or the default.
pub fn members(default: usize) -> usize {
    number("RAFTWIRE_MEMBERS").map_or(default, |members| members.try_into().unwrap())
}

pub fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is not a number")))
}
