//! Decides when the pages that commits have replaced are free.
//!
//! A page is free once no snapshot uses it. A snapshot does not use the pages that were written after it. So it holds
//! at most its own size, however long it exists.

use crate::snapshot::Version;
use crate::space::Run;
use std::collections::BTreeSet;
use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, Weak};

/// The states before the last commit, oldest first.
#[derive(Debug, Default)]
pub(crate) struct OldStates(Vec<OldState>);

/// A state, and how the next state in the list differs from it.
#[derive(Debug)]
struct OldState {
    version: Weak<Version>,
    commit: u64,
    /// The nodes that only this state and older ones use.
    replaced: Vec<Run>,
    /// The nodes that the commit after this state has written. They move to `newer` if the state stays for long.
    written: Vec<Run>,
    /// The first pages of the nodes that the next state uses, and this one does not.
    newer: BTreeSet<u64>,
    /// The number of pages in `replaced`.
    replaced_pages: u64,
}

impl OldStates {
    /// Adds the state before a commit, with the nodes that the commit has written and replaced.
    pub(crate) fn push(&mut self, version: &Arc<Version>, written: Vec<Run>, replaced: Vec<Run>) {
        let commit = version.meta.commit;
        let (version, replaced_pages) = (Arc::downgrade(version), page_sum(&replaced));
        self.0.push(OldState {
            version,
            commit,
            replaced,
            written,
            newer: BTreeSet::new(),
            replaced_pages,
        });
    }

    /// Returns the nodes that are not free, although the last commit does not use them.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Run> {
        self.0.iter().flat_map(|state| &state.replaced)
    }

    /// Returns whether a snapshot that is older than `commit` still keeps pages from being freed.
    pub(crate) fn has_state_before(&self, commit: u64) -> bool {
        self.0.first().is_some_and(|oldest| oldest.commit < commit)
    }

    /// Calls `free` with each node that only dropped snapshots have used.
    pub(crate) fn free_unused(&mut self, mut free: impl FnMut(Run)) {
        let mut at = 0;
        while let Some(state) = self.0.get(at) {
            if state.version.strong_count() > 0 {
                at += 1;
                continue;
            }
            let dropped = self.0.remove(at);
            match self.0[..at].last_mut() {
                Some(older) => older.inherit(dropped, &mut free),
                None => dropped.replaced.into_iter().for_each(&mut free),
            }
        }
        for state in &self.0 {
            if let Some(version) = state.version.upgrade() {
                version.held_pages.store(state.replaced_pages, Ordering::Relaxed);
            }
        }
        // Whatever a thread did before it dropped a snapshot has happened before the next writes.
        fence(Ordering::Acquire);
    }
}

impl OldState {
    /// Takes the nodes of the next state that this one uses too, and frees the others.
    fn inherit(&mut self, mut next: Self, free: &mut impl FnMut(Run)) {
        self.newer.extend(std::mem::take(&mut self.written).into_iter().map(|(page, _)| page));
        for node in next.replaced {
            if self.newer.remove(&node.0) {
                free(node);
            } else {
                self.replaced_pages += u64::from(node.1);
                self.replaced.push(node);
            }
        }
        if next.newer.len() > self.newer.len() {
            std::mem::swap(&mut self.newer, &mut next.newer);
        }
        self.newer.extend(next.newer);
        self.newer.extend(next.written.into_iter().map(|(page, _)| page));
    }
}

pub(crate) fn page_sum(runs: &[Run]) -> u64 {
    runs.iter().map(|(_, count)| u64::from(*count)).sum()
}
