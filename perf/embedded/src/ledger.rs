//! Records which values a node has applied, so that the benchmark can compare the nodes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raftwire_embedded::{ANSWER_TIME_MAX, Applied};

/// With this variable, the node with that id skips its first value. Tests use it to see the comparison fail.
const PLANTED_SKIP: &str = "RAFTWIRE_PLANTED_SKIP";

/// All clones are the same record.
#[derive(Clone)]
pub(super) struct Ledger {
    applied: Arc<Mutex<Applied>>,
    skips_first: bool,
}

impl Ledger {
    pub(super) fn new(id: u64) -> Self {
        let skips_first = std::env::var(PLANTED_SKIP) == Ok(id.to_string());
        Self { applied: Arc::default(), skips_first }
    }

    /// Records the value of the entry `index`. A value without a key has the key 0.
    pub(super) fn apply(&self, index: u64, key: u64, value: &[u8]) {
        let mut applied = self.applied();
        if self.skips_first && applied.index == 0 {
            applied.index = index;
        } else {
            applied.add(index, key, value);
        }
    }

    /// Waits for the entry `index`. Gives up early enough for the benchmark to learn what is missing.
    pub(super) async fn reach(&self, index: u64) -> Applied {
        let end = Instant::now() + ANSWER_TIME_MAX / 2;
        while self.applied().index < index && Instant::now() < end {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        *self.applied()
    }

    fn applied(&self) -> MutexGuard<'_, Applied> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
