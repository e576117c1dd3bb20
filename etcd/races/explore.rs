//! Runs a test with many schedules.

use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, FailurePersistence, Runner};
use std::sync::Arc;

const SEEDS: u64 = 8;
const SCHEDULES_PER_SEED: usize = 100;

/// Runs `test` once for each schedule. Fails if a thread panics, or if all threads wait.
pub(super) fn explore(test: impl Fn() + Send + Sync + 'static) {
    let variable = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().expect(name));
    let first = variable("RAFTWIRE_SEED").unwrap_or(0);
    let count = variable("RAFTWIRE_RACES").unwrap_or(SEEDS);
    assert!(count > 0, "RAFTWIRE_RACES must be at least 1");
    let test = Arc::new(test);
    for seed in (0..count).map(|offset| first.wrapping_add(offset)) {
        let (test, _hint) = (test.clone(), RepeatHint(seed));
        let mut config = Config::new();
        config.stack_size = 1 << 20;
        config.failure_persistence = FailurePersistence::None;
        // The warning says that shuttle treats all atomics as `SeqCst`.
        config.silence_warnings = true;
        // The random scheduler switches threads often. The priority scheduler (PCT) pauses a few threads for a long time.
        if seed % 4 == 0 {
            let scheduler = RandomScheduler::new_from_seed(seed, SCHEDULES_PER_SEED);
            Runner::new(scheduler, config).run(move || test());
        } else {
            let depth = 2 << (seed % 4);
            let scheduler = PctScheduler::new_from_seed(seed, depth, SCHEDULES_PER_SEED);
            Runner::new(scheduler, config).run(move || test());
        }
    }
}

/// Prints how to repeat a seed, if the test fails.
struct RepeatHint(u64);

impl Drop for RepeatHint {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("to repeat: RAFTWIRE_SEED={} RAFTWIRE_RACES=1 .ci/run races", self.0);
        }
    }
}
