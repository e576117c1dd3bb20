//! Records which values a node has applied, so that the benchmark can compare the nodes.

use std::time::{Duration, Instant};

use raftwire_embedded::{ANSWER_TIME_MAX, Applied};
use raftwire_services::{Shared, State, lock};

/// With this variable, the node with that id skips its first value. Tests use it to see the comparison fail.
const PLANTED_SKIP: &str = "RAFTWIRE_PLANTED_SKIP";

#[derive(Clone)]
pub(super) struct Ledger {
    applied: Applied,
    skips_first: bool,
    /// Whether the values come from many groups, which have no order among each other.
    pub(super) has_groups: bool,
}

impl Ledger {
    pub(super) fn new(id: u64) -> Self {
        let skips_first = std::env::var(PLANTED_SKIP) == Ok(id.to_string());
        Self { applied: Applied::default(), skips_first, has_groups: false }
    }

    /// Records the value of the entry `index`. A value without a key has the key 0.
    pub(super) fn record(&mut self, index: u64, key: u64, value: &[u8]) {
        if self.has_groups {
            self.record_in_group(key, index, value);
        } else if self.skips_first && self.applied.index == 0 {
            self.applied.index = index;
        } else {
            self.applied.add(index, key, value);
        }
    }

    pub(super) fn record_in_group(&mut self, group: u64, index: u64, value: &[u8]) {
        if self.skips_first && self.applied.index == 0 {
            self.applied.index = 1;
        } else {
            self.applied.add_in_group(group, index, value);
        }
    }
}

/// A snapshot only lets openraft drop entries. No node gets one.
impl State for Ledger {
    fn to_snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: &[u8]) {}
}

/// Waits for the entry `index`. Gives up early enough for the benchmark to learn what is missing.
pub(super) async fn reach(ledger: &Shared<Ledger>, index: u64) -> Applied {
    let end = Instant::now() + ANSWER_TIME_MAX / 2;
    while lock(ledger).applied.index < index && Instant::now() < end {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    lock(ledger).applied
}
