//! raftwire's process. `perf/peers/go/cmd/mvcc/measure.go` does the same with etcd's code.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message;
use raftwire_bolt::{Batch, Database, Options};
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::{PutRequest, RangeRequest, WatchCreateRequest};

use super::{Load, Measured};
use crate::bench::process::{Consumed, serve, write};
use crate::bench::report::row::{
    BOLT_COMPACTION, BOLT_OPEN, BOLT_PUT, MVCC_PUT, MVCC_RANGE, MVCC_SCAN, MVCC_WATCH,
};

/// A compaction looks at so many records at a time, and keeps one of each [`KEPT`].
const STEP: usize = 1000;
const KEPT: usize = 100;

/// etcd's batch interval and limit.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
const COMMIT_CHANGES: usize = 10_000;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Answers requests until there are no more.
pub(crate) fn run() -> ExitCode {
    let mut ours = Ours::default();
    serve(|request, reply| {
        let measured = ours.measure(request.op, &request.body()?);
        write(reply, measured.map_err(|error| error.to_string())?)
    })
}

/// What the last steps have opened.
#[derive(Default)]
struct Ours {
    database: Option<Database>,
    store: Option<Writer>,
}

impl Ours {
    fn measure(&mut self, op: &str, load: &Load<'_>) -> Result<Measured> {
        let Load { count, value_bytes, at_once, .. } = *load;
        let path = Path::new(load.path);
        let value = Bytes::from(vec![0; value_bytes]);
        let (mut operations, mut bytes) = (count, 0);
        let used = match (op, &mut self.store) {
            (BOLT_PUT, _) => {
                let database = self.database.insert(open(path)?);
                timed(|| fill(database, load, &value))?
            }
            (BOLT_OPEN, _) => {
                self.database = None;
                operations = 1;
                timed(|| {
                    self.database = Some(open(path)?);
                    Ok(())
                })?
            }
            (BOLT_COMPACTION, _) => {
                operations -= count / KEPT;
                let database = self.database.as_ref().ok_or("no database is open")?;
                // A member verifies its file at its start, so this time does not count for the compaction.
                database.verify()?;
                timed(|| compact(database, count))?
            }
            (MVCC_PUT, store) => {
                let opened = Store::open(open(path)?, raftwire_mvcc::Options::default())?;
                let writer = store.insert(Writer { store: opened, committed: Instant::now() });
                timed(|| {
                    (0..count).try_for_each(|number| writer.put(number, &value))?;
                    Ok(writer.store.commit()?)
                })?
            }
            (MVCC_RANGE, Some(Writer { store, .. })) => timed(|| {
                for number in 0..count {
                    let request = RangeRequest { key: key(number), ..RangeRequest::default() };
                    bytes += store.range(&request)?.encode_to_vec().len();
                }
                Ok(())
            })?,
            (MVCC_SCAN, Some(Writer { store, .. })) => timed(|| {
                let [key, range_end] = ["/", "0"].map(Bytes::from);
                let request = RangeRequest { key, range_end, ..RangeRequest::default() };
                bytes += scan(store, &request)?;
                Ok(())
            })?,
            (MVCC_WATCH, Some(writer)) => {
                let streams: Vec<_> = (0..at_once).map(|_| writer.store.watch_stream()).collect();
                for stream in &streams {
                    stream.create(&WatchCreateRequest { key: key(0), ..Default::default() });
                    stream.next()?;
                }
                timed(|| {
                    for _ in 0..count / at_once {
                        writer.put(0, &value)?;
                        for stream in &streams {
                            let response = stream.next()?.ok_or("a watch got no event")?;
                            bytes += response.encode_to_vec().len();
                        }
                    }
                    Ok(())
                })?
            }
            _ => return Err(format!("unknown request {op}").into()),
        };
        if let (0, Some(database)) = (bytes, &self.database) {
            let records = database.snapshot().bucket(b"key")?.ok_or("no records")?;
            for item in records.range(..) {
                let (key, value) = item?;
                bytes += key.len() + value.len();
            }
        }
        Ok(Measured { operations: operations as u64, used, bytes: bytes as u64 })
    }
}

/// Encodes a range in the way that the member would choose. Returns the length of the response.
fn scan(store: &Store, request: &RangeRequest) -> Result<usize> {
    if store.has_large_pairs(request)? {
        let (mut reader, _hold) = store.range_reader(request, 0)?;
        let (mut ahead, mut bytes) = (reader.clone(), reader.response().encode_to_vec().len());
        while !ahead.is_at_end() {
            bytes += ahead.skip_encoded()?;
        }
        while !reader.is_at_end() {
            std::hint::black_box(reader.next_encoded()?);
        }
        return Ok(bytes);
    }
    Ok(match store.encoded_range(request, usize::MAX)? {
        Some(range) => {
            range.response.encode_to_vec().len() + range.parts.iter().map(Bytes::len).sum::<usize>()
        }
        None => store.range(request)?.encode_to_vec().len(),
    })
}

fn timed(run: impl FnOnce() -> Result) -> Result<Consumed> {
    let before = Consumed::now();
    run()?;
    Ok(Consumed::now() - before)
}

fn open(path: &Path) -> Result<Database> {
    let mut options = Options::default();
    options.is_nested = false;
    Ok(Database::open(path, &options)?)
}

/// Returns the key of a record as etcd writes it.
fn revision(main: usize) -> Vec<u8> {
    [&(main as u64).to_be_bytes()[..], b"_\0\0\0\0\0\0\0\0"].concat()
}

fn fill(database: &Database, load: &Load<'_>, value: &Bytes) -> Result {
    for first in (0..load.count).step_by(load.at_once) {
        let mut changes = Batch::new();
        for main in first..first + load.at_once {
            changes.put("key", revision(main), value.clone());
        }
        commit(database, changes, first)?;
    }
    Ok(())
}

fn compact(database: &Database, count: usize) -> Result {
    for first in (0..count).step_by(STEP) {
        let mut changes = Batch::new();
        for main in (first..count.min(first + STEP)).filter(|main| main % KEPT != 0) {
            changes.delete("key", revision(main));
        }
        commit(database, changes, first)?;
    }
    Ok(())
}

/// Also changes a second bucket, as etcd does in each commit.
fn commit(database: &Database, mut changes: Batch, index: usize) -> Result {
    changes.put("meta", "consistent_index", (index as u64).to_be_bytes().to_vec());
    Ok(database.commit(changes)?)
}

/// A store that is committed as often as etcd's.
struct Writer {
    store: Store,
    committed: Instant,
}

impl Writer {
    fn put(&mut self, number: usize, value: &Bytes) -> Result {
        let value = value.clone();
        self.store.put(&PutRequest { key: key(number), value, ..PutRequest::default() })?;
        if self.store.unsaved().0 >= COMMIT_CHANGES || self.committed.elapsed() >= COMMIT_INTERVAL {
            self.store.commit()?;
            self.committed = Instant::now();
        }
        Ok(())
    }
}

/// Returns a key like those of Kubernetes. Consecutive numbers are far apart.
fn key(number: usize) -> Bytes {
    format!("/registry/pods/default/{:010x}", number as u64 * 0x9e37_79b9 % 0xffff_ffff).into()
}
