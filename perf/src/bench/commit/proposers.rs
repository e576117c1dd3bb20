//! The proposers, which are tasks on the thread of the member that leads.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use hdrhistogram::Histogram;
use raftwire_consensus::Node;
use raftwire_etcd::parts::{Applier, Operation, propose};
use raftwire_mvcc::messages::PutRequest;
use rustix::time::{ClockId, clock_gettime};

use super::protocol::{Ran, Run};
use crate::bench::process::Consumed;
use crate::bench::schedule::{Schedule, latencies, record};

/// More is a typing error.
const PROPOSERS_MAX: u32 = 4096;
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Keys have eight digits.
const KEYS_MAX: u32 = 100_000_000;

/// The first bytes of each value are random.
///
/// A member that misses a value then differs from the others.
const STAMP_BYTES: usize = 8;

/// A sampled entry as its proposer saw it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sampled {
    pub(crate) index: u64,
    /// Nanoseconds of `CLOCK_MONOTONIC`, like the moments that members record.
    pub(crate) called_ns: u64,
    pub(crate) returned_ns: u64,
}

#[derive(Debug)]
struct Load {
    run: Run,
    schedule: Schedule,
    results: Mutex<(Histogram<u64>, Vec<Sampled>)>,
    has_failed: AtomicBool,
}

/// Runs until the time is up and all operations are done.
pub(crate) fn run(node: &Node<Applier>, run: Run) -> Result<(Ran, Vec<Sampled>), String> {
    check(run)?;
    let load = Arc::new(Load::new(node, run).map_err(|error| error.to_string())?);
    let (done, results) = mpsc::channel();
    let before = Consumed::now();
    for number in 0..run.proposers {
        let proposer = Proposer::new(node.clone(), load.clone(), number);
        let done = done.clone();
        node.handle().spawn(async move {
            // Nobody receives after another proposer failed.
            let _ = done.send(proposer.propose().await);
        });
    }
    drop(done);
    let results: Vec<Result<(), String>> = results.iter().collect();
    let seconds = load.schedule.began.elapsed().as_secs_f64();
    let usage = Consumed::now() - before;
    if results.len() != run.proposers as usize {
        return Err("the member's thread ended".to_owned());
    }
    results.into_iter().collect::<Result<(), String>>()?;
    let (latencies, sampled) = &mut *load.results();
    let recorded = latencies.iter_recorded();
    let ran = Ran {
        ops: latencies.len(),
        seconds,
        histogram: recorded.map(|at| (at.value_iterated_to(), at.count_at_value())).collect(),
        max_ns: latencies.max(),
        usage,
    };
    Ok((ran, std::mem::take(sampled)))
}

fn check(run: Run) -> Result<(), String> {
    let is_valid = (1..=PROPOSERS_MAX).contains(&run.proposers)
        && run.value_bytes <= VALUE_BYTES_MAX
        && (1..=KEYS_MAX).contains(&run.keys);
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "expected 1 to {PROPOSERS_MAX} proposers, values of up to {VALUE_BYTES_MAX} bytes, and \
             1 to {KEYS_MAX} keys"
        )
    })
}

impl Load {
    fn new(node: &Node<Applier>, run: Run) -> io::Result<Self> {
        let _entered = node.handle().enter();
        Ok(Self {
            run,
            results: Mutex::new((latencies(), Vec::new())),
            has_failed: AtomicBool::new(false),
            schedule: Schedule::new(Duration::from_millis(run.duration_ms), run.rate)?,
        })
    }

    fn results(&self) -> MutexGuard<'_, (Histogram<u64>, Vec<Sampled>)> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Proposer {
    node: Node<Applier>,
    load: Arc<Load>,
    rng: fastrand::Rng,
    key: Bytes,
    value: Bytes,
}

impl Proposer {
    fn new(node: Node<Applier>, load: Arc<Load>, number: u32) -> Self {
        // Proposers must not put the same keys.
        let mut rng = fastrand::Rng::with_seed(load.run.seed ^ (u64::from(number) << 32));
        let value = std::iter::repeat_with(|| rng.u8(..)).take(load.run.value_bytes).collect();
        Self { node, load, rng, key: Bytes::from(vec![b'0'; 8]), value }
    }

    async fn propose(mut self) -> Result<(), String> {
        let proposed = self.propose_all().await;
        if proposed.is_err() {
            self.load.has_failed.store(true, Ordering::Relaxed);
        }
        proposed
    }

    async fn propose_all(&mut self) -> Result<(), String> {
        let load = self.load.clone();
        let sample_every = load.run.sample_every;
        let mut ended = load.schedule.began;
        while !load.has_failed.load(Ordering::Relaxed) {
            let next =
                load.schedule.next(ended).await.map_err(|error| format!("the timer: {error}"))?;
            let Some(began) = next else { return Ok(()) };
            let (key, value) = self.key_and_value();
            let put = Operation::Put(PutRequest { key, value, ..Default::default() });
            // With a rate, the latency includes the time before this call. The phases do not.
            let called = (sample_every != 0).then(monotonic_ns);
            let index = propose(&self.node, put).await.map_err(|error| error.to_string())?;
            ended = Instant::now();
            let returned_ns = called.map_or(0, |_| monotonic_ns());
            let (latencies, sampled) = &mut *load.results();
            record(latencies, ended - began);
            if let Some(called_ns) = called
                && index.is_multiple_of(sample_every)
            {
                sampled.push(Sampled { index, called_ns, returned_ns });
            }
        }
        Ok(())
    }

    /// Returns a random key and a new value. Reuses the memory that the member has released.
    fn key_and_value(&mut self) -> (Bytes, Bytes) {
        let mut number = self.rng.u32(..self.load.run.keys);
        let stamp = self.rng.u64(..).to_le_bytes();
        change(&mut self.key, |key| {
            for digit in key.iter_mut().rev() {
                *digit = b"0123456789"[number as usize % 10];
                number /= 10;
            }
        });
        change(&mut self.value, |value| {
            let length = value.len().min(STAMP_BYTES);
            value[..length].copy_from_slice(&stamp[..length]);
        });
        (self.key.clone(), self.value.clone())
    }
}

fn change(bytes: &mut Bytes, write: impl FnOnce(&mut [u8])) {
    let own = std::mem::take(bytes).try_into_mut();
    let mut own = own.unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    write(&mut own);
    *bytes = own.freeze();
}

fn monotonic_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec.unsigned_abs() * 1_000_000_000 + now.tv_nsec.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuses_memory_that_nobody_else_holds() {
        let mut bytes = Bytes::from(vec![1, 2, 3]);
        let place = bytes.as_ptr();
        change(&mut bytes, |bytes| bytes[0] = 9);
        assert_eq!((bytes.as_ptr(), &bytes[..]), (place, &[9, 2, 3][..]));
        let held = bytes.clone();
        change(&mut bytes, |bytes| bytes[0] = 7);
        assert_eq!((&held[..], &bytes[..]), (&[9, 2, 3][..], &[7, 2, 3][..]));
    }

    #[test]
    fn refuses_an_invalid_run() {
        let run = Run {
            proposers: 1,
            value_bytes: 256,
            keys: 1,
            duration_ms: 1,
            rate: 0,
            seed: 1,
            sample_every: 0,
        };
        assert_eq!(check(run), Ok(()));
        for invalid in [
            Run { proposers: 0, ..run },
            Run { proposers: PROPOSERS_MAX + 1, ..run },
            Run { value_bytes: VALUE_BYTES_MAX + 1, ..run },
            Run { keys: 0, ..run },
            Run { keys: KEYS_MAX + 1, ..run },
        ] {
            assert!(check(invalid).is_err(), "{invalid:?}");
        }
    }
}
