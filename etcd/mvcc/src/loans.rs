//! Limits the pages that frozen states keep from reuse.
//!
//! The store lends a state to each backup and to each snapshot for a follower. A reader goes at the pace of the
//! network, and the file grows by the pages that change meanwhile. So each commit checks two limits:
//!
//! | the loans | when |
//! |---|---|
//! | hold more than twice the data of the largest one, and 64 MiB | there are several |
//! | hold more than an eighth of the quota, and 1 MiB | the file grows, and has reached seven eighths of the quota |
//!
//! Beyond a limit, the store ends the loan that was not read for the longest time.

use crate::lock::{AtomicU64, Mutex, lock};
use raftwire_bolt::Snapshot;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tracing::warn;

/// Loans may hold this much unless the quota is near. A loan that holds more gets a warning.
const HARMLESS_BYTES: u64 = if cfg!(test) { 2 << 20 } else { 64 << 20 };

/// The loans may always hold this part of the quota. Otherwise an almost full database could have no backup.
const QUOTA_PARTS: u64 = 8;
const HELD_BYTES_MIN: u64 = 1 << 20;

/// The loans of a store.
#[derive(Debug)]
pub(crate) struct Loans {
    all: Mutex<Vec<Weak<Loan>>>,
    /// Counts the beginnings and the reads of all loans.
    uses: AtomicU64,
    /// See [`Store::copies`](crate::Store::copies).
    pub(crate) readers: AtomicU64,
    /// True while a step of a defragmentation is running.
    pub(crate) is_defragmenting: AtomicBool,
    quota_bytes: AtomicU64,
}

/// A frozen state.
#[derive(Debug, Default)]
pub(crate) struct Loan(Mutex<Terms>);

#[derive(Debug, Default)]
struct Terms {
    phase: Phase,
    name: Option<String>,
    /// The size of the pages that the state uses.
    used_bytes: u64,
    /// The value of [`Loans::uses`] at the last use.
    last_use: u64,
    has_warned: bool,
}

#[derive(Debug, Default)]
enum Phase {
    /// The file does not have the state yet.
    #[default]
    Unsaved,
    Lent(Snapshot),
    /// The store has ended the loan, while all loans held this many bytes.
    Ended(u64),
}

/// The reader of a frozen state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Borrower {
    /// Who reads the state.
    pub name: String,
    /// A number that changes with each read. No two borrowers have the same.
    pub last_use: u64,
}

impl Default for Loans {
    fn default() -> Self {
        Self {
            all: Mutex::default(),
            uses: AtomicU64::new(0),
            readers: AtomicU64::new(0),
            is_defragmenting: AtomicBool::new(false),
            quota_bytes: AtomicU64::new(u64::MAX),
        }
    }
}

impl Loans {
    pub(crate) fn quota(&self) -> u64 {
        self.quota_bytes.load(Relaxed)
    }

    pub(crate) fn set_quota(&self, quota_bytes: u64) {
        self.quota_bytes.store(quota_bytes, Relaxed);
    }

    pub(crate) fn begin(&self, loan: &Arc<Loan>, snapshot: Snapshot, used_bytes: u64) {
        let mut terms = lock(&loan.0);
        (terms.phase, terms.used_bytes) = (Phase::Lent(snapshot), used_bytes);
        drop(terms);
        self.record_use(loan);
        lock(&self.all).push(Arc::downgrade(loan));
    }

    pub(crate) fn record_use(&self, loan: &Loan) {
        lock(&loan.0).last_use = self.uses.fetch_add(1, Relaxed);
    }

    /// Returns the borrowers of the file that `current` belongs to.
    pub(crate) fn borrowers(&self, current: &Snapshot) -> Vec<Borrower> {
        let lent = self.lent().into_iter().filter(|(_, state)| state.has_same_file(current));
        lent.map(|(loan, _)| loan.borrower()).collect()
    }

    /// Ends a loan if they hold too much. Call it after each commit, with the size of the file before that commit.
    ///
    /// It ends only one, because only the next commit finds out which pages the others still hold.
    pub(crate) fn limit(&self, current: &Snapshot, size_before: u64) {
        let (mut lent, mut held) = (self.lent(), BTreeMap::new());
        let (mut replaced_files, mut largest) = (Vec::<&Snapshot>::new(), 0);
        for (loan, state) in &lent {
            largest = largest.max(lock(&loan.0).used_bytes);
            if state.has_same_file(current) {
                held.insert(state.commit_number(), state.held_bytes());
                loan.warn_if_large(state.held_bytes());
            } else if !replaced_files.iter().any(|other| other.has_same_file(state)) {
                // A leader has sent another database. The loan keeps the whole old file on the disk.
                replaced_files.push(state);
            }
        }
        let in_file: u64 = held.values().sum();
        let held_bytes = in_file + replaced_files.iter().map(|it| it.size()).sum::<u64>();
        let quota = self.quota_bytes.load(Relaxed);
        let fills_quota = current.size() > size_before.max(quota - quota / QUOTA_PARTS)
            && in_file > (quota / QUOTA_PARTS).max(HELD_BYTES_MIN);
        if fills_quota {
            lent.retain(|(_, state)| state.has_same_file(current));
        } else if lent.len() < 2 || held_bytes <= HARMLESS_BYTES.max(2 * largest) {
            return;
        }
        let idlest = lent.iter().min_by_key(|(loan, _)| lock(&loan.0).last_use);
        let Some((loan, _)) = idlest else { return };
        lock(&loan.0).phase = Phase::Ended(held_bytes);
        warn!(
            reader = loan.borrower().name,
            "held-bytes" = held_bytes,
            "current-db-size-bytes" = current.size(),
            "ended a slow copy of the database, because it made the file grow"
        );
    }

    /// Returns the loans that have a state, and forgets those that were dropped or ended.
    fn lent(&self) -> Vec<(Arc<Loan>, Snapshot)> {
        let mut lent = Vec::new();
        lock(&self.all).retain(|loan| {
            let Some(loan) = loan.upgrade() else { return false };
            let Ok(Some(state)) = loan.snapshot() else { return false };
            lent.push((loan, state));
            true
        });
        lent
    }
}

impl Loan {
    pub(crate) fn set_name(&self, name: &str) {
        lock(&self.0).name = Some(name.to_owned());
    }

    /// Returns the state, or `None` if the file does not have it yet. Fails if the store has ended the loan.
    pub(crate) fn snapshot(&self) -> io::Result<Option<Snapshot>> {
        match &lock(&self.0).phase {
            Phase::Unsaved => Ok(None),
            Phase::Lent(snapshot) => Ok(Some(snapshot.clone())),
            Phase::Ended(held_bytes) => Err(io::Error::new(
                io::ErrorKind::QuotaExceeded,
                format!(
                    "the copy of the database was too slow: slow copies kept {} MiB of the file from reuse. \
                     Repeat it over a faster connection, or while clients write less",
                    held_bytes >> 20
                ),
            )),
        }
    }

    fn borrower(&self) -> Borrower {
        let terms = lock(&self.0);
        let name = terms.name.as_deref().unwrap_or("a snapshot for a follower").to_owned();
        Borrower { name, last_use: terms.last_use }
    }

    fn warn_if_large(&self, held_bytes: u64) {
        if held_bytes > HARMLESS_BYTES && !std::mem::replace(&mut lock(&self.0).has_warned, true) {
            let reader = self.borrower().name;
            warn!(
                reader,
                "held-bytes" = held_bytes,
                "a slow copy of the database makes the file grow"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::fixtures::empty_store;
    use crate::store::Store;
    use std::io::{self, ErrorKind, Read};

    const MIB: u64 = 1 << 20;

    /// Replaces all data of the store with 2 MiB of new data.
    fn rewrite(store: &Store) {
        for key in 0..8_u8 {
            store.set_value("members", vec![key].into(), Some(vec![key; 256 << 10].into()));
            store.commit().unwrap();
        }
    }

    fn filled_store() -> Store {
        let store = empty_store();
        rewrite(&store);
        store
    }

    fn reader(store: &Store, name: &str) -> Box<dyn Read + Send> {
        store.freeze().reader(name).unwrap().0
    }

    fn finish(mut reader: impl Read) -> Result<(), ErrorKind> {
        io::copy(&mut reader, &mut io::sink()).map(drop).map_err(|error| error.kind())
    }

    #[test]
    fn a_single_reader_may_stall_for_any_time() {
        let store = filled_store();
        let stalled = reader(&store, "stalled");
        (0..5).for_each(|_| rewrite(&store));
        assert!(store.file_size().0 < 6 * MIB, "{:?}", store.file_size());
        assert_eq!(finish(stalled), Ok(()));
    }

    #[test]
    fn stalled_readers_end_before_one_that_goes_on() {
        // A reader of a database that was replaced keeps the whole file on the disk.
        for is_replaced in [false, true] {
            let store = filled_store();
            let (mut slow, mut stalled) = (reader(&store, "slow"), Vec::new());
            rewrite(&store);
            for _ in 0..6 {
                stalled.push(reader(&store, "stalled"));
                slow.read_exact(&mut [0; 100]).unwrap();
                if is_replaced {
                    drop(store.replace(filled_store()));
                }
                rewrite(&store);
            }
            assert!(store.file_size().0 < 9 * MIB, "{:?}", store.file_size());
            assert_eq!(finish(stalled.remove(0)), Err(ErrorKind::QuotaExceeded));
            assert_eq!(finish(slow), Ok(()));
        }
    }

    #[test]
    fn a_reader_ends_before_the_file_reaches_the_quota() {
        let store = filled_store();
        store.set_quota(4 * MIB + MIB / 2);
        let frozen = store.freeze();
        let stalled = frozen.reader("stalled").unwrap().0;
        assert_eq!(store.borrowers()[0].name, "stalled");
        (0..3).for_each(|_| rewrite(&store));
        assert!(store.file_size().0 < 4 * MIB + MIB / 2, "{:?}", store.file_size());
        assert_eq!((finish(stalled), store.borrowers()), (Err(ErrorKind::QuotaExceeded), vec![]));
        assert!(frozen.snapshot().unwrap_err().to_string().contains("too slow"));
    }

    #[test]
    fn a_full_database_can_be_copied_while_little_changes() {
        let store = filled_store();
        store.set_quota(MIB);
        let (mut slow, length) = store.freeze().reader("slow").unwrap();
        store.set_value("members", "new".into(), Some(vec![0; 500_000].into()));
        store.commit().unwrap();
        slow.read_exact(&mut vec![0; length.try_into().unwrap()]).unwrap();
        assert_eq!(store.borrowers(), [], "the last byte ends the loan");
        assert_eq!(store.copies(), 1);
    }
}
