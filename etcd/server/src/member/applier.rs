//! Connects the state to consensus: applies entries, commits the database, and exchanges snapshots.

use super::commit_pace::CommitPace;
use super::storm::RevocationStorm;
use super::unapplied::Unapplied;
use super::v2::unix_nanos;
use crate::metrics::{CompactionTimes, SlowLog};
use crate::mutex::lock;
use crate::state::{ClusterVersion, Outcome, State, entry, io_error, v2_members};
use bytes::Bytes;
use prometheus::Histogram;
use raftwire_consensus::{
    Answers, ChangeRules, CommitWaits, Committed, Members, StateMachine, disk_histogram,
};
use raftwire_mvcc::{Frozen, Options, Store};
use raftwire_storage::disk::Disk;
use std::any::Any;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How many bytes of changes may wait for the disk. The next request waits for a commit.
const UNSAVED_BYTES_MAX: usize = 64 << 20;
/// How many versions a compaction removes between two commits.
const REMOVALS_PER_COMMIT: usize = 10_000;

/// For how long the steps of a compaction follow a commit. New writes wait meanwhile for the next commit.
const CLEANING_TIME_MAX: Duration = Duration::from_millis(150);
/// The pause after each of these steps. The store's lock is not fair: without a pause, the next step would take it
/// again before a thread that waits for it has woken up.
const CLEANING_PAUSE: Duration = Duration::from_micros(200);

/// The state machine of a member: the store, in the file `db`.
pub struct Applier {
    pub(crate) state: State,
    options: Options,
    disk: Arc<dyn Disk>,
    pub(super) pace: CommitPace,
    /// The last applied entry. Locked while an entry is applied.
    applied: Mutex<u64>,
    pub(super) unapplied: Unapplied,
    storm: Mutex<RevocationStorm>,
    /// Locked while a compaction removes old versions.
    cleaning: Mutex<()>,
    /// Notified after each commit during a compaction.
    pub(crate) compacting: Notify,
    /// Set while the member fetches a copy of the database. The copy needs the later log entries.
    pub(crate) keeps_log: AtomicBool,
    /// Set whenever a follower needs a snapshot.
    pub(crate) is_snapshot_needed: AtomicBool,
    /// The size of the file at the last commit. The member's thread must not wait for the store's lock to learn it.
    file_bytes: AtomicU64,
    /// The times of leases count from this moment.
    started: Instant,
    /// How long commits of the store take.
    pub(crate) commit_seconds: Histogram,
    pub(crate) compaction_times: CompactionTimes,
    /// Warns about entries that take long. It is silent until the member serves clients.
    pub(crate) slow_log: SlowLog,
}

impl fmt::Debug for Applier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applier").field("file", &self.state.file).finish_non_exhaustive()
    }
}

impl Applier {
    /// Opens the store in the file `db` of a directory.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not etcd's. `Unsupported` if it has something that the member
    /// cannot honour, such as the version of a newer etcd.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, mut options: Options) -> io::Result<Self> {
        let file = dir.join("db");
        let state = State::open(&*disk, &file, options.clone())?;
        // A database from a leader must be intact.
        options.accepts_damage = false;
        let (applied, _) = state.store.saved_index().map_err(|error| io_error(&file, &error))?;
        let (applied, started) = (Mutex::new(applied), Instant::now());
        let commit_seconds = disk_histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "How long commits of the database take",
        );
        Ok(Self {
            state,
            options,
            disk,
            pace: CommitPace::default(),
            applied,
            unapplied: Unapplied::default(),
            storm: Mutex::default(),
            cleaning: Mutex::default(),
            compacting: Notify::new(),
            file_bytes: AtomicU64::new(0),
            keeps_log: AtomicBool::new(false),
            is_snapshot_needed: AtomicBool::new(false),
            started,
            commit_seconds,
            compaction_times: CompactionTimes::new(),
            slow_log: SlowLog::new(Duration::MAX),
        })
    }

    fn commit_store(&self) -> io::Result<()> {
        self.state.clear_cluster_change();
        let _timer = self.commit_seconds.start_timer();
        self.store().commit().map_err(|error| io_error(&self.state.file, &error))
    }

    fn clean_up(&self) -> bool {
        let (was_compacting, begin) = (self.store().is_compacting(), Instant::now());
        let (goes_on, is_done) = (self.store().clean_up(), !self.store().is_compacting());
        if was_compacting && (goes_on || is_done) {
            self.compaction_times.add_step(begin, is_done);
        }
        goes_on
    }

    /// Gives the file the version of the cluster, if that is still `version`. It waits for the disk.
    pub(crate) fn migrate(&self, version: Option<ClusterVersion>) -> io::Result<()> {
        // No snapshot of a leader may replace the state meanwhile.
        let applied = lock(&self.applied);
        self.state.migrate(version);
        drop(applied);
        self.commit_store()
    }

    /// Returns the store, to read and to watch.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.state.store
    }

    /// Returns the last entry that the store has. The node's status may name a later one that is still being applied.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        *lock(&self.applied)
    }

    /// Returns the time since the start, for leases.
    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn has_storm(&self) -> bool {
        lock(&self.storm).is_on(|| self.now())
    }

    fn must_wait(&self) -> bool {
        self.store().unsaved().1 > UNSAVED_BYTES_MAX
    }
}

impl StateMachine for Applier {
    /// The index of the entry, and its result.
    type Outcome = (u64, Outcome);
    type Snapshot = Frozen;
    /// The store and its file.
    type Loaded = (Store, PathBuf);

    fn apply<'a>(
        &self,
        entries: impl Iterator<Item = Committed<'a>>,
        answers: &mut Answers<'_, Self::Outcome>,
    ) -> io::Result<()> {
        let (mut applied, now) = (lock(&self.applied), || self.now());
        let (begin, mut count, mut last) = (now(), 0, None);
        self.state.v2.set_time(unix_nanos());
        for committed in entries {
            (count, last) = (count + 1, committed.request);
            // Such a request is slow, so this is not the member's thread.
            if committed.request.is_some() && self.must_wait() {
                self.commit_store()?;
            }
            let is_awaited = |id| answers.is_awaited(committed.index, id);
            if let Some((id, outcome)) = self.state.apply(committed, &now, &is_awaited)? {
                answers.push(id, (committed.index, outcome));
            }
            *applied = committed.index;
            self.unapplied.set_applied(committed.index);
        }
        let took = self.now() - begin;
        lock(&self.storm).add(begin, count as u64, self.state.take_revocations());
        self.slow_log.applied(took, count, last);
        Ok(())
    }

    fn is_slow(&self, request: &Bytes) -> bool {
        self.must_wait() || self.state.is_slow(request)
    }

    fn may_commit_early(&self, request: &Bytes) -> bool {
        entry::may_commit_early(request)
    }

    fn note_appended(&self, entry: Committed<'_>) {
        if let Some(effect) = entry.request.and_then(entry::lease_effect) {
            self.unapplied.add(entry.term, entry.index, effect);
        }
    }

    fn can_replay(&self, request: &Bytes) -> bool {
        entry::check(request).is_ok()
    }

    fn state_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    fn durable_index(&self) -> io::Result<u64> {
        Ok(self.store().saved_index().map_err(io::Error::other)?.0)
    }

    fn durable_term(&self) -> Option<u64> {
        let (_, term) = self.store().saved_index().ok()?;
        (term > 0 && self.state.cluster().has_term()).then_some(term)
    }

    fn change_rules(&self) -> ChangeRules {
        self.state.cluster().change_rules()
    }

    fn saved_members(&self) -> Option<Members> {
        self.state.cluster().saved_members(self.store()).ok()
    }

    fn commit_delay(&self, waits: CommitWaits) -> Option<Duration> {
        let pace = if self.has_storm() { self.pace.in_storm() } else { self.pace };
        // A start of etcd, and its tools, read the members, the version and the users from the file alone.
        let delay = |unsaved| match self.state.has_cluster_change() {
            true => Duration::ZERO,
            false => pace.delay(waits, unsaved),
        };
        Some(self.store().commit_delay(delay)?.max(self.pace.delay_min(waits)))
    }

    fn commit(&self) -> io::Result<()> {
        self.commit_store()?;
        self.file_bytes.store(self.store().file_size().0, Ordering::Relaxed);
        // A snapshot may commit at the same time. The next commit continues.
        let Ok(_cleaning) = self.cleaning.try_lock() else { return Ok(()) };
        let (begin, was_compacting) = (Instant::now(), self.store().is_compacting());
        while begin.elapsed() < CLEANING_TIME_MAX && self.clean_up() {
            let (changes, bytes) = self.store().unsaved();
            if changes > REMOVALS_PER_COMMIT || bytes > UNSAVED_BYTES_MAX / 2 {
                self.commit_store()?;
            }
            std::thread::park_timeout(CLEANING_PAUSE);
        }
        if was_compacting {
            self.compacting.notify_one();
        }
        Ok(())
    }

    fn keeps_log(&self) -> bool {
        self.keeps_log.load(Ordering::SeqCst) || self.has_storm()
    }

    fn snapshot(&self) -> Frozen {
        self.is_snapshot_needed.store(true, Ordering::Relaxed);
        self.store().freeze()
    }

    fn read_snapshot(snapshot: &Frozen) -> io::Result<(Box<dyn Read + Send>, u64)> {
        snapshot.reader("a snapshot for a follower").map_err(io::Error::other)
    }

    fn load(&self, file: &Path, index: u64) -> io::Result<(Store, PathBuf)> {
        let store = State::open(&*self.disk, file, self.options.clone())?.store;
        match store.saved_index().map_err(io::Error::other)? {
            (saved, _) if saved == index => Ok((store, file.to_owned())),
            (saved, _) => {
                Err(io::Error::other(format!("the database has index {saved} instead of {index}")))
            }
        }
    }

    fn encode_members(&self, members: &Members) -> Box<dyn FnOnce() -> Bytes + Send> {
        let mut dump = self.state.v2.lock().dump();
        v2_members::complete(&mut dump, members, &self.state.cluster().published());
        Box::new(move || dump.to_json().into())
    }

    fn is_slow_to_encode(&self) -> bool {
        /// The member's thread encodes a v2 store up to this size itself.
        const FAST_BYTES_MAX: usize = 1 << 20;
        self.state.v2.lock().dump_bytes() > FAST_BYTES_MAX
    }

    fn decode_members(&self, data: &[u8]) -> io::Result<Members> {
        Ok(v2_members::members(&load_v2(data)?)?)
    }

    fn load_volatile(&self, data: &[u8]) -> io::Result<Box<dyn Any + Send>> {
        Ok(Box::new(load_v2(data)?))
    }

    fn install_volatile(&self, mut loaded: Box<dyn Any + Send>) -> Box<dyn Any + Send> {
        if let Some(store) = loaded.downcast_mut() {
            std::mem::swap(&mut *self.state.v2.lock(), store);
            self.state.v2.changes.add();
        }
        loaded
    }

    fn replay(&self, entry: Committed<'_>) {
        self.state.v2.replay(entry, || self.state.rules());
    }

    fn review<'a>(&self, members: &Members, requests: impl Iterator<Item = &'a Bytes>) {
        self.state.correct_cluster(members, requests);
    }

    fn install(&self, (store, file): Self::Loaded) -> io::Result<Self::Loaded> {
        let mut applied = lock(&self.applied);
        self.disk.rename(&file, &self.state.file)?;
        // Later commits must not be in a file with the old name.
        self.disk.sync_dir(self.state.file.parent().unwrap_or(&self.state.file))?;
        *applied = store.saved_index().map_err(io::Error::other)?.0;
        Ok((self.state.replace(store)?, file))
    }
}

fn load_v2(dump: &[u8]) -> io::Result<raftwire_v2::Store> {
    raftwire_v2::Store::load(dump)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::tests::only_voter;
    use crate::messages::CompactionRequest;
    use crate::state::{InternalRaftRequest, Operation, RequestHeader};
    use prost::Message;
    use raftwire_consensus::NodeCore;
    use raftwire_mvcc::messages::PutRequest;
    use raftwire_storage::disk::OsDisk;

    fn turns(member: &mut NodeCore<Applier>) {
        while member.has_work() {
            member.begin_turn(&mut |_| {});
            member.apply_requests().unwrap();
            member.persist(&mut |_| {}).unwrap();
            member.end_turn().unwrap();
        }
    }

    fn only_member(dir: &Path) -> NodeCore<Applier> {
        let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
        let open = |dir: &Path| Applier::open(disk.clone(), dir, Options::default());
        let mut member =
            NodeCore::open(only_voter(dir), &Default::default(), open, &disk, 1).unwrap();
        turns(&mut member);
        member.campaign();
        turns(&mut member);
        member
    }

    fn propose(member: &mut NodeCore<Applier>, operation: Operation) {
        let header = Some(RequestHeader { id: 1 });
        let request = InternalRaftRequest { operation: Some(operation), header };
        member.propose([Bytes::from(request.encode_to_vec())]).unwrap();
        turns(member);
    }

    fn put(bytes: usize) -> Operation {
        let value = Bytes::from(vec![0; bytes]);
        Operation::Put(PutRequest { key: "key".into(), value, ..Default::default() })
    }

    /// Returns the ticks in which a job has run, from 1 to `count`.
    fn ticks_with_jobs(member: &mut NodeCore<Applier>, count: u32) -> Vec<u32> {
        let has_job = |_: &u32| {
            member.tick();
            turns(member);
            member.take_job().map(|job| member.finish_job(job.run().unwrap()).unwrap()).is_some()
        };
        (1..=count).filter(has_job).collect()
    }

    #[test]
    fn the_database_is_committed_after_a_pause_by_size_and_for_urgent_changes() {
        let dir = tempfile::tempdir().unwrap();
        let member = &mut only_member(dir.path());
        assert_eq!(ticks_with_jobs(member, 1), [1], "the members have changed");
        propose(member, put(10));
        let syncs = member.syncs();
        assert_eq!(ticks_with_jobs(member, 200), [4], "an idle member starts no job");
        assert_eq!(member.syncs(), syncs + 1, "the log gets the commit index once");
        propose(member, put(CommitPace::default().bytes));
        assert_eq!(ticks_with_jobs(member, 2), [1]);
        propose(member, Operation::Compaction(CompactionRequest { revision: 3, physical: false }));
        // A slow machine needs more than one job for the hash.
        let ticks = ticks_with_jobs(member, 200);
        assert!(ticks.starts_with(&[1, 2]) && ticks.len() < 100, "{ticks:?}");
        let store = member.machine().store();
        assert_eq!((store.unsaved(), store.hashed_compactions()), ((0, 0), vec![3]));
    }

    #[test]
    fn the_thread_of_the_member_never_commits() {
        let dir = tempfile::tempdir().unwrap();
        let mut member = only_member(dir.path());
        // The last one has to wait.
        for _ in 0..5 {
            propose(&mut member, put(UNSAVED_BYTES_MAX / 4));
        }
        let store = member.machine().store().clone();
        assert_eq!((store.revision(), store.saved_index().unwrap().0), (5, 0));
        while let Some(job) = member.take_job() {
            member.finish_job(job.run().unwrap()).unwrap();
        }
        assert_eq!(store.revision(), 6);
        assert!(store.unsaved().1 < UNSAVED_BYTES_MAX);
    }
}
