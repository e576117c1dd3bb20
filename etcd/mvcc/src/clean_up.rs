//! Starting a [compaction](crate::compaction), and the work that requests leave for later.

use crate::compaction::revision_value;
use crate::error::Error;
use crate::schema;
use crate::state::State;
use crate::store::Store;
use std::sync::Arc;

/// How many keys a step looks at, and how many versions it removes. It usually takes less than 1 ms.
const COUNT_PER_STEP: usize = 1000;

impl Store {
    /// Makes revisions before `revision` unreadable.
    ///
    /// Call [`clean_up`](Self::clean_up) afterwards to remove them.
    ///
    /// # Errors
    ///
    /// The revision is compacted already, or is a future one.
    pub fn compact(&self, revision: i64) -> Result<(), Error> {
        let mut state = self.shared.write();
        if revision <= state.compacted {
            return Err(Error::Compacted);
        }
        if revision > state.revision {
            return Err(Error::FutureRevision);
        }
        state.hash_compaction(revision);
        state.start_compaction(revision);
        Ok(())
    }

    /// Returns whether old versions are still to be removed.
    #[must_use]
    pub fn is_compacting(&self) -> bool {
        let state = self.shared.read();
        state.compaction.finished != state.compacted
    }

    /// Does some of the work that requests left for later. Returns whether it can go on at once.
    ///
    /// Call it between writes while it returns true. It usually locks the store for less than 1 ms.
    /// A compaction waits for a commit, and for the readers that began before it. So call this again
    /// after a while.
    #[must_use]
    pub fn clean_up(&self) -> bool {
        let mut state = self.shared.write();
        if state.settle_some(COUNT_PER_STEP / 5) {
            return true;
        }
        let State { compaction, index, unsaved, compacted, failure, .. } = &mut *state;
        if compaction.finished == *compacted || failure.is_some() {
            return false;
        }
        let Some((revision, from)) = compaction.pass.take() else {
            let next = &mut compaction.next;
            let ready = next.iter().take_while(|(_, readers)| Arc::strong_count(readers) == 1);
            let ready = ready.count();
            if let Some((revision, _)) = next.drain(..ready).next_back() {
                compaction.pass = Some((revision, Vec::new()));
                return true;
            }
            drop(state);
            return self.hash_some();
        };
        let remove = |removed, deleted| unsaved.remove(removed, deleted);
        if let Some(next) = index.compact(revision, &from, COUNT_PER_STEP, remove) {
            compaction.pass = Some((revision, next));
            return true;
        }
        compaction.finished = revision;
        unsaved.set(
            schema::META,
            schema::FINISHED_COMPACTION.into(),
            Some(revision_value(revision)),
        );
        revision < *compacted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{PutRequest, RangeRequest};
    use crate::read;
    use crate::store::tests::empty_store;

    #[test]
    fn waits_for_earlier_readers() {
        let store = empty_store();
        let put = || store.put(&PutRequest { key: "a".into(), ..Default::default() }).unwrap();
        let range = |revision| RangeRequest { key: "a".into(), revision, ..Default::default() };
        put();
        let reader = store.view();
        put();
        store.commit().unwrap();
        store.compact(3).unwrap();
        while store.clean_up() {}
        assert!(store.is_compacting(), "a reader may need revision 2");
        assert!(matches!(store.range(&range(2)), Err(Error::Compacted)));
        let found = read::range(&reader, &range(2)).unwrap();
        assert!(found.kvs[0].is_unique(), "a pair keeps its page in memory");

        drop(reader);
        assert!(store.clean_up());
        while store.clean_up() {}
        assert!(!store.is_compacting());
        let snapshot = store.freeze().snapshot().unwrap();
        assert_eq!(snapshot.bucket(b"key").unwrap().unwrap().range(..).count(), 1);
    }
}
