//! Regression tests: each scene here reproduces a fault that has been fixed.

use super::{Condition, Event, Raft, Scene, Who};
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
        _ => return None,
    };
    Some(Scene { conditions: Vec::from_iter(condition), events: vec![event], ..Scene::plain(raft) })
}
