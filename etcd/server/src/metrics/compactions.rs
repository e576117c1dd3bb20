//! Measures compactions. Only their steps lock the store, so each step is a pause.

use crate::mutex::lock;
use prometheus::{Histogram, HistogramOpts, Registry};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct CompactionTimes {
    step: Histogram,
    all_steps: Histogram,
    whole: Histogram,
    /// When the first step of the current compaction began, and the time of its steps.
    current: Mutex<Option<(Instant, Duration)>>,
}

impl CompactionTimes {
    pub(crate) fn new() -> Self {
        // The buckets are etcd's.
        let histogram = |name: &str, help: &str, first: f64, count| {
            let name = format!("etcd_debugging_mvcc_{name}_duration_milliseconds");
            let buckets = (0..count).map(|it| first * 2_f64.powi(it)).collect();
            Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets))
                .expect("the names and the buckets are valid")
        };
        Self {
            step: histogram("db_compaction_pause", "One step of a compaction", 1.0, 13),
            all_steps: histogram("index_compaction_pause", "All steps of a compaction", 0.5, 14),
            whole: histogram("db_compaction_total", "A compaction with its waits", 100.0, 14),
            current: Mutex::default(),
        }
    }

    pub(crate) fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        [&self.step, &self.all_steps, &self.whole]
            .into_iter()
            .try_for_each(|it| registry.register(Box::new(it.clone())))
    }

    /// Records a step that has just ended.
    pub(crate) fn add_step(&self, begin: Instant, is_last: bool) {
        let (took, ms) = (begin.elapsed(), |time: Duration| time.as_secs_f64() * 1e3);
        self.step.observe(ms(took));
        let mut current = lock(&self.current);
        current.get_or_insert((begin, Duration::ZERO)).1 += took;
        if let Some((first, steps)) = current.take_if(|_| is_last) {
            self.all_steps.observe(ms(steps));
            self.whole.observe(ms(first.elapsed()));
        }
    }
}
