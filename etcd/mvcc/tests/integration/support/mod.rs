//! Stores, requests, random operations, and their results.

use bytes::Bytes;
use fastrand::Rng;
use raftwire_bolt::Database;
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, Event, KeyValue, Operand, PutRequest, RangeRequest, Request,
    RequestOp, TxnRequest, WatchCreateRequest,
};
use raftwire_mvcc::{Error, Options, Store, TXN_OPS_MAX, WatchStream};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

/// An operation on a store.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Grant {
        id: i64,
        ttl: i64,
    },
    Revoke(i64),
    Checkpoint {
        id: i64,
        remaining_ttl: i64,
    },
    Compact(i64),
    Hash(i64),
    /// Creates a watch on a stream of its own, which has the id.
    Watch(i64, WatchCreateRequest),
    CancelWatch(i64),
    /// Takes the events of all watches.
    Events,
    /// Closes the database and opens it again. All watches end.
    Reopen,
    /// Returns the database.
    Dump,
}

/// Generates operations.
///
/// etcd sorts up to 12 keys with a stable algorithm. So there are not more, and the order of equal
/// elements is the same everywhere.
pub(crate) struct Generator {
    pub(crate) random: Rng,
    watches: i64,
}

const KEYS: [&[u8]; 12] =
    [b"\0", b"a", b"a\0", b"a/b", b"a/c", b"a/c/d", b"b", b"bb", b"c", b"d", b"\x7f", b"\xff\xff"];

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Rng::with_seed(seed), watches: 0 }
    }

    /// Returns an operation for a store at `revision`.
    pub(crate) fn next(&mut self, revision: i64) -> Operation {
        match self.random.u32(0..1000) {
            0..400 => Operation::Put(self.put()),
            400..480 => Operation::DeleteRange(self.delete_range()),
            480..620 => Operation::Range(self.range_request(revision)),
            620..780 => Operation::Txn(self.txn(revision)),
            780..820 => Operation::Grant { id: self.lease(), ttl: self.random.i64(-1..100) },
            820..840 => Operation::Revoke(self.lease()),
            840..850 => {
                Operation::Checkpoint { id: self.lease(), remaining_ttl: self.random.i64(0..9) }
            }
            850..865 => Operation::Compact(self.past(revision)),
            865..900 => Operation::Hash(self.past(revision).max(0)),
            900..930 => {
                self.watches += 1;
                Operation::Watch(self.watches, self.watch(revision))
            }
            930..940 => Operation::CancelWatch(self.random.i64(1..self.watches + 2)),
            940..985 => Operation::Events,
            985..990 => Operation::Reopen,
            _ => Operation::Dump,
        }
    }

    fn key(&mut self) -> Bytes {
        Bytes::from_static(KEYS[self.random.usize(..KEYS.len())])
    }

    fn range(&mut self) -> (Bytes, Bytes) {
        let end = match self.random.u32(0..10) {
            0..5 => Bytes::new(),
            5 => Bytes::from_static(b"\0"),
            _ => self.key(),
        };
        (self.key(), end)
    }

    fn lease(&mut self) -> i64 {
        self.random.i64(0..6)
    }

    /// Returns a revision that mostly exists.
    fn past(&mut self, revision: i64) -> i64 {
        match self.random.u32(0..10) {
            0 => 0,
            1 => revision + self.random.i64(-1..3),
            _ => revision - self.random.i64(0..60),
        }
    }

    fn put(&mut self) -> PutRequest {
        let value = [b'x'; 20];
        PutRequest {
            key: self.key(),
            value: Bytes::copy_from_slice(&value[..self.random.usize(..20)]),
            lease: if self.random.u32(0..3) == 0 { self.lease() } else { 0 },
            prev_kv: self.random.bool(),
            ignore_value: self.random.u32(0..10) == 0,
            ignore_lease: self.random.u32(0..10) == 0,
        }
    }

    fn delete_range(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = self.range();
        DeleteRangeRequest { key, range_end, prev_kv: self.random.bool() }
    }

    fn range_request(&mut self, revision: i64) -> RangeRequest {
        let (key, range_end) = self.range();
        let mut filter = || match self.random.u32(0..8) {
            0 => revision - self.random.i64(0..30),
            _ => 0,
        };
        RangeRequest {
            key,
            range_end,
            min_mod_revision: filter(),
            max_mod_revision: filter(),
            min_create_revision: filter(),
            max_create_revision: filter(),
            limit: if self.random.bool() { self.random.i64(-1..6) } else { 0 },
            revision: if self.random.bool() { self.past(revision) } else { 0 },
            sort_order: self.random.i32(0..3),
            sort_target: self.random.i32(0..5),
            serializable: false,
            keys_only: self.random.u32(0..4) == 0,
            count_only: self.random.u32(0..8) == 0,
        }
    }

    /// Returns a transaction that etcd's API accepts.
    fn txn(&mut self, revision: i64) -> TxnRequest {
        loop {
            let txn = self.any_txn(revision, 0);
            if txn.check(TXN_OPS_MAX).is_ok() {
                return txn;
            }
        }
    }

    fn any_txn(&mut self, revision: i64, depth: u32) -> TxnRequest {
        let compare = (0..self.random.u32(0..3)).map(|_| self.compare(revision)).collect();
        let mut branch = || {
            let len = self.random.usize(..4);
            let mut op = || match self.random.u32(0..10) {
                0..3 => Request::Range(self.range_request(revision)),
                3..5 if depth < 3 => Request::Txn(self.any_txn(revision, depth + 1)),
                5..7 => Request::DeleteRange(self.delete_range()),
                _ => Request::Put(self.put()),
            };
            (0..len).map(|_| RequestOp { request: Some(op()) }).collect()
        };
        TxnRequest { compare, success: branch(), failure: branch() }
    }

    fn compare(&mut self, revision: i64) -> Compare {
        let (key, range_end) = self.range();
        let target = self.random.i32(0..5);
        let near = revision - self.random.i64(0..10);
        let operand = match target {
            0 => Operand::Version(self.random.i64(0..3)),
            1 => Operand::CreateRevision(if self.random.bool() { near } else { 0 }),
            2 => Operand::ModRevision(if self.random.bool() { near } else { 0 }),
            3 => Operand::Value(Bytes::from_static(&b"xxxxxxxxxx"[..self.random.usize(..10)])),
            _ => Operand::Lease(self.lease()),
        };
        let operand = (self.random.u32(0..20) > 0).then_some(operand);
        Compare { result: self.random.i32(0..4), target, key, operand, range_end }
    }

    fn watch(&mut self, revision: i64) -> WatchCreateRequest {
        let (mut key, range_end) = self.range();
        if self.random.u32(0..10) == 0 {
            key = Bytes::new();
        }
        WatchCreateRequest {
            key,
            range_end,
            start_revision: if self.random.bool() { self.past(revision).max(0) } else { 0 },
            filters: (0..2).filter(|_| self.random.u32(0..5) == 0).collect(),
            prev_kv: self.random.bool(),
            ..WatchCreateRequest::default()
        }
    }
}

impl Operation {
    /// Returns whether the operation is in the log of a cluster.
    pub(crate) fn is_entry(&self) -> bool {
        !matches!(
            self,
            Self::Range(_)
                | Self::Hash(_)
                | Self::Watch(..)
                | Self::CancelWatch(_)
                | Self::Events
                | Self::Reopen
                | Self::Dump
        )
    }
}

/// Applies an entry. Returns only the errors that must stop a member.
pub(crate) fn apply(store: &Store, entry: &Operation) -> Result<(), Error> {
    let result = match entry {
        Operation::Put(put) => store.put(put).map(drop),
        Operation::DeleteRange(range) => store.delete_range(range).map(drop),
        Operation::Txn(txn) => store.txn(txn).map(drop),
        Operation::Grant { id, ttl } => store.grant_lease(*id, *ttl, || NOW).map(drop),
        Operation::Revoke(id) => store.revoke_lease(*id).map(drop),
        Operation::Checkpoint { id, remaining_ttl } => {
            store.checkpoint_lease(*id, *remaining_ttl, true);
            Ok(())
        }
        Operation::Compact(revision) => store.compact(*revision),
        _ => panic!("{entry:?} is not in the log"),
    };
    let stops = |error: &Error| {
        matches!(error, Error::Database(_) | Error::Invalid { .. } | Error::Failed(_))
    };
    if result.as_ref().is_err_and(stops) { result } else { Ok(()) }
}

/// The events of each watch, and the compacted revision of those that ended.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Events {
    pub(crate) events: BTreeMap<i64, Vec<Event>>,
    pub(crate) compacted: BTreeMap<i64, i64>,
}

/// Watches on streams of their own.
#[derive(Default)]
pub(crate) struct Watches {
    pub(crate) streams: BTreeMap<i64, WatchStream>,
}

impl Watches {
    /// Creates a watch. Returns why it ended at once.
    pub(crate) fn create(
        &mut self,
        store: &Store,
        id: i64,
        request: &WatchCreateRequest,
    ) -> Result<(), String> {
        let stream = store.watch_stream();
        stream.create(request);
        let created = stream.next().unwrap().unwrap();
        assert!(created.created);
        if created.canceled {
            return Err(created.cancel_reason);
        }
        self.streams.insert(id, stream);
        Ok(())
    }

    /// Takes all events.
    pub(crate) fn events(&mut self) -> Events {
        let mut events = Events::default();
        self.streams.retain(|id, stream| {
            while let Some(response) = stream.next().unwrap() {
                if response.canceled {
                    events.compacted.insert(*id, response.compact_revision);
                    return false;
                }
                assert!(!response.events.is_empty(), "{response:?}");
                let of_watch = events.events.entry(*id).or_default();
                of_watch.extend(response.events);
                assert!(of_watch.len() < 1 << 20, "watch {id} does not run out of events");
            }
            true
        });
        events
    }
}

pub(crate) const NOW: Duration = Duration::ZERO;

/// Compacts a store, and removes the old versions.
pub(crate) fn compact(store: &Store, revision: i64) -> Result<(), Error> {
    store.compact(revision)?;
    store.commit()?;
    while store.clean_up() {}
    Ok(())
}

pub(crate) fn options() -> Options {
    Options { large_lease_keys: 2, ..Options::default() }
}

pub(crate) fn database(path: &Path) -> Database {
    Database::open(path, &Default::default()).unwrap()
}

/// Opens a new store in the file `db` of the returned folder.
pub(crate) fn store_with(options: Options) -> (Store, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (Store::open(database(&dir.path().join("db")), options).unwrap(), dir)
}

/// Returns the revision of the put.
pub(crate) fn put(store: &Store, key: &'static str, value: impl Into<Bytes>) -> i64 {
    let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    store.put(&put).unwrap().header.unwrap().revision
}

pub(crate) fn range(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
}

pub(crate) fn watch(key: &'static str, start_revision: i64) -> WatchCreateRequest {
    watch_range(key, "", start_revision)
}

pub(crate) fn watch_range(key: &'static str, end: &'static str, from: i64) -> WatchCreateRequest {
    let (key, range_end) = (key.into(), end.into());
    WatchCreateRequest { key, range_end, start_revision: from, ..Default::default() }
}

/// Returns a new stream with these watches, after their `created` responses.
pub(crate) fn watching(store: &Store, watches: &[WatchCreateRequest]) -> WatchStream {
    let stream = store.watch_stream();
    watches.iter().for_each(|watch| stream.create(watch));
    watches.iter().for_each(|_| assert!(stream.next().unwrap().unwrap().created));
    stream
}

/// Returns the bucket, the key and the value of each row of the database.
pub(crate) fn rows(store: &Store) -> Vec<(&'static str, Bytes, Bytes)> {
    let snapshot = store.freeze().snapshot().unwrap();
    let bucket = |name: &'static str| {
        let rows = snapshot.bucket(name.as_bytes()).unwrap().unwrap().range(..);
        rows.map(move |row| row.map(|(key, value)| (name, key, value)).unwrap())
    };
    ["key", "meta", "lease"].into_iter().flat_map(bucket).collect()
}

/// Decodes a stored pair.
pub(crate) fn pair(bytes: &Bytes) -> KeyValue {
    prost::Message::decode(bytes.clone()).unwrap()
}
