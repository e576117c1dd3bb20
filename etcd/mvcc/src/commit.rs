//! Writing changes to the file.

use crate::error::Error;
use crate::loans::{Borrower, Loan};
use crate::lock::{MutexGuard, lock};
use crate::state::Saved;
use crate::store::{Shared, Store};
use raftwire_bolt::{Defragmentation, FileCopy, Progress, Snapshot};
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;
use std::{mem, thread};

/// When to ask for the [time of the next commit](Store::commit_delay) again, if a writer has locked the store.
const LOCKED_DELAY: Duration = Duration::from_millis(5);

/// A log entry that is being applied. It ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Entry<'a> {
    shared: &'a Shared,
    index: u64,
    term: u64,
    _applying: MutexGuard<'a, ()>,
}

impl Entry<'_> {
    /// Gives up an entry that could not be applied completely. The store refuses all later changes
    /// and commits.
    pub fn fail(self, cause: &Error) {
        self.shared.write().fail(cause);
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.write();
        state.unsaved.set_applied(self.index, self.term);
        if thread::panicking() {
            state.fail("a thread panicked");
        }
    }
}

/// The state after one log entry, to be sent to another member.
///
/// The file cannot reuse its pages. If several frozen states together hold more than twice the size of the largest
/// one, and more than 64 MiB, the store gives up some of them.
#[derive(Clone, Debug)]
pub struct Frozen {
    store: Store,
    loan: Arc<Loan>,
    revision: i64,
}

impl Store {
    /// Begins to apply a log entry. Make all its changes before the returned value is dropped.
    ///
    /// The file gets these changes and the index of the entry with the same commit. Do not call
    /// [`commit`](Self::commit) or [`freeze`](Self::freeze) on this thread meanwhile.
    ///
    /// With the term 0 the file has no term, like one of etcd 3.4.
    pub fn begin_entry(&self, index: u64, term: u64) -> Entry<'_> {
        let applying = lock(&self.shared.applying);
        Entry { shared: &self.shared, index, term, _applying: applying }
    }

    /// Writes all changes to the file. Reads and writes go on meanwhile.
    ///
    /// Call it on another thread than that which applies entries, after some seconds or some thousand changes.
    /// The store keeps the changes in memory until then.
    ///
    /// # Errors
    ///
    /// The database cannot be written. The store refuses all later changes.
    pub fn commit(&self) -> Result<(), Error> {
        let _committing = lock(&self.shared.committing);
        let applying = lock(&self.shared.applying);
        let mut state = self.shared.write();
        if !state.unsaved.is_empty() {
            let unsaved = mem::take(&mut state.unsaved);
            state.saving.push(Arc::new(unsaved));
        }
        drop(applying);
        while let Some(changes) = state.saving.first().cloned() {
            state.check_failure()?;
            let database = state.database.clone();
            let revision = changes.last_revision().max(state.saved.revision);
            let keeps_rows = state.compaction.keeps_rows;
            drop(state);
            let size_before = database.size();
            let committed = match database.damage() {
                // Compactions no longer free pages in this damaged file. Stop at the quota, before it fills the disk.
                Some(damage) if keeps_rows && size_before > self.shared.loans.quota() => {
                    Err(damage.into())
                }
                _ => database.commit(changes.batch(keeps_rows)).map_err(Error::from),
            };
            let saved = committed.and_then(|()| Saved::new(&database, revision));
            state = self.shared.write();
            // A leader may have sent another database meanwhile.
            if !Arc::ptr_eq(&state.database, &database) {
                return Ok(());
            }
            // Retry without the compaction's deletions, which may need the damaged page.
            // All members compact at the same time, so stopping here could cost the cluster its quorum.
            if saved.is_err() && !keeps_rows && database.damage().is_some() {
                state.compaction.keeps_rows = true;
                continue;
            }
            let saved = saved.inspect_err(|error| state.fail(error))?;
            if let Some(loan) = changes.frozen.upgrade() {
                self.shared.loans.begin(&loan, saved.snapshot.clone(), database.size_in_use());
            }
            let current = saved.snapshot.clone();
            let old = (mem::replace(&mut state.saved, saved), state.saving.remove(0), changes);
            drop(state);
            // This releases the memory of the changes, which takes a while.
            drop(old);
            self.shared.loans.limit(&current, size_before);
            state = self.shared.write();
        }
        Ok(())
    }

    /// Returns in how much time to [commit](Self::commit) and [clean up](Self::clean_up), or `None` if there is no work.
    ///
    /// If there is only something to save, `delay` decides. It gets what [`unsaved`](Self::unsaved) returns.
    /// This never waits for a writer. Ask again after the returned time, unless that is zero.
    pub fn commit_delay(&self, delay: impl FnOnce((usize, usize)) -> Duration) -> Option<Duration> {
        let Some(state) = self.shared.try_read() else { return Some(LOCKED_DELAY) };
        // An entry may have changed nothing but the index.
        let has_unsaved = !state.saving.is_empty() || !state.unsaved.is_empty();
        // The next commit reports a failure.
        if state.needs_cleaning() || has_unsaved && state.failure.is_some() {
            return Some(Duration::ZERO);
        }
        has_unsaved.then(|| delay(state.unsaved_size()))
    }

    /// Makes one step of a defragmentation of the file. Reads and writes go on meanwhile, and commits wait.
    ///
    /// # Errors
    ///
    /// The database cannot be read or written.
    pub fn defragment(&self, progress: &mut Defragmentation) -> Result<Progress, Error> {
        let _committing = lock(&self.shared.committing);
        let state = self.shared.read();
        state.check_failure()?;
        let (database, revision) = (state.database.clone(), state.saved.revision);
        drop(state);
        let loans = &self.shared.loans;
        loans.is_defragmenting.store(true, SeqCst);
        loans.readers.fetch_add(1, SeqCst);
        let progress = database.defragment(progress);
        loans.is_defragmenting.store(false, SeqCst);
        let progress = progress?;
        let saved = Saved::new(&database, revision)?;
        let mut state = self.shared.write();
        // A leader may have sent another database meanwhile.
        if Arc::ptr_eq(&state.database, &database) {
            state.saved = saved;
        }
        Ok(progress)
    }

    /// Keeps the current state for a snapshot. This is fast.
    pub fn freeze(&self) -> Frozen {
        let loan = Arc::new(Loan::default());
        let _applying = lock(&self.shared.applying);
        let mut state = self.shared.write();
        state.unsaved.frozen = Arc::downgrade(&loan);
        let unsaved = mem::take(&mut state.unsaved);
        state.saving.push(Arc::new(unsaved));
        Frozen { store: self.clone(), loan, revision: state.revision }
    }

    /// Lets the store give up frozen states before they make the file reach this size.
    pub fn set_quota(&self, quota_bytes: u64) {
        self.shared.loans.set_quota(quota_bytes);
    }

    /// Returns how often another file has replaced the store's own.
    #[must_use]
    pub fn replacements(&self) -> u64 {
        self.shared.read().replacements
    }

    /// Counts the [readers](Frozen::reader) of frozen states, and the steps of [defragmentations](Self::defragment).
    ///
    /// Both copy pages, and can make the file grow for a while.
    #[must_use]
    pub fn copies(&self) -> u64 {
        self.shared.loans.readers.load(Relaxed)
    }

    /// Returns whether a step of a defragmentation is running.
    ///
    /// [`copies`](Self::copies) counts a step when it begins. On a slow disk, the file may grow seconds later.
    #[must_use]
    pub fn is_defragmenting(&self) -> bool {
        self.shared.loans.is_defragmenting.load(SeqCst)
    }

    /// Returns the readers of frozen states that keep the file from reusing their pages.
    #[must_use]
    pub fn borrowers(&self) -> Vec<Borrower> {
        let current = self.shared.read().saved.snapshot.clone();
        self.shared.loans.borrowers(&current)
    }
}

impl Frozen {
    /// Returns the revision of this state.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }

    /// Commits, and returns a snapshot of the file. It has exactly the changes before
    /// [`Store::freeze`].
    ///
    /// # Errors
    ///
    /// The database cannot be written, a leader sent another one, or the store has given up this state.
    pub fn snapshot(&self) -> Result<Snapshot, Error> {
        if self.loan.snapshot().map_err(raftwire_bolt::Error::Io)?.is_none() {
            self.store.commit()?;
        }
        self.loan.snapshot().map_err(raftwire_bolt::Error::Io)?.ok_or(Error::Replaced)
    }

    /// Commits this state. Returns a reader of it as a database file, and the file's length.
    ///
    /// Unlike a [snapshot](Self::snapshot), a slow reader cannot hold pages without a limit. It fails with the kind
    /// `QuotaExceeded` once the store has given up the state. Warnings call the reader by `name`.
    ///
    /// # Errors
    ///
    /// As for [`snapshot`](Self::snapshot).
    pub fn reader(&self, name: &str) -> Result<(Box<dyn Read + Send>, u64), Error> {
        self.store.shared.loans.readers.fetch_add(1, Relaxed);
        self.loan.set_name(name);
        let snapshot = self.snapshot()?;
        let (copy, left) = (FileCopy::new(&snapshot)?, snapshot.size());
        let (store, loan) = (self.store.clone(), Some(self.loan.clone()));
        Ok((Box::new(FrozenReader { store, loan, copy, left }), left))
    }
}

/// Reads a file with a frozen state.
struct FrozenReader {
    store: Store,
    /// `None` after the last byte, because the caller may need long to send the rest.
    loan: Option<Arc<Loan>>,
    copy: FileCopy,
    left: u64,
}

impl Read for FrozenReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(loan) = &self.loan else { return Ok(0) };
        let snapshot = loan.snapshot()?.ok_or_else(|| io::Error::other(Error::Replaced))?;
        let count = self.copy.read(&snapshot, buffer)?;
        self.store.shared.loans.record_use(loan);
        self.left = self.left.saturating_sub(count as u64);
        if self.left == 0 {
            self.loan = None;
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, put, range};
    use crate::messages::PutRequest;
    use crate::store::Options;
    use raftwire_bolt::Database;
    use std::fs::File;

    #[test]
    fn a_frozen_state_has_no_later_changes() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name: &str| {
            let database = Database::open(&dir.path().join(name), &Default::default()).unwrap();
            Store::open(database, Options::default()).unwrap()
        };
        let store = open("db");
        let apply = |index: u64| {
            let _entry = store.begin_entry(index, 1);
            put(&store, index.to_string(), 0);
        };
        apply(1);
        let first = store.freeze();
        apply(2);
        let second = store.freeze();
        apply(3);
        assert_eq!(store.unsaved().0, 3);
        store.commit().unwrap();
        assert_eq!(store.unsaved().0, 0);
        apply(4);
        let third = store.freeze();
        for (frozen, index) in [(third, 4), (first, 1), (second, 2)] {
            let name = format!("copy-{index}");
            let mut file = File::create(dir.path().join(&name)).unwrap();
            io::copy(&mut frozen.reader("test").unwrap().0, &mut file).unwrap();
            let copy = open(&name);
            assert_eq!(copy.revision(), frozen.revision());
            assert_eq!(copy.saved_index().unwrap(), (index, 1));
            assert_eq!(copy.running_hash(copy.revision()), store.running_hash(copy.revision()));
            assert_eq!(copy.range(&range("1", "9")).unwrap().count, index as i64);
        }
    }

    #[test]
    fn a_change_after_a_failed_commit_names_the_cause() {
        let store = empty_store();
        // The next commit fails, because the database refuses an empty key.
        store.set_value("members", "".into(), Some("a".into()));
        let put = PutRequest { key: "a".into(), ..Default::default() };
        let expected = format!("the store has failed: {}", store.commit().unwrap_err());
        assert_eq!(store.put(&put).unwrap_err().to_string(), expected);
        assert_eq!(store.commit().unwrap_err().to_string(), expected);
    }

    #[test]
    fn a_commit_has_whole_entries() {
        const ENTRIES: u64 = 2000;
        let store = empty_store();
        thread::scope(|scope| {
            scope.spawn(|| {
                for index in 1..=ENTRIES {
                    let _entry = store.begin_entry(index, 1);
                    put(&store, "a", 0);
                    put(&store, "b", 0);
                }
            });
            let mut saved = 0;
            while saved < ENTRIES {
                store.commit().unwrap();
                saved = store.saved_index().unwrap().0;
                // Each entry has two revisions. The first one is 2.
                assert_eq!(store.shared.read().saved.revision, 1 + 2 * saved as i64);
            }
        });
    }
}
