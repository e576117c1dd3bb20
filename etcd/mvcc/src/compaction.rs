//! Removing versions that nobody can read any more.
//!
//! A compaction takes effect at once: older revisions cannot be read. Then all records are hashed,
//! and the old versions removed, in small steps between writes.

use crate::error::Error;
use crate::hash::{Hashing, RecordsHash};
use crate::revision::Revision;
use crate::schema;
use crate::state::State;
use crate::store::Store;
use bytes::Bytes;
use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

/// How many keys a step looks at, and how many versions it removes. It usually takes less than 1 ms.
const COUNT_PER_STEP: usize = 1000;

/// The progress of the compactions.
#[derive(Debug)]
pub(crate) struct Compaction {
    /// The last compaction whose old versions are gone, or -1.
    finished: i64,
    /// The revision of the current pass over the index, and the next key.
    pass: Option<(i64, Vec<u8>)>,
    /// The revisions of the next passes, each with the readers that began before that compaction.
    ///
    /// A reader holds a clone of [`State::readers`] while it reads, because it may need versions that
    /// the pass removes.
    next: Vec<(i64, Arc<()>)>,
    /// The hashes of the last compactions, oldest first.
    pub(crate) hashes: VecDeque<RecordsHash>,
    /// The computation of the first missing hash.
    pub(crate) hashing: Option<Hashing>,
}

impl Compaction {
    pub(crate) fn new(finished: i64) -> Self {
        let (next, hashes) = (Vec::new(), VecDeque::new());
        Self { finished, pass: None, next, hashes, hashing: None }
    }
}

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

impl State {
    pub(crate) fn start_compaction(&mut self, revision: i64) {
        self.compacted = revision;
        let readers = mem::take(&mut self.readers);
        self.compaction.next.retain(|(_, readers)| Arc::strong_count(readers) > 1);
        self.compaction.next.push((revision, readers));
        let value = Some(revision_value(revision));
        self.unsaved.set(schema::META, schema::SCHEDULED_COMPACTION.into(), value);
    }
}

/// Returns a revision in the form in which etcd stores it in the bucket `meta`.
fn revision_value(main: i64) -> Bytes {
    Revision { main, sub: 0 }.key(false).to_vec().into()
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
