//! What a run measures, and the faults that need no comparison.

use super::figures::FIGURES;
use super::limits;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Why the cluster has not recovered from an event.
    pub(crate) down: Option<String>,
    pub(crate) panic: Option<String>,
    /// The elections that had a winner.
    pub(crate) elections: u64,
    /// The number of elections in which a majority of the nodes took part, but no leader was elected.
    pub(crate) lost_elections: u64,
    pub(crate) seen: Seen,
    /// The longest time from the end of a fault until each node has applied a new write.
    pub(crate) catch_up_ms: u64,
    pub(crate) sent_bytes: u64,
    /// The part of `sent_bytes` that old nodes have sent during a switch.
    pub(crate) old_bytes: u64,
    /// The number of dials. It is counted only in scenes with TLS.
    pub(crate) handshakes: u64,
    /// The entries and snapshots, once for each node.
    pub(crate) needed_bytes: u64,
    /// The data of the acknowledged writes that are larger than a steady one.
    pub(crate) large_bytes: u64,
    /// The data of such writes that have failed, and that no node has applied.
    pub(crate) failed_large_bytes: u64,
    /// Whether the writes of each node must land in order. raftwire promises that, except during a switch.
    pub(crate) promises_order: bool,
    /// The snapshots that were installed, or at least sent.
    pub(crate) snapshots: u64,
    pub(crate) duration_ms: u64,
    /// The new writes that a process has applied although the name of its node leads elsewhere.
    pub(crate) ghost_writes: u64,
    pub(crate) groups: Vec<Group>,
    pub(crate) calm: Calm,
    /// Differs if a single segment has another time or size.
    pub(crate) digest: u64,
}

/// What the clients have seen. A write lands when the first node applies it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Seen {
    /// The clients whose last attempt has failed.
    pub(crate) failed_writes: u64,
    pub(crate) longest_wait_ms: u64,
    /// The longest time until a write has landed. It is at least `longest_wait_ms`.
    pub(crate) landing_ms: u64,
    /// The longest time from giving up a write until it has landed.
    pub(crate) late_ms: u64,
    /// The same, without the writes that began at a leader.
    pub(crate) late_forwarded_ms: u64,
    /// The writes that have landed after a later write of the same client.
    pub(crate) overtaken: u64,
    /// The writes that were given up, and have landed after the newer value of their client.
    pub(crate) old_values: u64,
    /// How often a write has landed again because its client has repeated it.
    pub(crate) repeats: u64,
    /// The small writes that have failed beside a large answer.
    pub(crate) failed_beside: u64,
    /// The longest time of a small write beside a large answer.
    pub(crate) wait_beside_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) acknowledged: Vec<u64>,
    /// The writes that each node has applied, in their order.
    pub(crate) applied: Vec<Vec<u64>>,
}

/// What an idle cluster does after all events.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Calm {
    /// The hosts that were dialed.
    pub(crate) dials: Vec<u16>,
    pub(crate) warning: Option<String>,
    /// Before and after the events.
    pub(crate) tasks_per_pair: (f64, f64),
}

impl Outcome {
    pub(crate) fn faults(&self) -> Vec<String> {
        let mut faults = self.calm.complaints();
        faults.extend(self.panic.iter().map(|text| format!("panic: {text}")));
        faults.extend(self.groups.iter().filter_map(Group::fault));
        if self.ghost_writes > 0 {
            faults.push(format!("old process: it has applied {} new writes", self.ghost_writes));
        }
        if self.promises_order && self.seen.overtaken > 0 {
            faults.push(format!("out of order: {} writes were overtaken", self.seen.overtaken));
        }
        faults
    }
}

impl Group {
    fn fault(&self) -> Option<String> {
        let longest = self.applied.iter().max_by_key(|numbers| numbers.len())?;
        let mut seen = BTreeSet::new();
        if let Some(number) = longest.iter().find(|number| !seen.insert(**number)) {
            return Some(format!("doubled: write {number} was applied twice"));
        }
        if let Some(number) = self.acknowledged.iter().find(|number| !seen.contains(number)) {
            return Some(format!("lost: no node has the acknowledged write {number}"));
        }
        let differs = self.applied.iter().any(|numbers| !longest.starts_with(numbers));
        differs.then(|| "diverged: two nodes have applied different writes".to_owned())
    }
}

impl Calm {
    pub(crate) fn complaints(&self) -> Vec<String> {
        let (mut all, (before, after)) = (Vec::new(), self.tasks_per_pair);
        if !self.dials.is_empty() {
            let (count, hosts) = (self.dials.len(), BTreeSet::from_iter(&self.dials));
            all.push(format!(
                "dials go on: {count} in {} ms, to {hosts:?}",
                limits::CALM_PERIOD_MS
            ));
        }
        all.extend(self.warning.iter().map(|text| format!("warnings go on:{text}")));
        if after > before * limits::TASKS_FACTOR {
            all.push(format!(
                "tasks go on: {after:.1} for each pair of nodes, and {before:.1} before"
            ));
        }
        all
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for figure in FIGURES.iter().filter(|it| (it.of)(self) > 0) {
            write!(f, "{} {}, ", figure.name, (figure.of)(self))?;
        }
        write!(f, "lost elections {}, snapshots {}, ", self.lost_elections, self.snapshots)?;
        write!(
            f,
            "large bytes {}, {} ms, digest {:x}",
            self.large_bytes, self.duration_ms, self.digest
        )?;
        self.down.iter().chain(&self.faults()).try_for_each(|text| write!(f, "; {text}"))
    }
}
