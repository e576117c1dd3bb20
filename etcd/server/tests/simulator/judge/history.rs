//! All changes of keys, by revision. Nothing is ever compacted.

use crate::promise::ensure;
use bytes::Bytes;
use raftwire_mvcc::KeyValue;
use std::collections::BTreeMap;

/// Each change is stored as the new key-value pair. A deletion has only a key and a revision.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The changes of each revision. The first one is 2.
    revisions: Vec<Vec<KeyValue>>,
    by_key: BTreeMap<Bytes, Vec<KeyValue>>,
}

pub(crate) fn deletion(key: Bytes, mod_revision: i64) -> KeyValue {
    KeyValue { key, mod_revision, ..KeyValue::default() }
}

/// Returns whether `key` is in a range of etcd's API.
pub(crate) fn is_within(key: &[u8], begin: &[u8], end: &[u8]) -> bool {
    match end {
        [] => key == begin,
        [0] => key >= begin,
        _ => key >= begin && key < end,
    }
}

/// Describes changes without their values.
pub(crate) fn brief<'a>(changes: impl IntoIterator<Item = &'a KeyValue>) -> Vec<String> {
    let describe =
        |it: &KeyValue| format!("{}@{} v{}", it.key.escape_ascii(), it.mod_revision, it.version);
    changes.into_iter().map(describe).collect()
}

impl History {
    pub(crate) fn revision(&self) -> i64 {
        self.revisions.len() as i64 + 1
    }

    pub(super) fn push(&mut self, changes: &[KeyValue]) {
        let (revision, last) = (changes[0].mod_revision, self.revision());
        ensure!(
            WatchOrder,
            revision == last + 1,
            "a watch of all keys gets revision {revision} after {last}"
        );
        for change in changes {
            self.by_key.entry(change.key.clone()).or_default().push(change.clone());
        }
        self.revisions.push(changes.to_vec());
    }

    pub(crate) fn changes(&self, revision: i64) -> &[KeyValue] {
        usize::try_from(revision - 2).map_or(&[], |position| &self.revisions[position])
    }

    /// Fails if `witness` shows that the recorded history lacks some changes of a revision.
    pub(super) fn check_is_whole(&self, truth: &[KeyValue], witness: &str) {
        let Some(revision) = truth.first().map(|it| it.mod_revision) else { return };
        let recorded = self.changes(revision);
        let has_lost = recorded.len() < truth.len() && recorded.iter().all(|it| truth.contains(it));
        ensure!(
            WholeRevision,
            !has_lost,
            "the watch of all keys got {:?}, but {witness} has {:?}",
            brief(recorded),
            brief(truth)
        );
    }

    /// Returns the pairs of a range at a revision, ordered by key.
    pub(crate) fn pairs(&self, revision: i64, begin: &[u8], end: &[u8]) -> Vec<KeyValue> {
        let keys = self.by_key.range(Bytes::copy_from_slice(begin)..);
        keys.take_while(|(key, _)| is_within(key, begin, end))
            .filter_map(|(_, changes)| changes.iter().rfind(|it| it.mod_revision <= revision))
            .filter(|pair| pair.version > 0)
            .cloned()
            .collect()
    }
}
