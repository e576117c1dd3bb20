//! Regression tests: each scene here reproduces a fault that has been fixed.

use super::{Condition, Event, Habit, Raft, Scene, Who};
use crate::net::Link;

pub(super) fn fixed(name: &str) -> Option<Scene> {
    let restarts =
        |times| Event::Restart { who: Who::Follower(0), times, down_ms: 1000, loses_power: false };
    let (raft, condition, event) = match name {
        "restarts" => (Raft::Openraft010, None, restarts(10)),
        "old-pod" => {
            (Raft::Openraft010, None, Event::MoveAndWake { frozen_ms: 20_000, awake_ms: 5000 })
        }
        "slow-names" => {
            (Raft::Openraft010, Some(Condition::SlowNames { lookup_ms: 2500 }), restarts(1))
        }
        "slow-names-in-switch" => {
            let plain = fixed("old-pod")?;
            let conditions = vec![Condition::SlowNames { lookup_ms: 2500 }];
            return Some(Scene { nodes: 5, old_nodes: [2].into(), conditions, ..plain });
        }
        "large-probe" => {
            let link = Link { bytes_per_second: 1 << 20, latency_ms: 0 };
            let backlog = Event::Backlog { count: 1, bytes: 4 << 20, compacts: false };
            (Raft::RaftRs, Some(Condition::SlowLink { link, is_everywhere: false }), backlog)
        }
        "repeated-writes" => {
            let death =
                Event::Restart { who: Who::Leader, times: 1, down_ms: 8000, loses_power: true };
            return Some(impatient(Habit::Repeats { after_ms: 500 }, death));
        }
        "newer-values" => {
            let outage = Event::SidecarDown { who: Who::Follower(0), ms: 4000 };
            return Some(impatient(Habit::MovesOn { after_ms: 3000 }, outage));
        }
        "frozen-leader" => {
            let freeze = Event::Freeze { who: Who::Leader, ms: 4000 };
            return Some(impatient(Habit::MovesOn { after_ms: 1000 }, freeze));
        }
        "frozen-leader-of-two" => {
            let events = vec![Event::Leave, Event::Freeze { who: Who::Leader, ms: 20_000 }];
            let habit = Habit::Repeats { after_ms: 500 };
            return Some(Scene { habit, events, sync_ms: 100, ..Scene::plain(Raft::RaftRs) });
        }
        "burst-in-stall" => (Raft::RaftRs, None, burst(30, [100 << 10; 2], 26, 800)),
        "mixed-burst" => (Raft::Openraft010, None, burst(60, [100, 20_000], 0, 0)),
        "large-answer" => {
            let link = Link { bytes_per_second: 1 << 20, latency_ms: 2 };
            let answers = Event::LargeAnswers { at: Who::Follower(0), count: 1, bytes: 4 << 20 };
            (Raft::Openraft09, Some(Condition::SlowLink { link, is_everywhere: true }), answers)
        }
        _ => return None,
    };
    Some(Scene { conditions: Vec::from_iter(condition), events: vec![event], ..Scene::plain(raft) })
}

fn impatient(habit: Habit, event: Event) -> Scene {
    Scene { habit, events: vec![event], ..Scene::plain(Raft::RaftRs) }
}

const fn burst(count: u32, sizes: [usize; 2], gap_ms: u64, stall_ms: u64) -> Event {
    Event::Burst { at: Who::Follower(0), count, sizes, gap_ms, stall_ms }
}
