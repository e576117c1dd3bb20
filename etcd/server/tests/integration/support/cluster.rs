//! A cluster with a process for each member, a temporary directory, and a network that can be cut.
//!
//! The members have the numbers 1, 2, and so on.

use super::links::Links;
use super::process::Process;
use super::until;
use prost::Message;
use raftwire_etcd::messages::{HashKvRequest, HashKvResponse, StatusRequest, StatusResponse};
use raftwire_etcd::program::member_id;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tempfile::TempDir;

/// How long a test waits for an answer. This is longer than the member's own timeout.
const ANSWER: Duration = Duration::from_secs(20);
/// How many log lines of each member a failed test prints.
const LOG_LINES_SHOWN: usize = 60;

/// The settings of all members.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) members: u64,
    /// In a flag, `{id}` is the number of the member.
    pub(crate) flags: Vec<String>,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
}

impl Options {
    /// Returns settings for three members with fast elections, but not so fast that a busy machine
    /// causes elections.
    pub(crate) fn new() -> Self {
        let flags = ["--heartbeat-interval=30", "--election-timeout=300"].map(str::to_owned);
        Self { members: 3, flags: flags.into(), scheme: "http" }
    }

    pub(crate) fn members(self, members: u64) -> Self {
        Self { members, ..self }
    }

    pub(crate) fn flag(mut self, name: &str, value: impl ToString) -> Self {
        self.flags.push(format!("--{name}={}", value.to_string()));
        self
    }
}

pub(crate) struct Cluster {
    // This is dropped before the directory, because the members write to it.
    running: Mutex<BTreeMap<u64, Arc<Process>>>,
    links: Mutex<Links>,
    options: Options,
    dir: TempDir,
}

impl Cluster {
    /// Starts a new cluster and waits for its leader.
    pub(crate) fn start(options: Options) -> Self {
        let members = options.members;
        let cluster = Self {
            running: Mutex::default(),
            links: Mutex::new(Links::new()),
            options,
            dir: tempfile::tempdir().unwrap(),
        };
        for number in 1..=members {
            let id = member_id(&[cluster.url(number).parse().unwrap()], "etcd-cluster");
            cluster.links().name(id.0, number);
        }
        (1..=members).for_each(|number| cluster.start_member(number));
        cluster.leader();
        cluster
    }

    pub(crate) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap()
    }

    /// Returns the URL at which peers reach a member.
    fn url(&self, number: u64) -> String {
        self.links().url(number).replacen("http", self.options.scheme, 1)
    }

    /// Returns the data directory of a member.
    pub(crate) fn dir(&self, number: u64) -> PathBuf {
        self.dir.path().join(format!("member-{number}"))
    }

    pub(crate) fn log(&self, number: u64) -> PathBuf {
        self.dir.path().join(format!("member-{number}.log"))
    }

    /// Starts or restarts a member.
    #[track_caller]
    pub(crate) fn start_member(&self, number: u64) {
        let members = (1..=self.options.members).map(|at| format!("m{at}={}", self.url(at)));
        let scheme = self.options.scheme;
        let mut flags = vec![
            format!("--name=m{number}"),
            format!("--data-dir={}", self.dir(number).display()),
            format!("--initial-cluster={}", members.collect::<Vec<_>>().join(",")),
            format!("--initial-advertise-peer-urls={}", self.url(number)),
            format!("--listen-peer-urls={scheme}://127.0.0.1:0"),
        ];
        let given = self.options.flags.iter();
        flags.extend(given.map(|flag| flag.replace("{id}", &number.to_string())));
        let process = Process::start(&flags, &self.log(number));
        let process = process.unwrap_or_else(|error| panic!("member {number}: {error}"));
        self.links().reach(number, process.address);
        self.running().insert(number, Arc::new(process));
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Process>>> {
        self.running.lock().unwrap()
    }

    /// Returns the process of a member, if it runs.
    pub(crate) fn process(&self, number: u64) -> Option<Arc<Process>> {
        self.running().get(&number).cloned()
    }

    /// Returns the running members.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.running().keys().copied().collect()
    }

    pub(crate) fn kill(&self, number: u64) {
        let process = self.running().remove(&number);
        process.expect("the member runs").kill();
    }

    /// Asks a member until it answers. A write may then take effect twice.
    #[track_caller]
    fn ask<Q, A>(&self, number: u64, path: &'static str, request: &Q) -> A
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let process = self.process(number).expect("the member runs");
        until(&format!("member {number} answers {path}"), || {
            process.ask(path, request.clone(), ANSWER)?.ok()
        })
    }

    /// Puts a value through a member.
    #[track_caller]
    pub(crate) fn put(&self, number: u64, key: &str, value: &str) {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let put = PutRequest { key, value, ..Default::default() };
        self.ask::<_, PutResponse>(number, "/etcdserverpb.KV/Put", &put);
    }

    /// Reads all keys through a member.
    #[track_caller]
    pub(crate) fn pairs(&self, number: u64) -> BTreeMap<String, KeyValue> {
        all_pairs(|all| self.ask(number, "/etcdserverpb.KV/Range", &all))
    }

    /// Waits until one member leads and all running members follow it.
    #[track_caller]
    pub(crate) fn leader(&self) -> u64 {
        until("the members agree on a leader", || {
            let mut leaders = BTreeMap::new();
            for number in self.numbers() {
                let path = "/etcdserverpb.Maintenance/Status";
                let status = self.process(number)?.ask(path, StatusRequest {}, ANSWER)?;
                let status: StatusResponse = status.ok()?;
                let found = leaders.entry((status.raft_term, status.leader)).or_insert(0);
                if status.is_leader() {
                    *found = number;
                }
            }
            let number = *leaders.values().next()?;
            (leaders.len() == 1 && number > 0).then_some(number)
        })
    }

    /// Returns a running member that does not lead.
    #[track_caller]
    pub(crate) fn follower(&self) -> u64 {
        let leader = self.leader();
        self.numbers().into_iter().find(|number| *number != leader).unwrap()
    }

    /// Compares the keys and values of all running members. No client may write meanwhile.
    #[track_caller]
    pub(crate) fn assert_equal(&self) {
        let numbers = self.numbers();
        let pairs = self.pairs(numbers[0]);
        let revision = pairs.values().map(|pair| pair.mod_revision).max().unwrap_or_default();
        let hash = |number| {
            assert_eq!(self.pairs(number), pairs, "members {} and {number}", numbers[0]);
            let request = HashKvRequest { revision };
            let hash: HashKvResponse =
                self.ask(number, "/etcdserverpb.Maintenance/HashKV", &request);
            (hash.hash, hash.compact_revision)
        };
        let hashes: Vec<_> = numbers.iter().copied().map(hash).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for number in 1..=self.options.members {
                let Ok(log) = std::fs::read_to_string(self.log(number)) else { continue };
                let lines: Vec<&str> = log.lines().collect();
                for line in &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..] {
                    eprintln!("member {number}: {line}");
                }
            }
        }
    }
}

/// Asks for all keys, and decodes the response.
pub(crate) fn all_pairs(
    ask: impl FnOnce(RangeRequest) -> RangeResponse,
) -> BTreeMap<String, KeyValue> {
    let found =
        ask(RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() });
    let pairs = found.kvs.into_iter().map(|pair| KeyValue::decode(pair).unwrap());
    pairs.map(|pair| (String::from_utf8(pair.key.to_vec()).unwrap(), pair)).collect()
}
