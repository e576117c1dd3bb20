//! Draws a scene from a seed.

use super::{Condition, Decoy, Event, Habit, Raft, Scene, Way, Who};
use crate::net::Link;
use fastrand::Rng;

struct Dice(Rng);

pub(super) fn draw(seed: u64) -> Scene {
    let (mut scene, dice) = (faults(seed), &mut Dice(Rng::with_seed(!seed)));
    let after_ms = dice.pick(&[500, 1000, 1000, 3000]);
    let (repeats, moves_on) = (Habit::Repeats { after_ms }, Habit::MovesOn { after_ms });
    scene.habit = dice.pick(&[Habit::Waits, Habit::Waits, repeats, moves_on]);
    if dice.one_in(8) {
        // On tonic, openraft gives an append 50 ms.
        scene.sync_ms = dice.pick(if scene.raft == Raft::RaftRs { &[10, 100] } else { &[2, 10] });
    }
    // The loads of the drawn faults fit only the drawn link. So a scene about clients replaces those faults.
    if dice.one_in(4) {
        let is_fast = scene.slowest_link().bytes_per_second == Link::LAN.bytes_per_second;
        if is_fast && scene.old_nodes.is_empty() && dice.one_in(2) {
            let link = Link { bytes_per_second: 1 << 20, latency_ms: 0 };
            scene.conditions.push(Condition::SlowLink { link, is_everywhere: true });
        }
        scene.events = vec![dice.load(&scene)];
    } else if !matches!(scene.habit, Habit::Waits) && dice.one_in(4) {
        scene.events = vec![dice.outage()];
    }
    if dice.one_in(6) {
        let who = dice.pick(&[Who::Leader, Who::Follower(0)]);
        let (sync_ms, ms) = (dice.pick(&[80, 300, 800, 1500]), dice.pick(&[1000, 5000]));
        scene.events.push(Event::SlowDisk { who, sync_ms, ms });
    }
    scene
}

/// Regression tests name seeds of this function, so its draws must not change.
pub(super) fn faults(seed: u64) -> Scene {
    let dice = &mut Dice(Rng::with_seed(seed));
    let mut scene = Scene::plain(dice.pick(&[Raft::Openraft09, Raft::Openraft010, Raft::RaftRs]));
    scene.nodes = if dice.one_in(8) { 5 } else { 3 };
    scene.groups = if dice.one_in(8) { dice.pick(&[2, 3, 6]) } else { 1 };
    scene.has_secret = dice.one_in(5);
    if dice.one_in(6) {
        scene.old_nodes = dice.pick::<&[u64]>(&[&[1], &[2], &[3], &[1, 3]]).to_vec();
    } else {
        scene.has_tls = dice.one_in(5);
    }
    if dice.one_in(5) {
        let lookup_ms = dice.pick(&[30, 300, 1200, 2500, 5000]);
        scene.conditions.push(Condition::SlowNames { lookup_ms });
    }
    // openraft gives an append 50 ms on the old network. A longer one never reaches a node that has not switched.
    let is_limited = scene.raft != Raft::RaftRs && !scene.old_nodes.is_empty();
    if dice.one_in(3) {
        // openraft needs a round trip to be shorter than its heartbeat interval of 50 ms.
        let latency_ms = dice.pick(&[0, 2, if scene.raft == Raft::RaftRs { 40 } else { 10 }]);
        let rate = dice.pick(&[128 << 10, 1 << 20, 8 << 20]);
        let link = Link { bytes_per_second: if is_limited { 8 << 20 } else { rate }, latency_ms };
        scene.conditions.push(Condition::SlowLink { link, is_everywhere: dice.one_in(3) });
    }
    if dice.one_in(10) {
        // An old node cannot get past another node.
        let decoys = [Decoy::Refuses, Decoy::Silent, Decoy::OtherNode];
        let decoy = dice.pick(&decoys[..if scene.old_nodes.is_empty() { 3 } else { 2 }]);
        scene.conditions.push(Condition::TwoAddresses(decoy));
    }
    // Each load takes at most 8 s on the link, so that a run stays short.
    let bytes_max = usize::try_from(8 * scene.slowest_link().bytes_per_second).unwrap_or(0);
    let bytes_max = match scene.raft {
        _ if scene.old_nodes.is_empty() => bytes_max,
        // On the old network, heartbeats wait behind an entry. An entry that takes an election timeout to send never arrives in its term.
        Raft::RaftRs => bytes_max / 8,
        _ => bytes_max / 400,
    };
    let state_bytes = dice.pick(&[0, 0, 100_000, 1 << 20, 5 << 20]).min(bytes_max);
    scene.state_bytes = state_bytes / usize::try_from(scene.groups).unwrap_or(1);
    scene.install_ms = dice.pick(&[0, 0, 0, 0, 400, 7000]);
    for _ in 0..dice.pick(&[1, 1, 2, 2, 3]) {
        let event = dice.event(bytes_max, !scene.old_nodes.is_empty());
        scene.events.push(event);
    }
    if dice.one_in(2) {
        scene.conditions.push(Condition::Compacted);
    }
    if scene.raft == Raft::Openraft010 {
        scene.read_ms = dice.pick(&[0, 0, 7000]);
    }
    scene
}

impl Dice {
    fn event(&mut self, bytes_max: usize, is_switching: bool) -> Event {
        let who = self.pick(&[Who::Leader, Who::Follower(0), Who::Follower(0), Who::Follower(1)]);
        let ms = self.pick(&[100, 400, 1000, 3000, 7000, 20_000]) + self.0.u64(..200);
        let (late_ms, loses_power) = (self.pick(&[0, 0, 500, 4000]), self.one_in(4));
        let (way, resets_open) = (self.pick(&[Way::In, Way::Out, Way::Both]), self.0.bool());
        let loads = [(1, 1 << 20), (1, 4 << 20), (3, 300_000), (10, 1 << 20), (400, 1000)];
        let (count, bytes): (u32, usize) = self.pick(&loads);
        let bytes = bytes.min(bytes_max / count as usize);
        match self.0.u32(..if is_switching { 22 } else { 18 }) {
            0 | 1 => Event::Restart { who, times: 1, down_ms: ms, loses_power },
            2 => Event::Restart { who, times: self.0.u32(4..=10), down_ms: ms % 2000, loses_power },
            3 => Event::Freeze { who, ms },
            4 => Event::Move { who, loses_power, late_ms },
            5 => Event::MoveAndWake { frozen_ms: self.pick(&[8000, 20_000]), awake_ms: 5000 },
            6 => Event::Join { votes: self.0.bool(), late_ms },
            7 => self.pick(&[Event::Leave, Event::Leave, Event::Visits { count: 3 }]),
            8 => Event::Return { away_ms: ms },
            9 | 10 => Event::Cut { who, way, ms },
            11 => Event::Firewall { who, way, ms },
            12 => Event::Sidecar { who, ms, resets_open },
            13 => Event::NoFiles { who, ms, resets_open },
            14 => Event::LargeEntries { at: who, count, bytes },
            15 | 16 => Event::Backlog { count, bytes, compacts: false },
            17 => Event::Backlog { count: 3, bytes: 100, compacts: true },
            _ => Event::Switch { who },
        }
    }

    /// Returns a fault that lasts longer than the patience of the clients.
    fn outage(&mut self) -> Event {
        let (who, ms) = (self.pick(&[Who::Leader, Who::Follower(0)]), self.pick(&[4000, 8000]));
        match self.0.u32(..5) {
            0 | 1 => Event::Restart {
                who: Who::Leader,
                times: 1,
                down_ms: ms,
                loses_power: self.0.bool(),
            },
            2 | 3 => Event::SidecarDown { who, ms },
            _ => Event::Freeze { who: Who::Leader, ms },
        }
    }

    fn load(&mut self, scene: &Scene) -> Event {
        let at = self.pick(&[Who::Leader, Who::Follower(0), Who::Follower(0), Who::Follower(1)]);
        let rate = usize::try_from(scene.slowest_link().bytes_per_second).unwrap_or(0);
        if scene.raft != Raft::RaftRs && self.0.bool() {
            let bytes = (rate * self.pick(&[1, 4, 8])).min(5 << 20);
            let count = self.pick(&[1, 1, 3]);
            return Event::LargeAnswers { at, count, bytes: bytes / count as usize };
        }
        let loads = [
            (2, [2 << 20, 8]),
            (30, [100 << 10; 2]),
            (30, [100 << 10; 2]),
            (12, [300_000, 100]),
            (60, [100, 20_000]),
        ];
        let (count, sizes): (u32, [usize; 2]) = self.pick(&loads);
        // The order can be compared only if tonic carries the load. openraft gives an append 50 ms there.
        let bytes_max = match scene.raft {
            Raft::RaftRs if scene.old_nodes.is_empty() => 4 * rate,
            Raft::RaftRs => rate,
            _ => rate / 50,
        };
        let large_count = if sizes[0] == sizes[1] { count } else { count / 2 };
        let sizes = sizes.map(|it| it.min(bytes_max / large_count as usize));
        let stall_ms = self.pick(&[0, 0, 300, 800, 1500]);
        // In two of three bursts, the writes are spread over the time of the leader's stall.
        let spread_ms = stall_ms.max(100) / u64::from(count);
        let gap_ms = self.pick(&[0, spread_ms, spread_ms]);
        Event::Burst { at, count, sizes, gap_ms, stall_ms }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.usize(..all.len())]
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.0.u32(..count) == 0
    }
}
