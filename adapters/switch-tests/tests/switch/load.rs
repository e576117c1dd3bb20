//! A writer for each node. No number is sent twice.

use raftwire_switch_tests::{Client, WRITE};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// A write to a leader that has ended may get no answer.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Leaves the processor to other tests, also while a node is down.
const PAUSE: Duration = Duration::from_millis(40);

pub struct Load {
    writers: JoinSet<()>,
    is_rushed: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<BTreeMap<u64, Vec<u64>>>>,
}

impl Load {
    pub fn start(clients: &BTreeMap<u64, Client>) -> Self {
        let mut load = Self {
            writers: JoinSet::new(),
            is_rushed: Arc::default(),
            acknowledged: Arc::default(),
        };
        for (id, client) in clients.clone() {
            let (acknowledged, step) = (load.acknowledged.clone(), clients.len());
            let is_rushed = load.is_rushed.clone();
            load.writers.spawn(async move {
                for number in (id..).step_by(step) {
                    if let Ok(Ok(())) = timeout(WRITE_TIMEOUT, client.call(WRITE, &number)).await {
                        acknowledged.lock().unwrap().entry(id).or_default().push(number);
                    }
                    if !is_rushed.load(Relaxed) {
                        sleep(PAUSE).await;
                    }
                }
            });
        }
        load
    }

    /// Ends the pauses for a moment. When this returns, each writer has an open write.
    pub async fn rush(&self) {
        self.is_rushed.store(true, Relaxed);
        sleep(2 * PAUSE).await;
        self.is_rushed.store(false, Relaxed);
    }

    /// Returns the numbers that a node has acknowledged, in their order.
    pub fn acknowledged(&self, id: u64) -> Vec<u64> {
        self.acknowledged.lock().unwrap().get(&id).cloned().unwrap_or_default()
    }

    pub async fn stop(&mut self) {
        self.writers.shutdown().await;
    }
}
