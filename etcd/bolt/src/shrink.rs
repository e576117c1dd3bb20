//! Moving pages from the end of the file to free pages before them.
//!
//! Each commit continues a sweep through all trees, as long as much of the file is free. It finds
//! some pages that are near the end, and adds changes that write them again. The writer takes the
//! lowest free pages, so the end of the file becomes free and is cut off.

use crate::Error;
use crate::batch::{Action, Change};
use crate::page::Content;
use crate::space::Space;
use crate::store::Store;
use crate::tree::{Cursor, Tree, open_bucket};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The most that a commit moves. It takes less than 10 ms on most disks.
const MOVED_BYTES_MAX: u64 = 128 << 10;
/// The most branches that a commit reads for this.
const BRANCHES_MAX: usize = 16;

/// Where the sweep continues: a bucket, and a key in it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sweep {
    bucket: Bytes,
    key: Bytes,
}

impl Sweep {
    /// Adds changes that move pages, if a fifth of the file is free and at least `free_bytes_min`.
    /// Adds none to changes that are mostly deletions.
    pub(crate) fn add_moves(
        &mut self,
        store: &Store,
        buckets: &Tree,
        space: &Space,
        free_bytes_min: u64,
        changes: &mut BTreeMap<Bytes, Vec<Change>>,
    ) -> Result<(), Error> {
        let page_bytes = store.page_bytes as u64;
        let limit = space.used() + (space.used() / 4).max(free_bytes_min / page_bytes);
        if space.end() <= limit {
            return Ok(());
        }
        // A compaction may soon delete the pages that would be moved now.
        let all = || changes.values().flatten();
        let deletions = all().filter(|change| matches!(change.action, Action::Delete)).count();
        if deletions > all().count() / 2 {
            return Ok(());
        }
        let mut pages_left = MOVED_BYTES_MAX / page_bytes;
        for _ in 0..BRANCHES_MAX {
            let Some((name, tree)) = self.next_bucket(store, buckets)? else {
                *self = Self::default();
                break;
            };
            // Nodes of the second level, because they name the leaves.
            let level = tree.levels.min(1);
            let mut cursor = Cursor::seek(store, &tree, level, Some(&self.key))?;
            let node = cursor.node(store, &tree)?;
            // Writing a leaf moves the branches above it too.
            let above = cursor.branches().chain([node.id]).map(|page| (page, self.key.clone()));
            let leaves = (0..node.count).filter(|_| level == 1);
            let leaves = leaves.map(|index| (node.child(index), node.shared_key(index)));
            let mut moves = Vec::new();
            for (page, key) in above.chain(leaves).filter(|(page, _)| *page >= limit) {
                if pages_left == 0 {
                    break;
                }
                let count = store.page(page, tree.end)?.pages;
                if space.find(count).is_some_and(|free| free < page) {
                    pages_left = pages_left.saturating_sub(u64::from(count));
                    moves.push(key);
                }
            }
            if !moves.is_empty() {
                let to_change = |key| Change { key, action: Action::Move };
                changes.entry(name.clone()).or_default().extend(moves.into_iter().map(to_change));
            }
            if pages_left == 0 {
                break;
            }
            *self = if cursor.step(store, &tree, true)? {
                Self { bucket: name, key: cursor.key().unwrap_or_default() }
            } else {
                // The first name after this one.
                Self { bucket: [&name[..], &[0]].concat().into(), key: Bytes::new() }
            };
        }
        Ok(())
    }

    /// Returns the bucket at which the sweep continues.
    fn next_bucket(&self, store: &Store, buckets: &Tree) -> Result<Option<(Bytes, Tree)>, Error> {
        let mut cursor = Cursor::seek(store, buckets, 0, Some(&self.bucket))?;
        loop {
            let leaf = cursor.node(store, buckets)?;
            let index = leaf.search(&self.bucket).unwrap_or_else(|index| index);
            if index < leaf.count {
                let Content::Bucket(header) = leaf.content(index) else {
                    let problem = "a value outside of all buckets";
                    return Err(Error::InvalidPage { page: leaf.id, problem });
                };
                let tree = open_bucket(store, &header, buckets.end)?;
                return Ok(Some((leaf.shared_key(index), tree)));
            }
            if !cursor.step(store, buckets, true)? {
                return Ok(None);
            }
        }
    }
}
