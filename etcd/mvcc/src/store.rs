//! The store: its lock, and the requests of clients.

use crate::counts::{Counts, Operations};
use crate::error::{Error, unless_missed};
use crate::hub::Hub;
use crate::hub::queue::Reserve;
use crate::lease::LeaseClock;
use crate::loans::Loans;
use crate::lock::{
    AtomicBool, AtomicI64, AtomicUsize, Mutex, MutexGuard, RwLock, RwLockReadGuard,
    RwLockWriteGuard, lock,
};
use crate::messages::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use crate::raft_thread::is_raft_thread;
use crate::read::{self, Source};
use crate::schema;
use crate::state::{OnMiss, State, WrittenKeys};
use crate::txn::{self, Branch, is_read_only};
use crate::write::Changes;
use bytes::Bytes;
use raftwire_bolt::Database;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::mem;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, TryLockError};
use std::task::Waker;

/// How much [`Store::range_if_short`] may read. Any single value is shorter.
pub(crate) const SHORT: Limits = Limits { keys: 2000, bytes: 2 << 20 };

/// The settings of a [`Store`].
#[derive(Clone, Debug)]
pub struct Options {
    /// For how many seconds this member keeps a lease at least, after its grant or an election. 2 by default.
    ///
    /// etcd takes 1.5 election timeouts, rounded up.
    pub lease_ttl_min: i64,
    /// The number of keys from which a lease is deleted in the background. 1000 by default.
    pub large_lease_keys: usize,
    /// The size from which a response to a watch is split, if its client allows it. 2 MiB by
    /// default.
    pub watch_fragment_bytes: usize,
    /// Whether a file opens although its checksum is wrong. The store is then [suspect](Store::is_suspect).
    pub accepts_damage: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lease_ttl_min: 2,
            large_lease_keys: 1000,
            watch_fragment_bytes: 2 << 20,
            accepts_damage: false,
        }
    }
}

/// A key-value store with a history. Clones are the same store.
///
/// One thread applies the entries of the log. Any threads may read, watch and
/// [commit](Self::commit) meanwhile.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
}

/// What all clones of a store share. Whoever needs several locks takes them in this order.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Held during a commit, because the changes of two commits must reach the file in order.
    pub(crate) committing: Mutex<()>,
    /// Held while an entry is applied, because a commit must have all of its changes or none.
    pub(crate) applying: Mutex<()>,
    /// Held by the [`Writer`].
    writing: Mutex<()>,
    /// True while a thread other than the raft thread writes to the store.
    has_other_writer: AtomicBool,
    state: RwLock<State>,
    hub: Mutex<Hub>,
    /// When leases expire, if this member is the leader.
    clock: Mutex<Option<LeaseClock>>,
    /// The revision that clients see, for watches that do not hold the lock of the state.
    pub(crate) revision: AtomicI64,
    /// How much work compactions may still do. See [`Store::allow_compacting`].
    pub(crate) allowance: AtomicUsize,
    pub(crate) options: Options,
    pub(crate) loans: Loans,
    pub(crate) watch_reserve: Arc<Reserve>,
    pub(crate) counts: Arc<Counts>,
}

/// The only writer. What it reads in a [`View`] stays true until it makes its changes, so that
/// readers do not have to wait for the file.
pub(crate) struct Writer<'a> {
    shared: &'a Shared,
    _writing: MutexGuard<'a, ()>,
}

impl Writer<'_> {
    /// Makes changes that become visible together.
    pub(crate) fn change<T>(
        &self,
        change: impl FnOnce(&mut Changes<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut changes = Changes::begin(self.shared.write())?;
        let result = change(&mut changes);
        self.shared.counts.put_bytes.add(changes.put_bytes);
        if let Some(state) = changes.finish(result.as_ref().err()) {
            self.publish(state);
        }
        result
    }

    /// Makes a new revision visible to readers and watches.
    fn publish(&self, state: RwLockWriteGuard<'_, State>) {
        let mut wakers = Vec::new();
        let mut hub = self.shared.hub();
        match state.deletions.last().filter(|deletions| deletions.revision() == state.revision) {
            Some(deletions) => hub.interrupt_keys(state.revision, deletions.keys(), &mut wakers),
            None => hub.notify(&state.unsaved, state.revision, &mut wakers),
        }
        drop(hub);
        self.shared.revision.store(state.revision, Ordering::Release);
        // A woken task must not wait for the lock.
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.shared.has_other_writer.store(false, Ordering::Relaxed);
    }
}

/// A reader at one revision, which does not keep the store locked.
pub(crate) struct View<'a> {
    shared: &'a Shared,
    pub(crate) revision: i64,
    compacted: i64,
    pub(crate) replacements: u64,
    /// What the reader may still read.
    left: Cell<Limits>,
    on_miss: OnMiss,
    /// Makes later compactions wait.
    pub(crate) reader: Arc<()>,
}

/// How many keys a reader may look at, and how many bytes its pairs may have.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
}

impl View<'_> {
    pub(crate) fn limited(self, limits: Limits) -> Self {
        self.left.set(limits);
        self
    }

    pub(crate) fn reading(self, on_miss: OnMiss) -> Self {
        Self { on_miss, ..self }
    }
}

impl Source for View<'_> {
    fn revision(&self) -> i64 {
        self.revision
    }

    fn compacted(&self) -> i64 {
        self.compacted
    }

    fn with<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, Error> {
        Ok(read(&*self.shared.read_same(self.replacements)?))
    }

    fn spend(&self, keys: usize, bytes: usize) -> Result<(), Error> {
        let left = self.left.get();
        let keys = left.keys.checked_sub(keys).ok_or(Error::TooLong)?;
        let bytes = left.bytes.checked_sub(bytes).ok_or(Error::TooLong)?;
        self.left.set(Limits { keys, bytes });
        Ok(())
    }

    fn expect(&self, bytes: usize) -> Result<(), Error> {
        // Only a reader that must not wait gives up early. Its caller has another way to read.
        let gives_up = self.on_miss == OnMiss::Fail && bytes > self.left.get().bytes;
        if gives_up { Err(Error::TooLong) } else { Ok(()) }
    }

    fn on_miss(&self) -> OnMiss {
        self.on_miss
    }
}

impl Store {
    /// Opens the store in a database. An empty database becomes an empty store.
    ///
    /// This reads the whole database to build the index.
    ///
    /// # Errors
    ///
    /// The database cannot be read, is damaged, or is not etcd's.
    pub fn open(database: Database, options: Options) -> Result<Self, Error> {
        let state = State::load(database, &options)?;
        let shared = Shared {
            committing: Mutex::default(),
            applying: Mutex::default(),
            writing: Mutex::default(),
            has_other_writer: AtomicBool::default(),
            revision: AtomicI64::new(state.revision),
            state: RwLock::new(state),
            hub: Mutex::default(),
            clock: Mutex::default(),
            allowance: AtomicUsize::new(usize::MAX),
            loans: Loans::default(),
            watch_reserve: Arc::default(),
            counts: Arc::default(),
            options,
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Replaces the whole state with that of another store, which a leader sent. Returns the old
    /// state.
    ///
    /// Watches continue with the first revision that they have not seen. Dropping the old state
    /// releases much memory, which takes a while. The time of the leases stops.
    #[must_use]
    pub fn replace(&self, new: Self) -> Self {
        let (mut state, mut other) = (self.shared.write(), new.shared.write());
        let mut wakers = Vec::new();
        self.shared.hub().interrupt(state.revision + 1, &mut wakers);
        other.replacements = state.replacements + 1;
        mem::swap(&mut *state, &mut *other);
        // The times belong to the old leases.
        let times = self.shared.clock().take();
        *new.shared.clock() = times;
        self.shared.revision.store(state.revision, Ordering::Release);
        drop((state, other));
        wakers.into_iter().for_each(Waker::wake);
        new
    }

    /// Reads keys.
    ///
    /// # Errors
    ///
    /// The revision is compacted or in the future, or the database cannot be read.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        read::range(&self.view(), request)
    }

    /// Reads keys, unless there are more than 2000, or they take more than 2 MiB.
    ///
    /// # Errors
    ///
    /// As for [`range`](Self::range). Beyond this limit, [`Error::TooLong`].
    pub fn range_if_short(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        read::range(&self.view().limited(SHORT), request)
    }

    /// Does what [`range_if_short`](Self::range_if_short) does, but never waits for the disk.
    ///
    /// Returns `None` if a pair is not in memory. Call `range_if_short` then, on a thread that may
    /// block. If the file [cannot tell](raftwire_bolt::File::read_cached_at) what is in memory, this
    /// waits too.
    ///
    /// # Errors
    ///
    /// As for [`range_if_short`](Self::range_if_short). It also returns [`Error::TooLong`] if the sizes of the first
    /// pairs suggest that the range is too long.
    pub fn range_if_cached(&self, request: &RangeRequest) -> Result<Option<RangeResponse>, Error> {
        unless_missed(read::range(&self.view().limited(SHORT).reading(OnMiss::Fail), request))
    }

    /// Puts a value.
    ///
    /// # Errors
    ///
    /// The lease does not exist, or the key whose value or lease is to be kept. Or the database
    /// cannot be read.
    pub fn put(&self, request: &PutRequest) -> Result<PutResponse, Error> {
        let writer = self.writer();
        let old = txn::old_pair(&self.view(), request)?;
        writer.change(|changes| {
            let counts = &self.shared.counts;
            txn::check_put(changes, request).inspect_err(|error| {
                counts.ranges.add(matches!(error, Error::KeyNotFound).into())
            })?;
            counts.add(Operations::default().with_put(request));
            txn::put(changes, request, old)
        })
    }

    /// Deletes keys.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn delete_range(&self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        let writer = self.writer();
        let old = txn::old_pairs(&self.view(), request)?;
        self.shared.counts.add(Operations::default().with_delete(request));
        writer.change(|changes| Ok(txn::delete_range(changes, request, old)))
    }

    /// Executes a transaction.
    ///
    /// # Errors
    ///
    /// A request of the chosen branch cannot be executed, so none was. Or the database cannot be
    /// read.
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let writer = (!is_read_only(request)).then(|| self.writer());
        let mut view = self.view();
        let mut operations = Operations::default();
        let branch = Branch::new(&view, request, &mut operations.ranges);
        // etcd counts the checks of a write as a transaction of their own.
        if writer.is_some() || branch.is_err() {
            self.shared.counts.add(mem::take(&mut operations));
        }
        let branch = branch?;
        branch.count(request, &mut operations);
        self.shared.counts.add(operations);
        match writer {
            Some(writer) if branch.writes(request) => {
                let reads = branch.begin_reads(&view, request)?;
                drop(view);
                let mut response =
                    writer.change(|changes| branch.write(changes, request, reads.as_ref()))?;
                if let Some(reads) = reads {
                    let finished = reads.finish(&self.view(), &mut response);
                    // The caller takes an error for a transaction without effect.
                    finished.inspect_err(|error| self.shared.write().fail(error))?;
                }
                Ok(response)
            }
            _ => branch.read(&mut view, request),
        }
    }

    /// Keeps other writers away, but not readers.
    pub(crate) fn writer(&self) -> Writer<'_> {
        self.shared.assert_may_wait();
        let writing = lock(&self.shared.writing);
        self.shared.has_other_writer.store(!is_raft_thread(), Ordering::Relaxed);
        Writer { shared: &self.shared, _writing: writing }
    }

    /// Returns whether a slow write holds the store's lock now.
    /// Such a write, for example a deletion of many keys, can block readers for seconds.
    #[must_use]
    pub fn is_locked_for_long(&self) -> bool {
        self.shared.has_other_writer.load(Ordering::Relaxed) && self.shared.try_read().is_none()
    }

    /// Returns the current revision. An empty store has revision 1.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.shared.revision.load(Ordering::Acquire)
    }

    /// Returns the revision of the last compaction, or -1.
    #[must_use]
    pub fn compact_revision(&self) -> i64 {
        self.shared.read().compacted
    }

    /// Reads at the current revision.
    pub(crate) fn view(&self) -> View<'_> {
        let state = self.shared.read();
        View {
            shared: &self.shared,
            revision: state.revision,
            compacted: state.compacted,
            replacements: state.replacements,
            left: Cell::new(Limits { keys: usize::MAX, bytes: usize::MAX }),
            on_miss: OnMiss::Wait,
            reader: state.readers.clone(),
        }
    }
}

/// The database.
impl Store {
    /// Returns the index and the term of the last entry in the file, or 0.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn saved_index(&self) -> Result<(u64, u64), Error> {
        let saved = self.shared.read().saved.clone();
        let Some(meta) = saved.snapshot.bucket(schema::META.as_bytes())? else { return Ok((0, 0)) };
        let number = |key: &str| -> Result<u64, Error> {
            let Some(value) = meta.get(key.as_bytes())? else { return Ok(0) };
            let bytes = value[..].try_into().map_err(|_| Error::Invalid {
                bucket: schema::META,
                key: key.into(),
                reason: "the value is not a number of 8 bytes",
            })?;
            Ok(u64::from_be_bytes(bytes))
        };
        Ok((number(schema::CONSISTENT_INDEX)?, number(schema::TERM)?))
    }

    /// Returns the number of changes that are not in the file, and the size of their keys and
    /// values.
    #[must_use]
    pub fn unsaved(&self) -> (usize, usize) {
        self.shared.read().unsaved_size()
    }

    /// Returns how many keys were put and deleted since the start.
    #[must_use]
    pub fn written_keys(&self) -> WrittenKeys {
        self.shared.read().written
    }

    /// Returns the counters for etcd's metrics.
    #[must_use]
    pub fn counts(&self) -> &Arc<Counts> {
        &self.shared.counts
    }

    /// Returns how many keys exist now.
    #[must_use]
    pub fn key_count(&self) -> u64 {
        self.shared.read().index.live_keys
    }

    /// Returns the size of the file, and that of its pages in use, in bytes.
    #[must_use]
    pub fn file_size(&self) -> (u64, u64) {
        let database = self.shared.read().database.clone();
        (database.size(), database.size_in_use())
    }

    /// Returns a value of a bucket that the store does not manage itself, such as `members`.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn value(&self, bucket: &'static str, key: &Bytes) -> Result<Option<Bytes>, Error> {
        let state = self.shared.read();
        let changed = state.all_unsaved().rev().find_map(|unsaved| unsaved.value(bucket, key));
        if let Some(changed) = changed {
            return Ok(changed.clone());
        }
        let snapshot = state.saved.snapshot.clone();
        // A writer that waits for the lock would stop all other readers.
        drop(state);
        match snapshot.bucket(bucket.as_bytes())? {
            Some(bucket) => Ok(bucket.get(key)?),
            None => Ok(None),
        }
    }

    /// Returns all keys and values of such a bucket.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn values(&self, bucket: &'static str) -> Result<BTreeMap<Bytes, Bytes>, Error> {
        let state = self.shared.read();
        let changes = state.all_unsaved().flat_map(|unsaved| unsaved.bucket(bucket));
        let changes: Vec<_> = changes.map(|(key, value)| (key.clone(), value.clone())).collect();
        let snapshot = state.saved.snapshot.clone();
        drop(state);
        let saved = snapshot.bucket(bucket.as_bytes())?;
        let saved = saved.iter().flat_map(|saved| saved.range(..));
        let mut values = saved.collect::<Result<BTreeMap<_, _>, _>>()?;
        for (key, value) in changes {
            match value {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        Ok(values)
    }

    /// Sets a value of such a bucket, or deletes it.
    pub fn set_value(&self, bucket: &'static str, key: Bytes, value: Option<Bytes>) {
        self.shared.write().unsaved.set(bucket, key, value);
    }
}

impl Shared {
    /// Another thread writes because its request is slow, so it may keep the lock for seconds.
    fn assert_may_wait(&self) {
        debug_assert!(
            !(is_raft_thread() && self.has_other_writer.load(Ordering::Relaxed)),
            "raft's thread locks the store while another thread writes"
        );
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.assert_may_wait();
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, State>> {
        match self.state.try_read() {
            Ok(state) => Some(state),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// Locks the state, unless it was replaced since `replacements` were counted.
    pub(crate) fn read_same(&self, replacements: u64) -> Result<RwLockReadGuard<'_, State>, Error> {
        let state = self.read();
        if state.replacements == replacements { Ok(state) } else { Err(Error::Replaced) }
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.assert_may_wait();
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub> {
        lock(&self.hub)
    }

    pub(crate) fn clock(&self) -> MutexGuard<'_, Option<LeaseClock>> {
        lock(&self.clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, put, range};
    use std::assert_matches;

    #[test]
    #[cfg(debug_assertions)]
    fn the_thread_of_raft_must_not_lock_the_store_beside_another_writer() {
        let store = empty_store();
        let may_read = || {
            let read = || {
                crate::mark_raft_thread();
                store.key_count()
            };
            std::thread::scope(|scope| scope.spawn(read).join().is_ok())
        };
        let writer = store.writer();
        assert!(!may_read());
        drop(writer);
        assert!(may_read());
    }

    #[test]
    fn a_reader_notices_that_the_store_was_replaced() {
        let store = empty_store();
        let view = store.view();
        let request = range("a", "");
        assert_eq!(read::range(&view, &request).unwrap().count, 0);
        drop(store.replace(empty_store()));
        assert_matches!(read::range(&view, &request), Err(Error::Replaced));
        assert_eq!(store.range(&request).unwrap().count, 0);
    }

    #[test]
    fn only_a_cached_read_guesses_that_a_range_is_long() {
        let store = empty_store();
        for key in 1..=200 {
            put(&store, vec![key], if key <= 40 { 20_000 } else { 10 });
        }
        store.commit().unwrap();
        let all = range("\0", "\0");
        assert_eq!(store.range_if_short(&all).unwrap().count, 200);
        assert_matches!(store.range_if_cached(&all), Err(Error::TooLong));
        let page = store.range_if_cached(&RangeRequest { limit: 90, ..all });
        assert_eq!(page.unwrap().unwrap().kvs.len(), 90);
    }
}
