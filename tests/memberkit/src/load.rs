//! Clients that write and read through random members, and record the results.
//!
//! Every value is unique, so each read identifies its write.
//!
//! | keys | operations | purpose |
//! |---|---|---|
//! | `register-N`, N even | put, get | many clients write, and the version counts the puts |
//! | `register-N`, N odd | put, delete, get | many clients write |
//! | `once-CLIENT-N` | one put | must never be lost |

use crate::{Cluster, call_within, decode_pair, put_request, range_request, until_true};
use fastrand::Rng;
use prost::Message;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeResponse, ResponseHeader,
};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tonic::Status;

/// How long a client waits for an answer. Some writes take effect later.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a client waits after an error.
const BACK_OFF: Duration = Duration::from_millis(2);
/// The maximum size of most values. A few are larger.
const VALUE_BYTES_MAX: usize = 300;
const LARGE_VALUE_BYTES: usize = 40 << 10;

/// The settings of the load.
#[derive(Clone, Copy)]
pub struct Load {
    pub clients: u32,
    pub registers: u32,
    pub seed: u64,
}

/// A request of a client, with its answer.
#[derive(Clone, Debug)]
pub struct Request {
    pub client: u32,
    pub key: Key,
    pub answer: Answer,
    pub member: u64,
    /// Nanoseconds since the load began.
    pub called: u64,
    pub returned: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    Register(u32),
    /// The number of the client, and of its key.
    Once(u32, u32),
}

#[derive(Clone, Debug)]
pub enum Answer {
    /// Put the value with this number.
    Put(u64, Write),
    Delete(Write),
    Read(Option<Found>),
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// The write is committed. A deletion has version 0. If it deleted nothing, its revision is 0 too.
    Applied {
        revision: i64,
        version: i64,
    },
    Unknown,
    /// The write has no effect.
    Dropped,
}

/// The value that a read returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub value: u64,
    pub version: i64,
    pub revision: i64,
}

impl Key {
    pub fn text(self) -> String {
        match self {
            Self::Register(number) => format!("register-{number}"),
            Self::Once(client, number) => format!("once-{client}-{number}"),
        }
    }
}

/// The running clients.
pub struct Running<'a> {
    load: Load,
    cluster: &'a Cluster,
    begin: Instant,
    is_over: AtomicBool,
    /// The number of answered requests.
    answered: AtomicU64,
    requests: Mutex<Vec<Request>>,
}

impl<'a> Running<'a> {
    pub fn new(cluster: &'a Cluster, load: Load) -> Self {
        Self {
            load,
            cluster,
            begin: Instant::now(),
            is_over: AtomicBool::new(false),
            answered: AtomicU64::new(0),
            requests: Mutex::default(),
        }
    }

    /// Runs the clients while `during` runs, and returns their requests.
    pub fn run(self, during: impl FnOnce(&Self)) -> Vec<Request> {
        thread::scope(|scope| {
            let running = &self;
            let client = |number| scope.spawn(move || Client::new(running, number).run());
            let clients: Vec<_> = (0..self.load.clients).map(client).collect();
            // The clients must also stop if `during` panics.
            let guard = StopOnDrop(&self.is_over);
            during(&self);
            drop(guard);
            for client in clients {
                client.join().unwrap();
            }
        });
        self.requests.into_inner().unwrap()
    }

    /// Returns the number of answered requests.
    pub fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Waits until `count` more requests are answered.
    #[track_caller]
    pub fn await_answers(&self, count: u64) {
        let before = self.answered();
        until_true("clients get answers", || self.answered() >= before + count);
    }

    /// Nanoseconds since the load began.
    fn now(&self) -> u64 {
        self.begin.elapsed().as_nanos().try_into().unwrap()
    }
}

/// Sets a flag when it is dropped, so that clients also stop after a panic.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Client<'a> {
    running: &'a Running<'a>,
    number: u32,
    rng: Rng,
    values: u32,
    once: u32,
    requests: Vec<Request>,
}

impl<'a> Client<'a> {
    fn new(running: &'a Running<'a>, number: u32) -> Self {
        let rng = Rng::with_seed(running.load.seed.wrapping_add(u64::from(number) << 32));
        Self { running, number, rng, values: 0, once: 0, requests: Vec::new() }
    }

    fn run(mut self) {
        while !self.running.is_over.load(Ordering::Relaxed) {
            let key = match self.rng.u8(..4) {
                0 => Key::Once(self.number, self.once),
                _ => Key::Register(self.rng.u32(..self.running.load.registers)),
            };
            let is_odd = matches!(key, Key::Register(number) if number % 2 == 1);
            match (key, self.rng.u8(..10)) {
                (Key::Register(_), 0..4) => self.read(key),
                (Key::Register(_), 4) if is_odd => self.delete(key),
                (Key::Register(_), _) => {
                    self.put(key);
                }
                // If the put had no effect, the client uses the key again.
                (Key::Once(..), _) => {
                    if !matches!(self.put(key), None | Some(Write::Dropped)) {
                        self.once += 1;
                    }
                }
            }
        }
        self.running.requests.lock().unwrap().append(&mut self.requests);
    }

    /// Puts a new value. Returns `None` if the chosen member does not run.
    fn put(&mut self, key: Key) -> Option<Write> {
        self.values += 1;
        let value = u64::from(self.number) << 32 | u64::from(self.values);
        let bytes = match self.rng.u16(..1000) {
            0 => LARGE_VALUE_BYTES,
            _ => self.rng.usize(..VALUE_BYTES_MAX),
        };
        let text = format!("{value} {}", "x".repeat(bytes));
        let put = PutRequest { prev_kv: true, ..put_request(key.text(), text) };
        let exchange = self.ask("KV/Put", put)?;
        let write = exchange.write(|PutResponse { header, prev_kv }| {
            (header, 1 + prev_kv.as_ref().map_or(0, |pair| decode_pair(pair).version))
        });
        self.record(key, Answer::Put(value, write), &exchange);
        Some(write)
    }

    fn delete(&mut self, key: Key) {
        let delete = DeleteRangeRequest { key: key.text().into(), ..Default::default() };
        let Some(exchange) = self.ask("KV/DeleteRange", delete) else { return };
        let write = exchange.write(|DeleteRangeResponse { header, deleted, .. }| match deleted {
            0 => (&None, 0),
            _ => (header, 0),
        });
        self.record(key, Answer::Delete(write), &exchange);
    }

    fn read(&mut self, key: Key) {
        let exchange = self.ask::<_, RangeResponse>("KV/Range", range_request(key.text(), ""));
        // Reads without an answer are not recorded.
        if let Some(exchange) = exchange
            && let Ok(response) = &exchange.outcome
        {
            let pair = response.kvs.first().map(decode_pair);
            self.record(key, Answer::Read(pair.as_ref().map(found)), &exchange);
        }
    }

    /// Sends a request to a random member, if it serves clients.
    fn ask<Q: Message + 'static, A: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        request: Q,
    ) -> Option<Exchange<A>> {
        let member = self.rng.u64(1..=self.running.cluster.members.len() as u64);
        let client = self.running.cluster[member].process().and_then(|process| process.client());
        let called = self.running.now();
        let outcome = client.map(|client| call_within(ANSWER_TIMEOUT, &client, path, request));
        let returned = self.running.now();
        if matches!(outcome, Some(Ok(_))) {
            self.running.answered.fetch_add(1, Ordering::Relaxed);
        } else {
            thread::sleep(BACK_OFF);
        }
        Some(Exchange { outcome: outcome?, member, called, returned })
    }

    fn record<A>(&mut self, key: Key, answer: Answer, exchange: &Exchange<A>) {
        let &Exchange { member, called, returned, .. } = exchange;
        self.requests.push(Request { client: self.number, key, answer, member, called, returned });
    }
}

struct Exchange<A> {
    outcome: Result<A, Status>,
    member: u64,
    called: u64,
    returned: u64,
}

impl<A> Exchange<A> {
    /// Returns the result of a write. `applied` returns the header and the version.
    fn write(&self, applied: impl FnOnce(&A) -> (&Option<ResponseHeader>, i64)) -> Write {
        match &self.outcome {
            Ok(response) => {
                let (header, version) = applied(response);
                Write::Applied { revision: header.map_or(0, |header| header.revision), version }
            }
            Err(status) => match status.message() {
                "etcdserver: no leader" | "etcdserver: too many requests" => Write::Dropped,
                _ => Write::Unknown,
            },
        }
    }
}

pub fn found(pair: &KeyValue) -> Found {
    let text = str::from_utf8(&pair.value).unwrap();
    let (value, padding) = text.split_once(' ').unwrap();
    assert!(padding.bytes().all(|byte| byte == b'x'), "invalid value: {text}");
    Found { value: value.parse().unwrap(), version: pair.version, revision: pair.mod_revision }
}
