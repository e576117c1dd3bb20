//! Changing keys.

use crate::deletions::{self, Deletions};
use crate::error::Error;
use crate::index::{Latest, Version};
use crate::key_range::KeyRange;
use crate::lease::Lease;
use crate::lock::RwLockWriteGuard;
use crate::messages::KeyValue;
use crate::read::Source;
use crate::revision::Revision;
use crate::row::{Row, deleted_pair, encode};
use crate::state::State;
use bytes::Bytes;
use std::sync::Arc;

/// Changes that become visible together, at one revision.
///
/// The store is locked meanwhile. The changes must be [finished](Self::finish).
pub(crate) struct Changes<'a> {
    state: RwLockWriteGuard<'a, State>,
    /// The number of changes so far.
    count: u32,
    /// The bytes of the keys and values that were put.
    pub(crate) put_bytes: u64,
}

impl Source for Changes<'_> {
    fn revision(&self) -> i64 {
        self.state.revision + i64::from(self.count > 0)
    }

    fn compacted(&self) -> i64 {
        self.state.compacted
    }

    fn with<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, Error> {
        Ok(read(&self.state))
    }
}

impl<'a> Changes<'a> {
    pub(crate) fn begin(state: RwLockWriteGuard<'a, State>) -> Result<Self, Error> {
        state.check_failure()?;
        Ok(Self { state, count: 0, put_bytes: 0 })
    }

    pub(crate) fn state(&mut self) -> &mut State {
        &mut self.state
    }

    /// Puts a value, and returns the revision.
    pub(crate) fn put(&mut self, key: &Bytes, value: Bytes, lease: i64) -> i64 {
        let revision = self.next_revision();
        self.put_bytes += (key.len() + value.len()) as u64;
        let state = &mut *self.state;
        state.settle(key);
        let (mut pair, mut new) = (Bytes::new(), None);
        let old = state.index.update(key, |old| {
            let latest = Latest {
                create_revision: old.map_or(revision.main, |old| old.create_revision),
                mod_revision: revision.main,
                version: old.map_or(1, |old| old.version.saturating_add(1)),
                lease,
            };
            let key = key.clone();
            pair = encode(
                &KeyValue { key, value, ..latest.without_value(Bytes::new()) },
                &mut state.pairs,
            );
            let version = Version { revision, latest, crc: crc32c::crc32c(&pair) };
            new = version.summary();
            version
        });
        state.replace(key, old, new);
        state.written.put += 1;
        state.unsaved.push(Row { revision, deleted: false, pair });
        revision.main
    }

    /// Deletes the keys of a range. Returns their number.
    pub(crate) fn delete_range(&mut self, range: &KeyRange<&[u8]>) -> i64 {
        let keys = self.state.index.range(range, None);
        let keys = keys.filter(|(_, history)| self.state.exists(history));
        let keys: Vec<_> = keys.map(|(key, _)| key.to_vec()).collect();
        keys.iter().for_each(|key| self.delete(key));
        keys.len() as i64
    }

    /// Deletes a key, which must exist.
    fn delete(&mut self, key: &[u8]) {
        let revision = self.next_revision();
        let state = &mut *self.state;
        let old = state.index.update(key, |_| Version::deleted(revision));
        state.replace(key, old, None);
        state.written.deleted += 1;
        state.unsaved.push(Row { revision, deleted: true, pair: deleted_pair(key) });
    }

    /// Deletes all keys of a lease, which was removed. There must be no other changes.
    ///
    /// From `large_lease_keys` on, the index changes later.
    pub(crate) fn delete_lease(&mut self, id: i64, lease: Lease, large_lease_keys: usize) {
        if lease.keys.len() < large_lease_keys
            || self.state.deletions.len() == deletions::LEASES_MAX
        {
            return lease.keys.iter().for_each(|key| self.delete(key));
        }
        let Revision { main, .. } = self.next_revision();
        let keys = lease.keys.into_iter().collect();
        self.state.hash.subtract(lease.hash);
        self.state.delete_later(Arc::new(Deletions { lease: id, revision: main, keys }));
    }

    fn next_revision(&mut self) -> Revision {
        let revision = Revision { main: self.state.revision + 1, sub: self.count };
        self.count += 1;
        revision
    }

    /// Ends the changes. If they make a new revision, returns the lock, under which the caller must
    /// tell the watches.
    pub(crate) fn finish(mut self, error: Option<&Error>) -> Option<RwLockWriteGuard<'a, State>> {
        if self.count == 0 {
            return None;
        }
        if let Some(error) = error {
            // Nothing can be undone. This only happens if the database cannot be read.
            self.state.fail(error);
            return None;
        }
        self.state.revision += 1;
        self.state.hash.finish_revision();
        Some(self.state)
    }
}
