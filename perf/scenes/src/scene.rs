//! What a seed draws.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use crate::thresholds::Quantity;

/// A cluster, its clients, and what happens to it. Member 0 leads at first.
#[derive(Debug)]
pub(crate) struct Scene {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    pub(crate) links: Links,
    pub(crate) way: Way,
    pub(crate) load: Load,
    pub(crate) events: Vec<Event>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Links {
    pub(crate) round_trip: Duration,
    /// The number of members at the leader's site, including the leader.
    pub(crate) near: usize,
    /// The bandwidth from each member to each other one.
    pub(crate) megabits: Option<u64>,
}

/// How members reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Direct,
    /// Through a TCP balancer, which accepts connections also while its member is down.
    Balancer,
    /// Through `HTTP_PROXY`. `firewall` says what happens to a direct dial. A number is the status of an error page.
    Proxy {
        firewall: &'static str,
        tunnels: bool,
    },
}

#[derive(Debug)]
pub(crate) struct Load {
    /// The time between two calls of one kind at one client.
    pub(crate) period_ms: u64,
    pub(crate) timeout_ms: u64,
    pub(crate) lease_seconds: u64,
    /// How many leases each client keeps alive on its stream.
    pub(crate) stream_leases: u64,
    /// How many leases of 10 s a client of the leader renews, one call after the other.
    pub(crate) serial_leases: u64,
    pub(crate) watches_require_leader: bool,
    /// The command of etcd through which one more client connects.
    pub(crate) balancer: Option<&'static str>,
    pub(crate) data_bytes: u64,
    pub(crate) large_value_bytes: u64,
    pub(crate) large_bytes_per_s: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    pub(crate) at: Duration,
    pub(crate) member: usize,
    pub(crate) kind: Kind,
    pub(crate) length: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Stall(Files),
    Slow {
        files: Files,
        sync_ms: u64,
    },
    FullDisk {
        free_bytes: u64,
    },
    /// One bit of a value in `db` flips. A compaction follows.
    Damage {
        is_superseded: bool,
        while_stopped: bool,
    },
    Cut(Cut),
    Pause,
    Restart {
        is_killed: bool,
    },
    Burst {
        puts: u64,
        bytes: u64,
    },
    Job(Job),
    Join {
        is_learner: bool,
    },
    /// etcd has founded the cluster. The program under test replaces so many members, one by one.
    Replace {
        members: usize,
    },
}

/// A client's job that raftwire handles differently from etcd. `jobs.go` defines the sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// Transactions of many values, after compactions have left small gaps in `db`.
    LargeTransactions,
    /// Transactions with conditions on many keys, which take long to apply.
    SlowTransactions,
    /// A watcher reads nothing during large puts and a compaction.
    PausedWatch,
    Defragmentation,
    /// A backup pauses for the length of the event.
    PausedBackup,
    DefragmentationDuringBackup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Log,
    Database,
    All,
}

/// Which packets between a member and its peers are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    All,
    Incoming,
    Outgoing,
    /// Only those between the leader and one follower.
    OneLink,
}

const BYTES_PER_MEGABIT: u64 = 125_000;
const PATIENCE_MAX: Duration = Duration::from_secs(180);
const BURST_TIME_MAX: Duration = Duration::from_secs(10);
const JOB_TIME: Duration = Duration::from_secs(20);
/// `clients.go` has so many puts of a burst under way at once.
const BURST_WRITERS: u64 = 32;
const FIREWALLS: [&str; 8] =
    ["403", "403", "503", "200", "refuses", "closes", "swallows", "forwards"];

impl Scene {
    pub(crate) fn draw(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let members = pick(rng, [1, 3, 3, 3, 3, 5]);
        let links = Links {
            round_trip: Duration::from_micros(sometimes(rng, 2, Quantity::RoundTrip)),
            near: pick(rng, [1, 1, 2]).min(members),
            megabits: pick(rng, [None, None, Some(10), Some(64)]),
        };
        let proxy = Way::Proxy { firewall: pick(rng, FIREWALLS), tunnels: rng.bool() };
        let way =
            if rng.u8(..3) == 0 { pick(rng, [Way::Balancer, proxy, proxy]) } else { Way::Direct };
        let load = Load {
            period_ms: pick(rng, [400, 700]),
            timeout_ms: pick(rng, [5000, 10_000]),
            lease_seconds: pick(rng, [5, 10]),
            stream_leases: pick(rng, [1, 5, 5, 100]),
            serial_leases: pick(rng, [0, 0, 200]),
            watches_require_leader: rng.bool(),
            balancer: pick(rng, [None, None, Some("gateway"), Some("grpc-proxy")]),
            data_bytes: sometimes(rng, 4, Quantity::Data).max(256 << 10),
            large_value_bytes: Quantity::Value.draw(rng),
            large_bytes_per_s: pick(rng, [0, 0, 200_000]),
        };
        let mut scene = Self { seed, members, links, way, load, events: Vec::new() };
        match rng.u8(..20) {
            0..4 if members < 5 => scene.draw_job(rng),
            4 => scene.slow_down_all(rng),
            _ => {}
        }
        let count = if scene.events.is_empty() { pick(rng, [1, 1, 2]) } else { 0 };
        while scene.events.len() < count {
            let event = scene.draw_event(rng);
            scene.events.extend(event);
        }
        scene
    }

    /// Draws an event, and adapts the scene to it. Returns `None` if the event does not fit.
    fn draw_event(&mut self, rng: &mut Rng) -> Option<Event> {
        let first = self.events.first().copied();
        let at = Duration::from_millis(first.map_or(0, |_| sometimes(rng, 2, Quantity::Outage)));
        let mut member = rng.usize(..self.members.min(3));
        let mut length = Duration::from_millis(Quantity::Outage.draw(rng));
        let files = pick(rng, [Files::Log, Files::Log, Files::Database, Files::All]);
        let kind = match (rng.u8(..20), first) {
            (0..5, _) => Kind::Stall(files),
            (5, _) => Kind::Slow { files, sync_ms: Quantity::SyncTime.draw(rng) },
            (6, _) => Kind::FullDisk { free_bytes: sometimes(rng, 2, Quantity::Room) },
            (7, None) => Kind::Damage { is_superseded: rng.bool(), while_stopped: rng.bool() },
            (8..10, _) if self.members > 1 => {
                Kind::Cut(pick(rng, [Cut::All, Cut::Incoming, Cut::Outgoing, Cut::OneLink]))
            }
            (10, _) => Kind::Pause,
            (11..13, _) => Kind::Restart { is_killed: rng.bool() },
            (13..16, _) => {
                (member, length) = (pick(rng, [0, member]), length.min(BURST_TIME_MAX));
                self.draw_burst(rng, length)
            }
            (16..18, None) => self.draw_join(rng),
            (18.., None) => Kind::Replace { members: pick(rng, [1, self.members]) },
            // Faults often have a common cause.
            (16.., Some(first))
                if !matches!(first.kind, Kind::Join { .. } | Kind::Replace { .. }) =>
            {
                member = (first.member + 1) % self.members;
                return Some(Event { member, ..first });
            }
            _ => return None,
        };
        match kind {
            Kind::Join { .. } => (member, length) = (self.members, Duration::ZERO),
            Kind::Replace { .. } => length = Duration::ZERO,
            Kind::FullDisk { .. } => {
                self.load.large_bytes_per_s = self.load.large_bytes_per_s.max(400_000);
            }
            _ => {}
        }
        Some(Event { at, member, kind, length })
    }

    /// Gives all members a cloud disk for a while.
    fn slow_down_all(&mut self, rng: &mut Rng) {
        let kind = Kind::Slow { files: Files::All, sync_ms: pick(rng, [10, 50, 150, 150]) };
        let slow = |member| Event { at: Duration::ZERO, member, kind, length: JOB_TIME };
        self.events.extend((0..self.members).map(slow));
    }

    fn draw_job(&mut self, rng: &mut Rng) {
        use Job::*;
        let upkeep = pick(rng, [Defragmentation, PausedBackup, DefragmentationDuringBackup]);
        let job = pick(rng, [LargeTransactions, SlowTransactions, PausedWatch, upkeep, upkeep]);
        if job == LargeTransactions || (job != SlowTransactions && rng.bool()) {
            self.slow_down_all(rng);
        }
        // A narrow link would hide what the job costs.
        self.links.megabits = None;
        let length = match job {
            LargeTransactions | SlowTransactions | Defragmentation => JOB_TIME,
            _ => Duration::from_millis(Quantity::Outage.draw(rng)).min(BURST_TIME_MAX),
        };
        let (at, member) = (Duration::from_secs(1), rng.usize(..self.members));
        self.events.push(Event { at, member, kind: Kind::Job(job), length });
    }

    /// Draws many small puts, or large ones that keep a link busy for `length`.
    fn draw_burst(&mut self, rng: &mut Rng, length: Duration) -> Kind {
        if rng.u8(..8) == 0 {
            return Kind::Burst { puts: Quantity::Entries.draw(rng), bytes: 100 };
        }
        let rate = *self.links.megabits.get_or_insert(10) * BYTES_PER_MEGABIT;
        self.links.round_trip = Duration::from_micros(Quantity::RoundTrip.draw(rng));
        let all = (rate * length.as_secs().max(1)).min(24 << 20);
        let bytes = self.load.large_value_bytes.max(all / BURST_WRITERS);
        Kind::Burst { puts: all.div_ceil(bytes), bytes }
    }

    /// Draws a new member. Some learners must catch up with writes that take a large part of their link.
    fn draw_join(&mut self, rng: &mut Rng) -> Kind {
        let is_learner = rng.u8(..3) > 0;
        if is_learner && self.members < 5 && rng.u8(..3) > 0 {
            // On a busy machine, a learner of etcd does not catch up behind 64 Mbit/s either.
            let (megabits, percent) = (128, rng.u64(35..=50));
            self.links.megabits = Some(megabits);
            self.load.large_value_bytes = self.load.large_value_bytes.max(100_000);
            self.load.large_bytes_per_s = megabits * BYTES_PER_MEGABIT * percent / 100;
            self.load.data_bytes = Quantity::Backlog.draw(rng) * 100 / percent;
        }
        Kind::Join { is_learner }
    }

    pub(crate) fn has(&self, is_wanted: impl Fn(Kind) -> bool) -> bool {
        self.events.iter().any(|event| is_wanted(event.kind))
    }

    /// Returns whether the scene writes too much to keep its files in memory, or keeps the processors busy.
    pub(crate) fn is_heavy(&self) -> bool {
        self.load.data_bytes > 32 << 20
            || self.load.large_bytes_per_s > 1 << 20
            || self.has(|it| matches!(it, Kind::Job(job) if job != Job::PausedWatch))
    }

    /// Returns how long a run waits for all members to serve after the events.
    pub(crate) fn patience(&self) -> Duration {
        // On a small machine, neither etcd nor raftwire applies these transactions within the usual time.
        if self.has(|it| it == Kind::Job(Job::SlowTransactions)) {
            return PATIENCE_MAX;
        }
        let spare = self.links.bytes_per_s().unwrap_or(16 << 20) - self.load.large_bytes_per_s;
        Duration::from_secs(30 + 3 * self.load.data_bytes / spare).min(PATIENCE_MAX)
    }
}

impl Links {
    pub(crate) fn bytes_per_s(self) -> Option<u64> {
        self.megabits.map(|it| it * BYTES_PER_MEGABIT)
    }

    pub(crate) fn delay(self, from: usize, to: usize) -> Duration {
        self.round_trip / if from.max(to) < self.near { 64 } else { 2 }
    }
}

impl fmt::Display for Scene {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, members, links, way, load, events } = self;
        write!(f, "seed {seed}: a cluster of {members}, {way:?}, {links:?}\n    {load:?}")?;
        events.iter().try_for_each(|Event { at, member, kind, length }| {
            let role = if *member == 0 { "leader" } else { "follower" };
            write!(f, "\n    at {at:?}, {role} m{member}: {kind:?} for {length:?}")
        })
    }
}

fn pick<T: Copy, const N: usize>(rng: &mut Rng, choices: [T; N]) -> T {
    choices[rng.usize(..N)]
}

/// Draws a quantity with a probability of 1 in `cases`. Otherwise returns 0.
fn sometimes(rng: &mut Rng, cases: u8, quantity: Quantity) -> u64 {
    if rng.u8(..cases) == 0 { quantity.draw(rng) } else { 0 }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::mem::discriminant;

    use super::*;

    #[test]
    fn a_hundred_seeds_draw_each_kind_of_event() {
        let events = (0..100).flat_map(|seed| Scene::draw(seed).events);
        assert_eq!(events.map(|it| discriminant(&it.kind)).collect::<HashSet<_>>().len(), 11);
    }

    #[test]
    fn the_links_are_faster_than_the_writes_and_etcd_accepts_the_values() {
        for scene in (0..10_000).map(Scene::draw) {
            let writes = scene.load.large_bytes_per_s;
            assert!(scene.links.bytes_per_s().is_none_or(|it| it >= 2 * writes), "{scene}");
            assert!(scene.load.large_value_bytes < 3 << 19, "{scene}");
        }
    }
}
