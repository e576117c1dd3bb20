//! Applies the requests in the log to the store.

use super::cluster_version::ClusterVersion;
use super::entry::{self, LEVELS_MAX, Meaning};
use super::file::{io_error, open};
use super::request::{Operation, reads_range};
use super::txn::{LEVELS_USUAL, without_reads};
use super::unsupported::{Unsupported, check_v2_store};
use super::v2_dump;
use crate::messages::{LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest};
use bytes::Bytes;
use prometheus::Histogram;
use prost::Message;
use raftwire::MemberId;
use raftwire_consensus::{Answers, Committed, Members, StateMachine, disk_histogram};
use raftwire_mvcc::messages::{
    DeleteRangeResponse, PutResponse, RangeRequest, Request, TxnRequest, TxnResponse,
};
use raftwire_mvcc::{Error, Frozen, KeyValue, Options, Store};
use raftwire_storage::disk::Disk;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use tokio::time::Instant;

/// How many bytes of changes may wait for the disk. The next request waits for a commit.
const UNSAVED_BYTES_MAX: usize = 64 << 20;
/// How many versions a compaction removes between two commits.
const REMOVALS_PER_COMMIT: usize = 10_000;

/// How many steps of a compaction follow a commit. Each takes up to 1 ms, and there is a commit in each tick.
const CLEANING_STEPS_MAX: usize = 500;

/// The stack that one level of a transaction may take.
const LEVEL_STACK_BYTES: usize = 16 << 10;

/// Where etcd stores the version that all members understand.
const CLUSTER: &str = "cluster";
const CLUSTER_VERSION: &str = "clusterVersion";

/// The state machine of a member: the store, in the file `db`.
pub struct Applier {
    store: Store,
    options: Options,
    disk: Arc<dyn Disk>,
    /// The file of the store.
    file: PathBuf,
    /// The last applied entry. Locked while an entry is applied.
    applied: Mutex<u64>,
    /// Locked while a compaction removes old versions.
    cleaning: Mutex<()>,
    /// The times of leases count from this moment.
    started: Instant,
    /// How long commits of the store take.
    pub(crate) commit_seconds: Histogram,
}

/// The id of a request, and its reply.
type Answer = (u64, Result<Reply, Error>);

/// The result of a request.
#[derive(Debug)]
pub struct Applied {
    /// The index of its entry.
    pub index: u64,
    /// The reply, or why the request changed nothing.
    pub reply: Result<Reply, Error>,
}

/// The reply to an operation in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A value was put.
    Put(PutResponse),
    /// Keys were deleted.
    DeleteRange(DeleteRangeResponse),
    /// A transaction was executed.
    Txn(TxnResponse),
    /// A lease was granted.
    LeaseGranted {
        /// The time to live in seconds.
        ttl: i64,
    },
    /// Anything else was done.
    Done {
        /// The revision of the store afterwards.
        revision: i64,
    },
}

/// A summary of the state, to compare members at the same index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// The index of the last entry that was applied.
    pub applied: u64,
    /// The store's [running hash](Store::running_hash) of all keys and values.
    pub hash: u64,
    /// The number of keys.
    pub keys: u64,
    /// The sum of the versions of all keys.
    pub versions: u64,
}

impl fmt::Debug for Applier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applier").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Applied {
    /// Returns how often the key of a put was put since it was created, if the request asked for
    /// the previous pair. Returns 0 for other requests.
    #[must_use]
    pub fn version(&self) -> u64 {
        let Ok(Reply::Put(PutResponse { prev_kv, .. })) = &self.reply else { return 0 };
        let previous = prev_kv.clone().and_then(|pair| KeyValue::decode(pair).ok());
        1 + previous.map_or(0, |pair| pair.version.unsigned_abs())
    }
}

impl Applier {
    /// Opens the store in the file `db` of a directory.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not etcd's. `Unsupported` if it has something that the member
    /// cannot honour, such as authentication.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, options: Options) -> io::Result<Self> {
        let file = dir.join("db");
        let store = open(&*disk, &file, options.clone())?;
        let (applied, _) = store.saved_index().map_err(|error| io_error(&file, &error))?;
        let (applied, started) = (Mutex::new(applied), Instant::now());
        let commit_seconds = disk_histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "How long commits of the database take",
        );
        Ok(Self {
            store,
            options,
            disk,
            file,
            applied,
            cleaning: Mutex::default(),
            started,
            commit_seconds,
        })
    }

    fn commit_store(&self) -> io::Result<()> {
        let _timer = self.commit_seconds.start_timer();
        self.store.commit().map_err(|error| io_error(&self.file, &error))
    }

    /// Returns the store, to read and to watch.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the version that all members understand, once a leader has set it.
    pub(crate) fn cluster_version(&self) -> Option<ClusterVersion> {
        let version = self.store.value(CLUSTER, &CLUSTER_VERSION.into()).ok()??;
        ClusterVersion::parse(str::from_utf8(&version).ok()?)
    }

    /// Returns the time since the start, for leases.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the pair of `key`.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn value(&self, key: Bytes) -> Result<Option<KeyValue>, Error> {
        let found = self.store.range(&RangeRequest { key, ..Default::default() })?;
        Ok(found.kvs.into_iter().next().and_then(|pair| KeyValue::decode(pair).ok()))
    }

    /// Returns a summary of the state. It reads the heads of all keys.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn digest(&self) -> Result<Digest, Error> {
        loop {
            // The member's thread must not wait until all keys are read.
            let guard = lock(&self.applied);
            let (applied, revision) = (*guard, self.store.revision());
            let hash = self.store.running_hash(revision).unwrap_or_default();
            drop(guard);
            let (key, range_end) = (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"));
            let all =
                RangeRequest { key, range_end, revision, keys_only: true, ..Default::default() };
            let keys = match self.store.range(&all) {
                Err(Error::Replaced) => continue,
                found => found?.kvs,
            };
            let version = |pair: &Bytes| KeyValue::decode(&**pair).map_or(0, |it| it.version);
            let versions = keys.iter().map(version).sum::<i64>().unsigned_abs();
            return Ok(Digest { applied, hash, keys: keys.len() as u64, versions });
        }
    }

    /// Applies an entry whose transactions have up to `levels_max` levels. Returns the answer if a
    /// client waits for it.
    fn apply_entry(
        &self,
        committed: Committed<'_>,
        levels_max: usize,
        is_awaited: &dyn Fn(u64) -> bool,
    ) -> io::Result<Option<Answer>> {
        let Committed { index, term, request, members } = committed;
        let refuse = |why: Unsupported| why.refuse(format_args!("entry {index}"));
        let failed = |error: &Error| io_error(&self.file, error);
        // The database must not get the index of an entry that is refused. So this comes first.
        let operation = match request.map(|request| entry::read(request, levels_max)) {
            None | Some(Ok(Meaning::Nothing)) => None,
            Some(Ok(Meaning::Operation(id, operation))) => Some((id, operation)),
            Some(Ok(Meaning::Auth(change))) => {
                let found = self.store.value(change.bucket, &change.name);
                change.check(found.map_err(|error| failed(&error))?.is_some()).map_err(refuse)?;
                None
            }
            Some(Err(Unsupported::Depth(levels @ ..=LEVELS_MAX))) => {
                return self.apply_deep(committed, levels).map(|()| None);
            }
            Some(Err(unsupported)) => return Err(refuse(unsupported)),
        };
        let entry = self.store.begin_entry(index, term);
        if let Some(members) = members
            && let Err(error) = self.set_members(members)
        {
            entry.fail(&error);
            return Err(failed(&error));
        }
        let Some((id, mut operation)) = operation else { return Ok(None) };
        let is_awaited = is_awaited(id);
        match &mut operation {
            _ if is_awaited => {}
            Operation::Put(put) => put.prev_kv = false,
            Operation::DeleteRange(range) => range.prev_kv = false,
            Operation::Txn(txn) => without_reads(txn),
            _ => {}
        }
        match self.execute(operation) {
            Err(error @ (Error::Database(_) | Error::Failed(_) | Error::Invalid { .. })) => {
                entry.fail(&error);
                Err(failed(&error))
            }
            reply => Ok(is_awaited.then_some((id, reply))),
        }
    }

    /// Applies a transaction with many levels, on a thread whose stack is large enough.
    ///
    /// Only etcd with a raised `--max-txn-ops` proposes one, so no client of this member waits for it.
    fn apply_deep(&self, committed: Committed<'_>, levels: usize) -> io::Result<()> {
        thread::scope(|scope| {
            let apply = || self.apply_entry(committed, levels, &|_| false).map(drop);
            let builder = thread::Builder::new().stack_size(levels * LEVEL_STACK_BYTES);
            let applied = builder.spawn_scoped(scope, apply)?.join();
            applied.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn execute(&self, operation: Operation) -> Result<Reply, Error> {
        let store = &self.store;
        match operation {
            Operation::Put(put) => return store.put(&put).map(Reply::Put),
            Operation::DeleteRange(range) => {
                return store.delete_range(&range).map(Reply::DeleteRange);
            }
            Operation::Txn(txn) => return self.txn(txn).map(Reply::Txn),
            Operation::Compaction(compaction) => store.compact(compaction.revision)?,
            Operation::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                let ttl = store.grant_lease(id, ttl, self.now())?;
                return Ok(Reply::LeaseGranted { ttl });
            }
            Operation::LeaseRevoke(lease) => {
                let revision = store.revoke_lease(lease.id)?;
                return Ok(Reply::Done { revision });
            }
            Operation::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints }) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    store.checkpoint_lease(id, remaining_ttl, true);
                }
            }
            Operation::ClusterVersion(version) => {
                store.set_value(CLUSTER, CLUSTER_VERSION.into(), Some(version.version.into()));
            }
            Operation::MemberAttributes(published) => {
                let attributes = published.attributes.unwrap_or_default();
                self.set_attributes(MemberId(published.member_id), attributes)?;
            }
        }
        Ok(Reply::Done { revision: store.revision() })
    }

    fn txn(&self, mut txn: TxnRequest) -> Result<TxnResponse, Error> {
        let response = self.store.txn(&txn);
        if matches!(response, Err(Error::Compacted | Error::FutureRevision))
            && self.cluster_version().is_some_and(ClusterVersion::ignores_failed_ranges)
        {
            // The client gets the error, but this member must have the same data as the others.
            for branch in [&mut txn.success, &mut txn.failure] {
                branch.retain(|op| !matches!(op.request, Some(Request::Range(_))));
            }
            self.store.txn(&txn)?;
        }
        response
    }
}

impl StateMachine for Applier {
    type Outcome = Applied;
    type Snapshot = Frozen;
    /// The store and its file.
    type Loaded = (Store, PathBuf);

    fn apply<'a>(
        &self,
        entries: impl Iterator<Item = Committed<'a>>,
        answers: &mut Answers<'_, Applied>,
    ) -> io::Result<()> {
        let mut applied = lock(&self.applied);
        for committed in entries {
            // Such a request is slow, so this is not the member's thread.
            if committed.request.is_some() && self.must_wait() {
                self.commit_store()?;
            }
            let is_awaited = |id| answers.is_awaited(committed.index, id);
            if let Some((id, reply)) = self.apply_entry(committed, LEVELS_USUAL, &is_awaited)? {
                answers.push(id, Applied { index: committed.index, reply });
            }
            *applied = committed.index;
        }
        Ok(())
    }

    fn is_slow(&self, request: &Bytes) -> bool {
        self.must_wait() || reads_range(request)
    }

    fn can_replay(&self, request: &Bytes) -> bool {
        // Whether a change of users is harmless depends on the users of that time.
        matches!(entry::check(request), Ok(None))
    }

    fn durable_index(&self) -> io::Result<u64> {
        Ok(self.store.saved_index().map_err(io::Error::other)?.0)
    }

    fn commit(&self) -> io::Result<()> {
        self.commit_store()?;
        // A snapshot may commit at the same time. The next commit continues.
        let Ok(_cleaning) = self.cleaning.try_lock() else { return Ok(()) };
        for _ in 0..CLEANING_STEPS_MAX {
            if !self.store.clean_up() {
                break;
            }
            let (changes, bytes) = self.store.unsaved();
            if changes > REMOVALS_PER_COMMIT || bytes > UNSAVED_BYTES_MAX / 2 {
                self.commit_store()?;
            }
        }
        Ok(())
    }

    fn snapshot(&self) -> Frozen {
        self.store.freeze()
    }

    fn read_snapshot(snapshot: &Frozen) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let reader = snapshot.snapshot().map_err(io::Error::other)?.reader();
        let bytes = reader.length();
        Ok((Box::new(reader), bytes))
    }

    fn load(&self, file: &Path, index: u64) -> io::Result<(Store, PathBuf)> {
        let store = open(&*self.disk, file, self.options.clone())?;
        match store.saved_index().map_err(io::Error::other)? {
            (saved, _) if saved == index => Ok((store, file.to_owned())),
            (saved, _) => {
                Err(io::Error::other(format!("the database has index {saved} instead of {index}")))
            }
        }
    }

    fn encode_members(&self, members: &Members) -> Bytes {
        v2_dump::encode(members)
    }

    fn decode_members(&self, data: &[u8]) -> io::Result<Members> {
        Ok(v2_dump::decode(data)?)
    }

    fn check_snapshot_data(&self, data: &[u8]) -> io::Result<()> {
        check_v2_store(data).map_err(|unsupported| unsupported.refuse("the snapshot"))
    }

    fn install(&self, (store, file): Self::Loaded) -> io::Result<Self::Loaded> {
        let mut applied = lock(&self.applied);
        self.disk.rename(&file, &self.file)?;
        // Later commits must not be in a file with the old name.
        self.disk.sync_dir(self.file.parent().unwrap_or(&self.file))?;
        *applied = store.saved_index().map_err(io::Error::other)?.0;
        Ok((self.store.replace(store), file))
    }
}

impl Applier {
    fn must_wait(&self) -> bool {
        self.store.unsaved().1 > UNSAVED_BYTES_MAX
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
