//! The index from keys to revisions, in memory.
//!
//! The file has the rows in the order of their revisions. The index says which revision of a key
//! to read.

mod history;
mod node;

pub(crate) use history::{History, Latest, Visible};
pub(crate) use node::{Key, hint};

use history::Left;
use node::Node;

use crate::key_range::{End, KeyRange};
use crate::revision::Revision;

/// All keys and their versions.
///
/// It is a tree with three levels. The key of a node in its parent is the lowest key that belongs
/// into it, and that of the first node is empty. So each key belongs into exactly one node.
#[derive(Debug)]
pub(crate) struct Index {
    root: Node<Node<Leaf>>,
    /// How many keys exist now.
    pub(crate) live_keys: u64,
}

type Leaf = Node<History>;

/// The number of keys in a leaf. Adding a key moves half of them.
const LEAF_KEYS_MAX: usize = if cfg!(test) { 4 } else { 64 };

/// The number of leaves with the same parent.
const LEAVES_MAX: usize = if cfg!(test) { 5 } else { 512 };

impl Default for Index {
    fn default() -> Self {
        let (mut root, mut parent) = (Node::default(), Node::default());
        parent.insert(0, b"", Leaf::default(), LEAVES_MAX);
        root.insert(0, b"", parent, usize::MAX);
        Self { root, live_keys: 0 }
    }
}

/// Neighbouring keys of a range. It may have none.
#[derive(Clone, Copy)]
pub(crate) struct Span<'a> {
    leaf: &'a Leaf,
    from: usize,
    pub(crate) histories: &'a [History],
}

impl<'a> Span<'a> {
    /// Returns the key of the history at a position.
    pub(crate) fn key(self, position: usize) -> Key<'a> {
        self.leaf.key(self.from + position)
    }
}

/// A new version of a key.
pub(crate) struct Version {
    pub(crate) revision: Revision,
    pub(crate) latest: Latest,
    pub(crate) crc: u32,
}

/// What the leases and the running hash know of the newest version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) lease: i64,
    pub(crate) crc: u32,
}

impl Version {
    pub(crate) fn deleted(revision: Revision) -> Self {
        let mod_revision = revision.main;
        let latest = Latest { create_revision: 0, mod_revision, version: 0, lease: 0 };
        Self { revision, latest, crc: 0 }
    }

    /// Returns the summary, unless the key is deleted.
    pub(crate) fn summary(&self) -> Option<Summary> {
        let Latest { version, lease, .. } = self.latest;
        (version != 0).then_some(Summary { lease, crc: self.crc })
    }
}

impl Index {
    /// Returns the versions of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&History> {
        let (parent, leaf) = self.position(key);
        let leaf = &self.root.items[parent].items[leaf];
        Some(&leaf.items[leaf.search(key).ok()?])
    }

    /// Returns the positions of the leaf of a key, and of its parent.
    fn position(&self, key: &[u8]) -> (usize, usize) {
        let parent = self.root.position_up_to(key);
        (parent, self.root.items[parent].position_up_to(key))
    }

    /// Adds the version that `next` returns. `next` gets the current one, unless the key is deleted.
    /// Returns the summary of the current one.
    pub(crate) fn update(
        &mut self,
        key: &[u8],
        next: impl FnOnce(Option<Latest>) -> Version,
    ) -> Option<Summary> {
        let (parent_position, leaf_position) = self.position(key);
        let parent = &mut self.root.items[parent_position];
        let leaf = &mut parent.items[leaf_position];
        match leaf.search(key) {
            Ok(position) => {
                let history = &mut leaf.items[position];
                let old = history.latest();
                let Version { revision, latest, crc } = next(old);
                self.live_keys += u64::from(latest.version != 0);
                self.live_keys -= u64::from(old.is_some());
                let old = old.map(|old| Summary { lease: old.lease, crc: history.crc });
                history.push(revision, latest, crc);
                old
            }
            Err(position) => {
                let Version { revision, latest, crc } = next(None);
                self.live_keys += u64::from(latest.version != 0);
                let history = History::new(revision, latest, crc);
                if let Some(upper) = leaf.insert(position, key, history, LEAF_KEYS_MAX) {
                    let first = upper.key(0).to_vec();
                    if let Some(upper) = parent.insert(leaf_position + 1, &first, upper, LEAVES_MAX)
                    {
                        let first = upper.key(0).to_vec();
                        self.root.insert(parent_position + 1, &first, upper, usize::MAX);
                    }
                }
                None
            }
        }
    }

    /// Returns the keys of a range, starting after `after` if it is set.
    pub(crate) fn range<'a, K: AsRef<[u8]>>(
        &'a self,
        range: &'a KeyRange<K>,
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (Key<'a>, &'a History)> {
        self.spans(range, after).flat_map(|span| {
            span.histories.iter().enumerate().map(move |(at, history)| (span.key(at), history))
        })
    }

    /// Returns the same keys as [`range`](Self::range), a leaf at a time.
    pub(crate) fn spans<'a, K: AsRef<[u8]>>(
        &'a self,
        range: &'a KeyRange<K>,
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = Span<'a>> {
        let start = after.unwrap_or_else(|| range.start.as_ref());
        let first = self.position(start);
        let last = match &range.end {
            End::Single => first,
            End::Before(end) => self.position(end.as_ref()),
            End::Open => (usize::MAX, usize::MAX),
        };
        let leaves = self.leaves(first).take_while(move |(position, _)| *position <= last);
        leaves.map(move |(position, leaf)| {
            let found = if position == first { leaf.search(start) } else { Err(0) };
            let from = found.map_or_else(|next| next, |found| found + usize::from(after.is_some()));
            let end = match &range.end {
                End::Single => found.map_or(0, |found| found + 1),
                End::Before(end) if position == last => {
                    leaf.search(end.as_ref()).unwrap_or_else(|next| next)
                }
                End::Before(_) | End::Open => leaf.len(),
            };
            Span { leaf, from, histories: leaf.items.get(from..end).unwrap_or_default() }
        })
    }

    /// Returns the leaves from one on, with their positions.
    fn leaves(&self, from: (usize, usize)) -> impl Iterator<Item = ((usize, usize), &Leaf)> {
        let parents = self.root.items.iter().enumerate().skip(from.0);
        parents.flat_map(move |(parent_position, parent)| {
            let first = if parent_position == from.0 { from.1 } else { 0 };
            let leaves = parent.items.iter().enumerate().skip(first);
            leaves.map(move |(position, leaf)| ((parent_position, position), leaf))
        })
    }

    /// Looks at up to `count_max` keys, the first of which is `from`, and removes up to as many
    /// versions of each. Returns the key to go on with, or `None` at the end.
    pub(crate) fn compact(
        &mut self,
        main: i64,
        from: &[u8],
        count_max: usize,
        mut remove: impl FnMut(Revision, bool),
    ) -> Option<Vec<u8>> {
        let (first_parent, mut leaf_position) = self.position(from);
        let mut count = 0;
        for parent in &mut self.root.items[first_parent..] {
            while let Some(leaf) = parent.items.get_mut(leaf_position) {
                let mut position = leaf.search(from).unwrap_or_else(|next| next);
                while position < leaf.len() {
                    let mut left = Left::More;
                    if count < count_max {
                        count += 1;
                        left =
                            leaf.items[position].compact(main, count_max, |revision, deleted| {
                                count += 1;
                                remove(revision, deleted);
                            });
                    }
                    match left {
                        Left::Visible => position += 1,
                        Left::Nothing => leaf.remove(position),
                        Left::More => return Some(leaf.key(position).to_vec()),
                    }
                }
                // Lower keys belong into the first leaf, so it must stay.
                if leaf.len() == 0 && leaf_position > 0 {
                    parent.remove(leaf_position);
                } else {
                    leaf_position += 1;
                }
            }
            leaf_position = 0;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn version(main: i64, deleted: bool) -> Version {
        let revision = Revision { main, sub: 0 };
        let latest = Latest { create_revision: main, mod_revision: main, version: 1, lease: 0 };
        if deleted { Version::deleted(revision) } else { Version { revision, latest, crc: 0 } }
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        // Few different bytes, so that keys have prefixes in common.
        let letters = prop::collection::vec(prop::sample::select(b"\0ab\xff".to_vec()), 0..8);
        // Each `b` is repeated, so that some keys differ only after their first 8 bytes.
        let widen = |letter| vec![letter; if letter == b'b' { 7 } else { 1 }];
        letters.prop_map(move |letters| letters.into_iter().flat_map(widen).collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..Default::default() })]

        #[test]
        fn has_the_same_keys_as_a_map(
            changes in prop::collection::vec((key(), prop::bool::weighted(0.3)), 0..2000),
            ranges in prop::collection::vec((key(), key(), prop::option::of(key())), 20),
            count_max in 1..50_usize,
            is_sorted: bool,
        ) {
            let (mut index, mut map) = (Index::default(), BTreeMap::new());
            let mut changes = changes;
            if is_sorted {
                changes.sort();
            }
            for (main, (key, deleted)) in (1..).zip(&changes) {
                index.update(key, |_| version(main, *deleted));
                map.insert(key.clone(), (main, *deleted));
            }
            let last = changes.len() as i64;
            for pass in 0..2 {
                let live = map.values().filter(|(_, deleted)| !deleted).count();
                prop_assert_eq!(index.live_keys, live as u64);
                for (start, end, after) in &ranges {
                    let range = KeyRange::new(start, end);
                    let after = after.as_deref().filter(|after| range.contains(after));
                    let found = index.range(&range, after);
                    let found: Vec<_> = found.map(|(key, history)| (key.to_vec(), history.clone())).collect();
                    let expected = map.iter().filter(|(key, _)| range.contains(key));
                    let expected = expected.filter(|(key, _)| after.is_none_or(|after| &key[..] > after));
                    let keys: Vec<_> = expected.map(|(key, _)| key).collect();
                    prop_assert!(found.iter().map(|(key, _)| key).eq(keys));
                    for (key, history) in found {
                        prop_assert_eq!(index.get(&key), Some(&history));
                        let (main, deleted) = map[&key];
                        let found = history.at(last).map(|visible| visible.revision.main);
                        prop_assert_eq!(found, (!deleted).then_some(main));
                    }
                }
                if pass == 0 {
                    let (mut from, mut removed) = (Some(Vec::new()), 0);
                    while let Some(next) = from {
                        let before = removed;
                        from = index.compact(last + 1, &next, count_max, |_, _| removed += 1);
                        prop_assert!(removed - before <= 2 * count_max);
                    }
                    map.retain(|_, (_, deleted)| !*deleted);
                    prop_assert_eq!(removed, changes.len() - map.len());
                }
            }
        }
    }
}
