//! What a seed draws.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use super::thresholds::Quantity;
use crate::runner::event::{Cut, Event, Files, Job, Kind};
use crate::runner::switch::{BYTES_PER_MEGABIT, Links};

/// A cluster, its clients, and what happens to it. Member 0 leads at first.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) seed: u64,
    pub(super) members: usize,
    pub(super) links: Links,
    pub(super) way: Way,
    pub(super) load: Load,
    pub(super) events: Vec<Event>,
    /// A member, and the flags that only it has. All other settings are the defaults.
    pub(super) odd_one: Option<(usize, &'static [&'static str])>,
}

/// How members reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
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
pub(super) struct Load {
    /// The time between two calls of one kind at one client.
    pub(super) period_ms: u64,
    pub(super) timeout_ms: u64,
    pub(super) lease_seconds: u64,
    /// How many leases each client keeps alive on its stream.
    pub(super) stream_leases: u64,
    /// How many leases of 10 s a client of the leader renews, one call after the other.
    pub(super) serial_leases: u64,
    pub(super) watches_require_leader: bool,
    /// The command of etcd through which one more client connects.
    pub(super) balancer: Option<&'static str>,
    pub(super) data_bytes: u64,
    pub(super) large_value_bytes: u64,
    pub(super) large_bytes_per_s: u64,
}

const PATIENCE_MAX: Duration = Duration::from_secs(180);
const BURST_TIME_MAX: Duration = Duration::from_secs(10);
const JOB_TIME: Duration = Duration::from_secs(20);
/// `clients.go` has so many puts of a burst under way at once.
const BURST_WRITERS: u64 = 32;
const DATA_BYTES_MIN: u64 = 256 << 10;
/// Members differ in such flags while an operator changes them one by one.
const ODD_FLAGS: [&[&str]; 4] = [
    &["--election-timeout=5000"],
    &["--election-timeout=5000", "--heartbeat-interval=500"],
    &["--election-timeout=500", "--heartbeat-interval=50"],
    &["--snapshot-count=100", "--snapshot-catchup-entries=10"],
];
const FIREWALLS: [&str; 8] =
    ["403", "403", "503", "200", "refuses", "closes", "swallows", "forwards"];

impl Scene {
    pub(super) fn draw(seed: u64) -> Self {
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
            data_bytes: sometimes(rng, 4, Quantity::Data).max(DATA_BYTES_MIN),
            large_value_bytes: Quantity::Value.draw(rng),
            large_bytes_per_s: pick(rng, [0, 0, 200_000]),
        };
        let mut scene = Self { seed, members, links, way, load, events: Vec::new(), odd_one: None };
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
        scene.make_uneven(rng);
        if members > 1 && rng.u8(..10) == 0 {
            scene.crowd_links(rng);
        }
        scene
    }

    /// In some scenes, gives one member other settings, or delays only each third or tenth sync.
    fn make_uneven(&mut self, rng: &mut Rng) {
        if self.members > 1 && rng.u8(..5) == 0 {
            self.odd_one = Some((pick(rng, [0, 0, 1]), pick(rng, ODD_FLAGS)));
        }
        let drawn = pick(rng, [1, 1, 3, 10]);
        for event in &mut self.events {
            if let Kind::Slow { every, .. } = &mut event.kind {
                *every = drawn;
            }
        }
    }

    /// Replaces the events by large puts at two followers, over narrow links. The links of one may break meanwhile.
    fn crowd_links(&mut self, rng: &mut Rng) {
        let (megabits, puts) = pick(rng, [(10, 3), (10, 3), (64, 14)]);
        self.links.megabits = Some(megabits);
        (self.load.data_bytes, self.load.large_bytes_per_s) = (DATA_BYTES_MIN, 0);
        let kind = Kind::Burst { puts, bytes: pick(rng, [700_000, 1_400_000]) };
        let burst = |member| Event { at: Duration::ZERO, member, kind, length: BURST_TIME_MAX };
        self.events = (1..3).map(burst).collect();
        if rng.bool() {
            let second = Duration::from_secs(1);
            self.events.push(Event {
                at: second,
                member: 1,
                kind: Kind::Cut(Cut::All),
                length: second,
            });
        }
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
            (5, _) => Kind::Slow { files, sync_ms: Quantity::SyncTime.draw(rng), every: 1 },
            // When etcd restarts, it maps its sparse `db`. On a tmpfs that allocates 16 MB, so etcd would not notice the full disk.
            (6, Some(first)) if first.restarts(member) => return None,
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
            (18.., None) => {
                Kind::Replace { members: pick(rng, [1, self.members]), with_etcd: false }
            }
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
        let kind =
            Kind::Slow { files: Files::All, sync_ms: pick(rng, [10, 50, 150, 150]), every: 1 };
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
        let kind = Kind::Job { job, pause: length };
        self.events.push(Event { at, member, kind, length });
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

    pub(super) fn flags_of(&self, member: usize) -> &'static [&'static str] {
        self.odd_one.filter(|it| it.0 == member).map_or(&[], |it| it.1)
    }

    pub(super) fn has(&self, is_wanted: impl Fn(Kind) -> bool) -> bool {
        self.events.iter().any(|event| is_wanted(event.kind))
    }

    /// Returns whether the scene writes too much to keep its files in memory, or keeps the processors busy.
    pub(super) fn is_heavy(&self) -> bool {
        self.load.data_bytes > 32 << 20
            || self.load.large_bytes_per_s > 1 << 20
            || self.has(|it| matches!(it, Kind::Job { job, .. } if job != Job::PausedWatch))
    }

    /// Returns how long a run waits for all members to serve after the events.
    pub(super) fn patience(&self) -> Duration {
        // On a small machine, neither etcd nor raftwire applies these transactions within the usual time.
        if self.has(|it| matches!(it, Kind::Job { job: Job::SlowTransactions, .. })) {
            return PATIENCE_MAX;
        }
        let spare = self.links.bytes_per_s().unwrap_or(16 << 20) - self.load.large_bytes_per_s;
        Duration::from_secs(30 + 3 * self.load.data_bytes / spare).min(PATIENCE_MAX)
    }
}

impl fmt::Display for Scene {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, members, links, way, load, events, odd_one } = self;
        write!(f, "seed {seed}: a cluster of {members}, {way:?}, {links:?}\n    {load:?}")?;
        if let Some((member, flags)) = odd_one {
            write!(f, "\n    only m{member} has {}", flags.join(" "))?;
        }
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
    fn a_hundred_seeds_draw_odd_settings_uneven_syncs_and_crowded_links() {
        let scenes: Vec<_> = (0..100).map(Scene::draw).collect();
        assert!(scenes.iter().any(|it| !it.flags_of(0).is_empty() && it.flags_of(1).is_empty()));
        assert!(scenes.iter().any(|it| it.has(|it| matches!(it, Kind::Slow { every: 3, .. }))));
        let is_large = |it| it == Kind::Burst { puts: 3, bytes: 1_400_000 };
        assert!(scenes.iter().any(|it| it.links.megabits == Some(10) && it.has(is_large)));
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
