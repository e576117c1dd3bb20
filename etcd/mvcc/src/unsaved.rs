//! Changes that are not in the file yet.

use crate::deletions::Deletions;
use crate::index::hint;
use crate::loans::Loan;
use crate::revision::{ROW_KEY_BYTES_MAX, Revision, RowKey};
use crate::row::Row;
use crate::schema;
use crate::split_list::SplitList;
use bytes::{Bytes, BytesMut};
use raftwire_bolt::Batch;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Changes that the next commit writes to the file. Reads see them at once.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    /// The changes of keys, in the order of their revisions.
    changes: SplitList<Change>,
    /// The rows that the compaction removed.
    removed: Vec<RowKey>,
    /// The changes of other buckets. `None` deletes the key.
    others: BTreeMap<&'static str, BTreeMap<HintedKey, Option<Bytes>>>,
    /// The index and term of the last entry that was applied.
    applied: Option<(u64, u64)>,
    /// Gets the snapshot that contains these changes, and no later ones.
    pub(crate) frozen: Weak<Loan>,
    bytes: usize,
}

/// The first 8 bytes of a key as a number, and the whole key.
///
/// These pairs sort like the keys, but most comparisons need only the number.
type HintedKey = (u64, Bytes);

/// One or more rows of the bucket `key`.
#[derive(Clone, Debug)]
enum Change {
    One(Row),
    Many(Arc<Deletions>),
}

impl Unsaved {
    pub(crate) fn push(&mut self, row: Row) {
        self.bytes += row.pair.len();
        self.changes.push(Change::One(row));
    }

    pub(crate) fn push_deletions(&mut self, deletions: Arc<Deletions>) {
        self.bytes += deletions.keys.iter().map(|key| key.len()).sum::<usize>();
        self.changes.push(Change::Many(deletions));
    }

    pub(crate) fn remove(&mut self, revision: Revision, deleted: bool) {
        self.removed.push(revision.key(deleted));
    }

    /// Returns the revisions of the rows that the compaction removed.
    pub(crate) fn removed(&self) -> impl Iterator<Item = Revision> {
        self.removed.iter().filter_map(|key| Some(Revision::decode(key)?.0))
    }

    /// Sets a key of another bucket, or deletes it.
    pub(crate) fn set(&mut self, bucket: &'static str, key: Bytes, value: Option<Bytes>) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.others.entry(bucket).or_default().insert((hint(&key), key), value);
    }

    pub(crate) fn set_applied(&mut self, index: u64, term: u64) {
        self.applied = Some((index, term));
    }

    /// Returns the pair that was put at a revision.
    pub(crate) fn pair(&self, revision: Revision) -> Option<&Bytes> {
        match self.changes.after(move |change| change.first() < revision).next()? {
            Change::One(row) => (row.revision == revision).then_some(&row.pair),
            Change::Many(_) => None,
        }
    }

    /// Returns the changed value of a key in another bucket, which is `None` if it was deleted.
    pub(crate) fn value(&self, bucket: &'static str, key: &Bytes) -> Option<&Option<Bytes>> {
        self.others.get(bucket)?.get(&(hint(key), key.clone()))
    }

    /// Returns the changes of another bucket.
    pub(crate) fn bucket(
        &self,
        bucket: &'static str,
    ) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        self.others.get(bucket).into_iter().flatten().map(|((_, key), value)| (key, value))
    }

    /// Returns the rows from revision `main` on.
    pub(crate) fn since(&self, main: i64) -> impl Iterator<Item = Row> {
        self.changes.after(move |change| change.first().main < main).flat_map(Change::rows)
    }

    /// Returns the revision of the last change of a key, or 0.
    pub(crate) fn last_revision(&self) -> i64 {
        self.changes.last().map_or(0, |change| change.first().main)
    }

    pub(crate) fn is_empty(&self) -> bool {
        let Self { changes, removed, others, applied, frozen: _, bytes: _ } = self;
        changes.is_empty() && removed.is_empty() && others.is_empty() && applied.is_none()
    }

    /// Returns the number of changes, and the size of their keys and values.
    pub(crate) fn size(&self) -> (usize, usize) {
        let others: usize = self.others.values().map(BTreeMap::len).sum();
        (self.changes.len() + self.removed.len() + others, self.bytes)
    }

    /// Returns the changes for the file. With `keeps_rows`, they leave out the work of compactions.
    pub(crate) fn batch(&self, keeps_rows: bool) -> Batch {
        let mut batch = Batch::new();
        // All keys share an allocation.
        let mut keys = BytesMut::with_capacity(self.changes.len() * ROW_KEY_BYTES_MAX);
        for Row { revision, deleted, pair } in self.since(0) {
            keys.extend_from_slice(&revision.key(deleted));
            batch.put(schema::KEY, keys.split().freeze(), pair);
        }
        for key in self.removed.iter().filter(|_| !keeps_rows) {
            batch.delete(schema::KEY, key.to_vec());
        }
        for (bucket, changes) in &self.others {
            for ((_, key), value) in changes {
                if keeps_rows && *bucket == schema::META && key == schema::FINISHED_COMPACTION {
                    continue;
                }
                match value {
                    Some(value) => batch.put(*bucket, key.clone(), value.clone()),
                    None => batch.delete(*bucket, key.clone()),
                }
            }
        }
        if let Some((index, term)) = self.applied {
            batch.put(schema::META, schema::CONSISTENT_INDEX, index.to_be_bytes().to_vec());
            match term {
                0 => batch.delete(schema::META, schema::TERM),
                _ => batch.put(schema::META, schema::TERM, term.to_be_bytes().to_vec()),
            };
        }
        batch
    }
}

impl Change {
    /// Returns the revision of the first row.
    fn first(&self) -> Revision {
        match self {
            Self::One(row) => row.revision,
            Self::Many(deletions) => Revision { main: deletions.revision, sub: 0 },
        }
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        let (one, many) = match self {
            Self::One(row) => (Some(row.clone()), None),
            Self::Many(deletions) => (None, Some(deletions)),
        };
        let many = many.into_iter().flat_map(|deletions| {
            (0..deletions.keys.len()).map(|position| deletions.row(position))
        });
        one.into_iter().chain(many)
    }
}
