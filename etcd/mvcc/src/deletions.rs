//! Deleting the keys of a large lease without blocking other writes.
//!
//! Changing the index takes time for each key, so a large lease would block the store for too
//! long. Its keys are deleted with a single entry instead: *all keys of lease L are deleted at
//! revision R*. From then on, reads take the versions that are attached to L, and older than R, for
//! deleted. The index is changed later, in small steps, or when a key is written again. The next
//! commit writes a row for each key, as always.

use crate::revision::Revision;
use crate::row::{Row, deleted_pair};
use std::sync::Arc;

/// How many such leases there may be at once. Each read of a key with a lease looks at all of them.
pub(crate) const LEASES_MAX: usize = 64;

/// The deletion of all keys of a lease.
#[derive(Debug)]
pub(crate) struct Deletions {
    pub(crate) lease: i64,
    pub(crate) revision: i64,
    /// The keys in ascending order. Their positions are their sub-revisions.
    pub(crate) keys: Vec<Box<[u8]>>,
}

/// Deletions that are not in the index yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) deletions: Arc<Deletions>,
    /// The number of keys that are in the index.
    pub(crate) done: usize,
}

impl Pending {
    pub(crate) fn revision(&self) -> i64 {
        self.deletions.revision
    }

    pub(crate) fn keys(&self) -> &[Box<[u8]>] {
        &self.deletions.keys
    }
}

impl Deletions {
    pub(crate) fn row(&self, position: usize) -> Row {
        let pair = deleted_pair(&self.keys[position]);
        Row { revision: self.revision_at(position), deleted: true, pair }
    }

    fn revision_at(&self, position: usize) -> Revision {
        // A lease has less than 2^32 keys, because each takes memory.
        let sub = u32::try_from(position).unwrap_or(u32::MAX);
        Revision { main: self.revision, sub }
    }

    pub(crate) fn revision_of(&self, key: &[u8]) -> Option<Revision> {
        let position = self.keys.binary_search_by(|other| (**other).cmp(key)).ok()?;
        Some(self.revision_at(position))
    }
}
