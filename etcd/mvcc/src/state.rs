//! The state behind the lock of the store.

use crate::compaction::{Compaction, revision_value};
use crate::deletions::Pending;
use crate::error::Error;
use crate::hash::{RunningHash, hash_of};
use crate::index::{Index, Summary};
use crate::lease::Leases;
use crate::revision::Revision;
use crate::schema;
use crate::unsaved::Unsaved;
use bytes::{Bytes, BytesMut};
use raftwire_bolt::{Bucket, Database, Lookup, Snapshot};
use std::mem;
use std::sync::Arc;

/// The state of a store.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) database: Arc<Database>,
    /// Whether checksums have shown that the file was intact when it was opened.
    pub(crate) is_verified: bool,
    /// Whether the file was damaged when it was opened.
    pub(crate) is_suspect: bool,
    /// The last commit.
    pub(crate) saved: Saved,
    /// The changes that the next commits write to the file, each with a commit of its own.
    pub(crate) saving: Vec<Arc<Unsaved>>,
    /// The changes after those.
    pub(crate) unsaved: Unsaved,
    /// The memory into which the next pairs are encoded.
    pub(crate) pairs: BytesMut,
    pub(crate) index: Index,
    /// What reads must know beside the index.
    pub(crate) deletions: Vec<Pending>,
    pub(crate) leases: Leases,
    /// How many keys were put and deleted since the start.
    pub(crate) written: WrittenKeys,
    /// The revision that clients see.
    pub(crate) revision: i64,
    /// The revision of the last compaction, or -1. Clients can read from this revision on.
    pub(crate) compacted: i64,
    pub(crate) compaction: Compaction,
    /// Each reader that needs several locks has a clone. See [`Compaction`].
    pub(crate) readers: Arc<()>,
    pub(crate) hash: RunningHash,
    /// How often the database was replaced.
    pub(crate) replacements: u64,
    /// The cause of the first failure. A failed store refuses changes and commits.
    pub(crate) failure: Option<String>,
}

/// How many keys a store has written since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WrittenKeys {
    /// The number of puts.
    pub put: u64,
    /// The number of deleted keys.
    pub deleted: u64,
}

/// The database after a commit.
#[derive(Clone, Debug)]
pub(crate) struct Saved {
    pub(crate) snapshot: Snapshot,
    pub(crate) rows: Bucket,
    /// All rows up to this revision are in the file, and no others.
    pub(crate) revision: i64,
}

impl Saved {
    /// Returns the last commit of a database, which has all rows up to `revision`.
    pub(crate) fn new(database: &Database, revision: i64) -> Result<Self, Error> {
        let snapshot = database.snapshot();
        let rows = snapshot
            .bucket(schema::KEY.as_bytes())?
            .ok_or_else(|| Error::Failed("the bucket of the keys is missing".into()))?;
        Ok(Self { snapshot, rows, revision })
    }

    /// Returns a clone that reads its rows in this way.
    pub(crate) fn reading(&self, on_miss: OnMiss) -> Self {
        let saved = self.clone();
        match on_miss {
            OnMiss::Wait => saved,
            OnMiss::Fail => Self { rows: saved.rows.cached_only(), ..saved },
        }
    }

    /// Returns a reader for several rows.
    pub(crate) fn into_pairs(self) -> Pairs {
        Pairs(self.rows.into_lookup())
    }
}

/// What a reader does if a row is not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnMiss {
    /// It waits for the disk.
    Wait,
    /// It returns an error for which [`Error::is_miss`] is true.
    Fail,
}

/// Reads rows. It is fast in the order of the revisions.
pub(crate) struct Pairs(Lookup);

impl Pairs {
    /// Reads the row at a revision.
    pub(crate) fn get(&mut self, revision: Revision, deleted: bool) -> Result<Bytes, Error> {
        self.get_in_page(revision, deleted).map(without_page)
    }

    /// Reads the row at a revision without copying it. The row keeps its whole page in memory.
    pub(crate) fn get_in_page(
        &mut self,
        revision: Revision,
        deleted: bool,
    ) -> Result<Bytes, Error> {
        let key = revision.key(deleted);
        self.0.get(&key)?.ok_or_else(|| disappeared(&key))
    }

    /// Returns the length of the pair that was put at a revision.
    pub(crate) fn pair_bytes(&mut self, revision: Revision) -> Result<usize, Error> {
        let key = revision.key(false);
        self.0.value_bytes(&key)?.ok_or_else(|| disappeared(&key))
    }
}

fn disappeared(key: &[u8]) -> Error {
    Error::Invalid { bucket: schema::KEY, key: key.to_vec(), reason: "the row disappeared" }
}

/// The size from which a pair from the file is not copied.
const SHARE_BYTES_MIN: usize = 16 << 10;

/// Copies a small pair, which would keep its whole page in memory.
pub(crate) fn without_page(pair: Bytes) -> Bytes {
    if pair.len() < SHARE_BYTES_MIN { Bytes::copy_from_slice(&pair) } else { pair }
}

impl State {
    /// Marks the store as failed. The store keeps only the first cause.
    pub(crate) fn fail(&mut self, cause: impl ToString) {
        self.failure.get_or_insert_with(|| cause.to_string());
    }

    pub(crate) fn check_failure(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), |cause| Err(Error::Failed(cause)))
    }

    /// Returns all changes that are not in the file, oldest first.
    pub(crate) fn all_unsaved(&self) -> impl DoubleEndedIterator<Item = &Unsaved> {
        self.saving.iter().map(|saving| &**saving).chain([&self.unsaved])
    }

    /// Returns the number of changes that are not in the file, and the size of their keys and values.
    pub(crate) fn unsaved_size(&self) -> (usize, usize) {
        let sizes = self.all_unsaved().map(Unsaved::size);
        sizes.fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1))
    }

    /// Returns whether [`Store::clean_up`](crate::Store::clean_up) has work, or the file lacks the end of a compaction.
    pub(crate) fn needs_cleaning(&self) -> bool {
        !self.deletions.is_empty()
            || self.compaction.finished != self.compacted
            || self.compaction.hashes.iter().any(|hash| hash.hash.is_none())
            || self.unsaved.value(schema::META, &schema::FINISHED_COMPACTION.into()).is_some()
    }

    /// Returns the pair at a revision, unless it is only in the file.
    pub(crate) fn unsaved_pair(&self, revision: Revision) -> Option<&Bytes> {
        if revision.main <= self.saved.revision {
            return None;
        }
        self.all_unsaved().rev().find_map(|unsaved| unsaved.pair(revision))
    }

    /// Updates the leases and the running hash after a change of a key.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<Summary>, new: Option<Summary>) {
        self.hash.subtract(hash_of(old));
        self.hash.add(hash_of(new));
        self.leases.replace(key, old, new);
    }

    /// Makes older revisions unreadable, and schedules their removal.
    pub(crate) fn start_compaction(&mut self, revision: i64) {
        self.compacted = revision;
        let readers = mem::take(&mut self.readers);
        self.compaction.next.retain(|(_, readers)| Arc::strong_count(readers) > 1);
        self.compaction.next.push((revision, readers));
        let value = Some(revision_value(revision));
        self.unsaved.set(schema::META, schema::SCHEDULED_COMPACTION.into(), value);
    }
}
