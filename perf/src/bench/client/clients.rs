//! The clients of a cluster. They check every response.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use prost::Message;
use raftwire_mvcc::messages::{KeyValue, PutRequest, RangeRequest, RangeResponse};

use super::kubernetes::{Caches, Lister, Updater};
use super::options::{Load, Operation};
use super::streams::{Lease, Watchers};
use crate::bench::error::TrialError;
use crate::bench::objects::Objects;
use crate::bench::schedule::{Schedule, latencies, record};
use crate::bench::values::Values;
use crate::grpc::{Channel, Method, PREFIX_BYTES, Target, frame};

const KEY_BYTES: usize = 8;
/// Where the key begins in a request. The field's tag and the length of the key come before it.
const KEY_AT: usize = PREFIX_BYTES + 2;
/// The first bytes of each value say how often its client has put the key.
pub(super) const COUNT_BYTES: usize = 8;

/// The compaction starts `trial length / COMPACTION_PART` after the start of a trial.
pub(super) const COMPACTION_PART: u32 = 4;

/// How long a run lasts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Length {
    WarmUp(Duration),
    /// Kubernetes compacts only in these runs.
    Trial(Duration),
    /// The slowest contender should need no more than the `expected` time.
    Operations {
        count: u64,
        expected: Duration,
    },
}

/// The results of all clients in a run.
pub(super) struct Tally {
    /// The time until the last response or event.
    pub(super) seconds: f64,
    pub(super) latencies: Histogram<u64>,
    pub(super) puts: u64,
}

/// What the clients share during a run.
pub(super) struct Run {
    schedule: Schedule,
    /// How many more operations may begin.
    left: Cell<u64>,
    latencies: RefCell<Histogram<u64>>,
    puts: Cell<u64>,
}

impl Run {
    /// Returns when the next operation begins, or nothing if the run is over.
    async fn next(&self, last_ended: Instant) -> Result<Option<Instant>, String> {
        let Some(left) = self.left.get().checked_sub(1) else { return Ok(None) };
        self.left.set(left);
        self.schedule.next(last_ended).await.map_err(|error| error.to_string())
    }

    pub(super) fn record(&self, began: Instant) {
        record(&mut self.latencies.borrow_mut(), began.elapsed());
    }
}

/// The clients of one load. They are connected until they are dropped.
pub(super) struct Clients {
    clients: Vec<Client>,
    rate: u64,
    caches: Option<Caches>,
}

enum Client {
    Keys(Keys),
    Lease(Lease),
    Watchers(Watchers),
    Updater(Updater),
    Lister(Lister),
}

impl Clients {
    /// Spreads the clients over these members, beginning with the first.
    pub(super) async fn connect(
        load: &Load,
        members: &[Target],
        objects: &Rc<Objects>,
        seed: u64,
    ) -> Result<Self, TrialError> {
        let count = load.clients as usize;
        let connect =
            members.iter().cycle().take(load.connections()).cloned().map(Channel::connect);
        let channels = try_join_all(connect).await?;
        let spread = || channels.iter().cycle().take(count);
        let mut caches = None;
        let clients = match load.operation {
            Operation::Kubernetes => {
                let members = try_join_all(members.iter().cloned().map(Channel::connect)).await?;
                caches = Some(Caches::start(objects, &members).await?);
                let new = |(at, channel)| Updater::new(objects, channel, (at, count), seed);
                spread()
                    .enumerate()
                    .map(|it| new(it).map(Client::Updater))
                    .collect::<Result<_, _>>()?
            }
            Operation::List => {
                let listers = spread().map(|channel| Lister::new(objects, channel));
                listers.map(|it| it.map(Client::Lister)).collect::<Result<_, _>>()?
            }
            Operation::Watch => {
                let keys = Keys::new(&channels[0], load, 0..1, seed)?;
                vec![Client::Watchers(Watchers::start(keys, &channels, count).await?)]
            }
            Operation::KeepAlive => {
                let leases = spread().map(|channel| Lease::start(&channels[0], channel));
                try_join_all(leases).await?.into_iter().map(Client::Lease).collect()
            }
            Operation::Put | Operation::Range | Operation::Mixed => {
                let keys = load.keys().div_ceil(count);
                let clients = spread().zip((0..).step_by(keys));
                let clients =
                    clients.map(|(channel, at)| Keys::new(channel, load, at..at + keys, seed));
                let mut clients = clients.collect::<Result<Vec<_>, _>>()?;
                if load.operation != Operation::Put {
                    try_join_all(clients.iter_mut().map(Keys::put_all)).await?;
                }
                clients.into_iter().map(Client::Keys).collect()
            }
        };
        Ok(Self { clients, rate: load.rate.unwrap_or(0), caches })
    }

    /// Runs until the length is reached and all operations are done.
    pub(super) async fn run(&mut self, length: Length) -> Result<Tally, TrialError> {
        let (time, operations) = match length {
            Length::WarmUp(time) | Length::Trial(time) => (time, u64::MAX),
            Length::Operations { count, .. } => (Duration::MAX, count),
        };
        let run = Run {
            latencies: RefCell::new(latencies()),
            puts: Cell::new(0),
            left: Cell::new(operations),
            schedule: Schedule::new(time, self.rate)?,
        };
        let Self { clients, caches, .. } = self;
        let compacts = caches.as_ref().filter(|_| matches!(length, Length::Trial(_)));
        let compaction = compacts.map(|caches| caches.compaction(time / COMPACTION_PART));
        let operations = async {
            let all = try_join_all(clients.iter_mut().map(|client| client.run(&run)));
            let all = async { all.await.map(drop) };
            match caches {
                Some(caches) => caches.follow(all).await?,
                None => all.await?,
            }
            Ok(run.schedule.began.elapsed().as_secs_f64())
        };
        let (seconds, _) = tokio::try_join!(operations, try_join_all(compaction))?;
        Ok(Tally { seconds, latencies: run.latencies.into_inner(), puts: run.puts.get() })
    }
}

impl Client {
    async fn run(&mut self, run: &Run) -> Result<(), TrialError> {
        let mut ended = run.schedule.began;
        while let Some(began) = run.next(ended).await? {
            match self {
                Self::Keys(keys) => keys.operate(began, run).await?,
                Self::Lease(lease) => lease.operate(began, run).await?,
                Self::Watchers(watchers) => watchers.operate(began, run).await?,
                Self::Updater(updater) => {
                    updater.update().await?;
                    run.puts.set(run.puts.get() + 1);
                    run.record(began);
                }
                Self::Lister(lister) => {
                    lister.read_page().await?;
                    run.record(began);
                }
            }
            ended = Instant::now();
        }
        Ok(())
    }
}

/// A client that puts and reads keys that no other client puts.
pub(super) struct Keys {
    put: Method,
    range: Method,
    reads_percent: u8,
    value_bytes: usize,
    values: Values,
    /// Encoded requests, in which the key and the count change.
    put_request: Bytes,
    range_request: Bytes,
    first: usize,
    /// How often each key was put.
    counts: Vec<u64>,
    rng: fastrand::Rng,
}

impl Keys {
    fn new(channel: &Channel, load: &Load, keys: Range<usize>, seed: u64) -> Result<Self, String> {
        let value_bytes = load.value_bytes as usize;
        let mut rng = fastrand::Rng::with_seed(seed ^ ((keys.start as u64) << 32));
        let key = Bytes::from(key(0));
        let value = std::iter::repeat_with(|| rng.u8(..)).take(value_bytes).collect();
        Ok(Self {
            put: channel.method("KV/Put")?,
            range: channel.method("KV/Range")?,
            reads_percent: match load.operation {
                Operation::Mixed => 80,
                Operation::Range => 100,
                _ => 0,
            },
            value_bytes,
            values: load.values,
            put_request: frame(&PutRequest { key: key.clone(), value, ..PutRequest::default() }),
            range_request: frame(&RangeRequest { key, ..RangeRequest::default() }),
            first: keys.start,
            counts: vec![0; keys.len()],
            rng,
        })
    }

    async fn operate(&mut self, began: Instant, run: &Run) -> Result<(), TrialError> {
        let at = self.rng.usize(..self.counts.len());
        if self.rng.u8(..100) < self.reads_percent {
            self.read(at).await?;
        } else {
            self.put(at, run).await?;
        }
        run.record(began);
        Ok(())
    }

    pub(super) async fn put(&mut self, at: usize, run: &Run) -> Result<(), TrialError> {
        let request = self.next_put(at);
        self.put.call(request).await?;
        run.puts.set(run.puts.get() + 1);
        Ok(())
    }

    async fn put_all(&mut self) -> Result<(), String> {
        let requests: Vec<Bytes> = (0..self.counts.len()).map(|at| self.next_put(at)).collect();
        let put = |request| {
            let mut put = self.put.clone();
            async move { put.call(request).await }
        };
        try_join_all(requests.into_iter().map(put)).await.map(drop)
    }

    /// Returns the request that puts the next value of a key.
    fn next_put(&mut self, at: usize) -> Bytes {
        self.counts[at] += 1;
        self.last_put(at)
    }

    fn last_put(&self, at: usize) -> Bytes {
        let mut request = with_key(&self.put_request, self.first + at);
        let value = request.len() - self.value_bytes;
        request[value..][..COUNT_BYTES].copy_from_slice(&self.counts[at].to_le_bytes());
        self.values.vary(&mut request[value + COUNT_BYTES..], self.first + at, self.counts[at]);
        request.into()
    }

    async fn read(&mut self, at: usize) -> Result<(), TrialError> {
        let request = with_key(&self.range_request, self.first + at);
        let answer = self.range.call(request.into()).await?;
        let value = value_of(answer);
        let varied = (self.values != Values::Repeated).then(|| self.last_put(at));
        let put = varied.as_ref().unwrap_or(&self.put_request);
        let rest = &put[put.len() - self.value_bytes..][COUNT_BYTES..];
        let is_right = value
            .as_ref()
            .is_some_and(|value| value.strip_prefix(&self.counts[at].to_le_bytes()) == Some(rest));
        let wrong =
            || TrialError::Wrong("a range did not return the value that was put".to_owned());
        is_right.then_some(()).ok_or_else(wrong)
    }
}

/// Returns the key with a number. All keys have the same length.
pub(super) fn key(number: usize) -> String {
    format!("{number:0KEY_BYTES$}")
}

fn with_key(request: &[u8], key: usize) -> Vec<u8> {
    let mut request = request.to_vec();
    request[KEY_AT..][..KEY_BYTES].copy_from_slice(self::key(key).as_bytes());
    request
}

/// Returns the value of the only pair in the answer to a range request.
fn value_of(answer: Bytes) -> Option<Bytes> {
    let [pair] = RangeResponse::decode(answer).ok()?.kvs.try_into().ok()?;
    KeyValue::decode(pair).ok().map(|pair| pair.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_the_key_of_an_encoded_request() {
        let put = PutRequest { key: key(0).into(), value: "value".into(), ..Default::default() };
        let framed = with_key(&frame(&put), 4711);
        let changed = PutRequest::decode(&framed[PREFIX_BYTES..]).unwrap();
        assert_eq!(changed, PutRequest { key: "00004711".into(), ..put });
        let range = RangeRequest { key: key(0).into(), ..Default::default() };
        let framed = with_key(&frame(&range), 7);
        assert_eq!(RangeRequest::decode(&framed[PREFIX_BYTES..]).unwrap().key, "00000007");
    }
}
