//! A histogram of durations.
//!
//! It only counts. `metrics/mod.rs` converts it for Prometheus.

use crate::transport::lock;
use std::sync::Mutex;
use std::time::Duration;

/// Counts durations in buckets. The upper bound of each bucket is twice that of the bucket before.
///
/// The first bound is in microseconds. The buckets are those of etcd's histograms. Durations above the last bound only count in the total.
#[derive(Debug)]
pub(crate) struct Histogram<const BUCKETS: usize, const FIRST_BOUND_US: u64> {
    durations: Mutex<Durations<BUCKETS>>,
}

/// What a [`Histogram`] has counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Durations<const BUCKETS: usize> {
    pub(crate) buckets: [u64; BUCKETS],
    pub(crate) count: u64,
    pub(crate) sum: Duration,
}

impl<const BUCKETS: usize, const FIRST_BOUND_US: u64> Default
    for Histogram<BUCKETS, FIRST_BOUND_US>
{
    fn default() -> Self {
        let durations = Durations { buckets: [0; BUCKETS], count: 0, sum: Duration::ZERO };
        Self { durations: Mutex::new(durations) }
    }
}

impl<const BUCKETS: usize, const FIRST_BOUND_US: u64> Histogram<BUCKETS, FIRST_BOUND_US> {
    pub(crate) fn add(&self, duration: Duration) {
        let mut durations = lock(&self.durations);
        let mut bound = Duration::from_micros(FIRST_BOUND_US);
        for count in &mut durations.buckets {
            if duration <= bound {
                *count += 1;
                break;
            }
            bound *= 2;
        }
        durations.count += 1;
        durations.sum += duration;
    }

    #[cfg(any(test, feature = "prometheus"))]
    pub(crate) fn durations(&self) -> Durations<BUCKETS> {
        *lock(&self.durations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let histogram = Histogram::<3, 1_000>::default();
        for micros in [0, 1000, 1001, 2000, 4000, 4001] {
            histogram.add(Duration::from_micros(micros));
        }
        let durations = histogram.durations();
        assert_eq!(durations.buckets, [2, 2, 1]);
        assert_eq!(durations.count, 6);
        assert_eq!(durations.sum, Duration::from_micros(12_002));
    }
}
