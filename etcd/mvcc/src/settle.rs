//! The index together with the [deletions](crate::deletions) that it does not have yet.

use crate::deletions::{Deletions, Pending};
use crate::index::{History, Latest, Version, Visible};
use crate::revision::Revision;
use crate::state::State;
use std::sync::Arc;

/// Reading the index. Nothing else may ask a [`History`] for its newest version.
impl State {
    /// Returns the version of a key at a revision, unless the key does not exist then.
    #[inline]
    pub(crate) fn version_at(&self, history: &History, revision: i64) -> Option<Visible> {
        let found = history.at(revision)?;
        let deletions = found.latest.and_then(|latest| self.pending_deletions(latest));
        let is_deleted = deletions.is_some_and(|deletions| deletions.revision <= revision);
        (!is_deleted).then_some(found)
    }

    /// Returns whether a key exists.
    pub(crate) fn exists(&self, history: &History) -> bool {
        history.latest().is_some_and(|latest| self.pending_deletions(latest).is_none())
    }

    /// Returns the revisions of a key from one on, and whether each is a deletion.
    pub(crate) fn revisions_since(
        &self,
        key: &[u8],
        revision: i64,
    ) -> impl Iterator<Item = (Revision, bool)> {
        let history = self.index.get(key);
        let latest = history.and_then(History::latest);
        let deletions = latest.and_then(|latest| self.pending_deletions(latest));
        let deleted = deletions.and_then(|deletions| deletions.revision_of(key));
        let deleted =
            deleted.filter(|deleted| deleted.main >= revision).map(|deleted| (deleted, true));
        history.into_iter().flat_map(move |history| history.since(revision)).chain(deleted)
    }

    fn pending_deletions(&self, latest: Latest) -> Option<&Deletions> {
        if latest.lease == 0 {
            return None;
        }
        let mut pending = self.deletions.iter().map(|pending| &*pending.deletions);
        pending.find(|other| other.lease == latest.lease && latest.mod_revision < other.revision)
    }
}

impl State {
    /// Adds deletions, which take effect with their revision.
    pub(crate) fn delete_later(&mut self, deletions: Arc<Deletions>) {
        self.unsaved.push_deletions(deletions.clone());
        self.deletions.push(Pending { deletions, done: 0 });
    }

    /// Changes the index if a key was deleted. This must happen before the key changes again.
    pub(crate) fn settle(&mut self, key: &[u8]) {
        if self.deletions.is_empty() {
            return;
        }
        let latest = self.index.get(key).and_then(History::latest);
        let deletions = latest.and_then(|latest| self.pending_deletions(latest));
        if let Some(revision) = deletions.and_then(|deletions| deletions.revision_of(key)) {
            self.index.update(key, |_| Version::deleted(revision));
        }
    }

    /// Changes the index for up to `count_max` deleted keys. Returns whether there were any.
    pub(crate) fn settle_some(&mut self, count_max: usize) -> bool {
        let Some(Pending { deletions, done }) = self.deletions.first_mut() else { return false };
        let first = *done;
        *done = deletions.keys.len().min(first + count_max);
        let (deletions, end) = (deletions.clone(), *done);
        for key in &deletions.keys[first..end] {
            self.settle(key);
        }
        if end == deletions.keys.len() {
            self.deletions.remove(0);
        }
        true
    }
}
