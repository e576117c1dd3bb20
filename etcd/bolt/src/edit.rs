//! Writing the changed nodes of a commit to free pages.
//!
//! The editor changes a tree level by level, from the leaves up. It merges the changes of a level
//! into the nodes that they belong to, and writes these nodes to new pages. The new and the removed
//! nodes are the changes of the next level. The old pages stay as they are, so readers and the last
//! commit can still use them.

use crate::Error;
use crate::batch::{Action, Change};
use crate::page::{self, Content, HEADER_BYTES, Item, Page, SHARED_LEAF_BYTES_MAX};
use crate::space::{Run, Space};
use crate::store::{LargeLeaf, Store};
use crate::tree::{Cursor, Tree};
use bytes::Bytes;
use std::vec::IntoIter;

/// How much memory the buffer keeps between two commits.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

/// A stretch of leaves ends at this size, because it keeps its old pages in memory.
const STRETCH_BYTES_MAX: usize = 256 << 10;

/// The editor writes its buffer at this size. Linux caches the pages of one write as a unit, and counts the unit
/// as dirty when a later commit uses one of them again.
const WRITE_BYTES: usize = 32 << 10;

/// The changes of one commit.
#[derive(Debug)]
pub(crate) struct Editor<'a> {
    store: &'a Store,
    space: &'a mut Space,
    /// The pages that this commit writes.
    pub(crate) written: Vec<Run>,
    /// The pages that only earlier commits use.
    pub(crate) freed: Vec<Run>,
    /// The next pages to write, which are in a row.
    buffer: &'a mut Vec<u8>,
    /// The first page of the buffer.
    buffer_page: u64,
}

/// The items of neighbouring nodes that are written again.
#[derive(Default)]
struct Stretch {
    items: Vec<Item>,
    /// The size of the items in a page.
    bytes: usize,
    /// Whether an item was removed.
    has_shrunk: bool,
    /// Whether the last change came after all other keys of the tree.
    is_append: bool,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(store: &'a Store, space: &'a mut Space, buffer: &'a mut Vec<u8>) -> Self {
        buffer.clear();
        let (written, freed) = (Vec::new(), Vec::new());
        Self { store, space, written, freed, buffer, buffer_page: 0 }
    }

    pub(crate) fn space(&self) -> &Space {
        self.space
    }

    /// Changes a tree. Returns the new root page.
    pub(crate) fn change_tree(&mut self, tree: &Tree, changes: Vec<Change>) -> Result<u64, Error> {
        self.change_from_level(tree, 0, changes)
    }

    /// Changes the nodes of the level `first`, and those above them. Returns the new root page.
    pub(crate) fn change_from_level(
        &mut self,
        tree: &Tree,
        first: usize,
        mut changes: Vec<Change>,
    ) -> Result<u64, Error> {
        for level in first..tree.levels {
            sort(&mut changes);
            changes = self.change_level(tree, level, changes)?;
        }
        sort(&mut changes);
        let mut root = Stretch::default();
        root.merge(&tree.root, &mut changes.into_iter(), None)?;
        self.free(&tree.root);
        let mut items = root.items;
        loop {
            if let [Item { content: Content::Child(root), .. }] = items[..] {
                return Ok(root);
            }
            items = self.write_nodes(&items, root.is_append)?;
        }
    }

    /// Changes the nodes of a level below the root. Returns the changes of the level above.
    fn change_level(
        &mut self,
        tree: &Tree,
        level: usize,
        changes: Vec<Change>,
    ) -> Result<Vec<Change>, Error> {
        let (store, mut above) = (self.store, Vec::new());
        let mut changes = changes.into_iter();
        // The page of the last node that was changed.
        let mut done = None;
        // A large leaf joins no stretch, because its value would be read and written for nothing.
        let is_large = |at: &Cursor| level == 0 && at.page().is_some_and(|id| store.is_large(id));
        while let Some(Change { key, .. }) = changes.as_slice().first() {
            let mut stretch = Stretch::default();
            let first = Cursor::seek(store, tree, level, key)?;
            if level == 0 && self.change_large_leaf(tree, &first, &mut changes, &mut above)? {
                done = first.page();
                continue;
            }
            let mut cursor = first.clone();
            loop {
                let node = self.remove(tree, &cursor, &mut above)?;
                stretch.merge(&node, &mut changes, cursor.end())?;
                let (is_small, page) = (stretch.is_small(level, store.page_bytes), cursor.page());
                if !is_small && changes.as_slice().is_empty() {
                    break;
                }
                if !cursor.step(store, tree, true)? {
                    let mut before = first;
                    if is_small
                        && before.step(store, tree, false)?
                        && before.page() != done
                        && !is_large(&before)
                    {
                        let node = self.remove(tree, &before, &mut above)?;
                        stretch.items.splice(..0, (0..node.count).map(|index| node.item(index)));
                    }
                    break;
                }
                let is_next = changes.as_slice().first().is_some_and(|it| cursor.covers(&it.key));
                // Only stretches of leaves end early. A branch with one child must be able to join its neighbour.
                let is_full = level == 0 && stretch.bytes >= STRETCH_BYTES_MAX;
                if is_large(&cursor) || !is_small && (!is_next || is_full) {
                    done = page;
                    break;
                }
            }
            self.write_stretch(&stretch, &mut above)?;
        }
        Ok(above)
    }

    /// Makes the changes of a leaf with one large value, without reading that value or writing it again.
    ///
    /// Returns false and changes nothing if the leaf is of another kind, has to move, or gets a lower key.
    fn change_large_leaf(
        &mut self,
        tree: &Tree,
        cursor: &Cursor,
        changes: &mut IntoIter<Change>,
        above: &mut Vec<Change>,
    ) -> Result<bool, Error> {
        let Some(id) = cursor.page() else { return Ok(false) };
        let Some(LargeLeaf { key, pages, .. }) = self.store.large_leaf(id, tree.end)? else {
            return Ok(false);
        };
        let own = || changes.as_slice().iter().take_while(|change| cursor.covers(&change.key));
        if own().any(|change| change.key < key || matches!(change.action, Action::Move)) {
            return Ok(false);
        }
        if own().any(|change| change.key == key) {
            self.freed.push(pages);
            above.extend(cursor.key().map(|key| Change { key, action: Action::Delete }));
        }
        let mut stretch = Stretch::default();
        stretch.merge(&Page::empty(), changes, cursor.end())?;
        self.write_stretch(&stretch, above)?;
        Ok(true)
    }

    /// Writes the items of a stretch to new nodes, and adds these to their parent.
    fn write_stretch(&mut self, stretch: &Stretch, above: &mut Vec<Change>) -> Result<(), Error> {
        if !stretch.items.is_empty() {
            let nodes =
                self.write_nodes(&stretch.items, stretch.is_append && !stretch.has_shrunk)?;
            above.extend(nodes.into_iter().map(put));
        }
        Ok(())
    }

    /// Replaces leaves, each with its key in the parent, by new ones that end at `ends` in `items`.
    pub(crate) fn replace_leaves(
        &mut self,
        leaves: &[(Bytes, Page)],
        items: &[Item],
        ends: &[usize],
        above: &mut Vec<Change>,
    ) -> Result<(), Error> {
        for (key, leaf) in leaves {
            self.free(leaf);
            above.push(Change { key: key.clone(), action: Action::Delete });
        }
        if !items.is_empty() {
            above.extend(self.write_split(items, ends)?.into_iter().map(put));
        }
        Ok(())
    }

    /// Returns a node below the root, and removes it from its parent.
    fn remove(
        &mut self,
        tree: &Tree,
        cursor: &Cursor,
        above: &mut Vec<Change>,
    ) -> Result<Page, Error> {
        let node = cursor.node_once(self.store, tree)?;
        self.free(&node);
        above.extend(cursor.key().map(|key| Change { key, action: Action::Delete }));
        Ok(node)
    }

    fn free(&mut self, node: &Page) {
        // The root of a small bucket may be inside of the bucket's header.
        if node.pages > 0 {
            self.freed.push((node.id, node.pages));
        }
    }

    /// Writes items to new nodes. Returns the items of their parent.
    fn write_nodes(&mut self, items: &[Item], is_append: bool) -> Result<Vec<Item>, Error> {
        // The only branch of its level would have one child. The child takes its place, up to the
        // root. bbolt panics if it finds a branch with one child.
        if let [Item { content: Content::Child(_), .. }] = items {
            return Ok(items.to_vec());
        }
        self.write_split(items, &split(items, self.store.page_bytes, is_append))
    }

    /// Writes items to new nodes that end at `ends`. Returns the items of their parent.
    fn write_split(&mut self, items: &[Item], ends: &[usize]) -> Result<Vec<Item>, Error> {
        let page_bytes = self.store.page_bytes;
        let mut parents = Vec::new();
        let mut start = 0;
        for &end in ends {
            let node = &items[start..end];
            start = end;
            debug_assert!(
                node.len() != 1 || !matches!(node[0].content, Content::Child(_)),
                "a branch has at least two children"
            );
            let bytes = HEADER_BYTES + node.iter().map(Item::size).sum::<usize>();
            let pages = bytes.div_ceil(page_bytes);
            let count = u32::try_from(pages).expect("a node has less than 2^32 pages");
            let id = self.space.allocate(count);
            self.written.push((id, count));
            self.store.forget(id, count);
            self.store.lengths.add((id, count));
            let buffered = self.buffer.len() / page_bytes;
            if id != self.buffer_page + buffered as u64 || self.buffer.len() >= WRITE_BYTES {
                self.flush()?;
                self.buffer_page = id;
            }
            let end = self.buffer.len() + pages * page_bytes;
            page::write_node(self.buffer, id, count - 1, node);
            self.buffer.resize(end, 0);
            // The key must not keep the old page in memory until the end of the commit.
            let key = Bytes::copy_from_slice(node.first().map_or(&[], |item| &item.key));
            parents.push(Item { key, content: Content::Child(id) });
        }
        Ok(parents)
    }

    /// Writes the buffered pages to the file.
    pub(crate) fn flush(&mut self) -> Result<(), Error> {
        if !self.buffer.is_empty() {
            self.store.write(self.buffer_page, self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }
}

/// Returns the change that adds a node to its parent.
fn put(node: Item) -> Change {
    Change { key: node.key, action: Action::Put(node.content) }
}

/// Sorts the changes by key, and keeps the last change of each key. Moves do not count.
fn sort(changes: &mut Vec<Change>) {
    changes.sort_by(|one, other| one.key.cmp(&other.key));
    changes.dedup_by(|later, earlier| {
        let is_same = later.key == earlier.key;
        if is_same && !matches!(later.action, Action::Move) {
            std::mem::swap(later, earlier);
        }
        is_same
    });
}

/// Splits items into nodes. Returns the end of each node. Without items there is one empty node.
///
/// A node takes the fewest pages that it can. But a leaf whose pages would be more than a third empty takes
/// further items, so that a value of 4 KiB does not take 8 KiB. If keys are only appended, full nodes save space.
/// Otherwise the last two nodes are made equally large.
pub(crate) fn split(items: &[Item], page_bytes: usize, is_append: bool) -> Vec<usize> {
    let is_branch = matches!(items.first(), Some(Item { content: Content::Child(_), .. }));
    let items_min = if is_branch { 2 } else { 1 };
    let (mut ends, mut start, mut bytes, mut last_bytes) = (Vec::new(), 0, 0, 0);
    for (index, item) in items.iter().enumerate() {
        let has_enough = index - start >= items_min && items.len() - index >= items_min;
        let room = (HEADER_BYTES + bytes).next_multiple_of(page_bytes);
        let joined = HEADER_BYTES + bytes + item.size();
        let is_sparse = !is_branch && 3 * (HEADER_BYTES + bytes) < 2 * room;
        let fits = joined <= page_bytes
            || !is_branch && joined <= SHARED_LEAF_BYTES_MAX && (joined <= room || is_sparse);
        if has_enough && !fits {
            ends.push(index);
            (start, last_bytes, bytes) = (index, bytes, 0);
        }
        bytes += item.size();
    }
    if let Some(end) = ends.pop_if(|_| !is_append && HEADER_BYTES + last_bytes <= page_bytes) {
        let first = ends.last().copied().unwrap_or_default();
        let mut end = end;
        while end - first > items_min {
            let size = items[end - 1].size();
            if bytes + size > last_bytes - size {
                break;
            }
            (end, bytes, last_bytes) = (end - 1, bytes + size, last_bytes - size);
        }
        ends.push(end);
    }
    ends.push(items.len());
    ends
}

impl Stretch {
    /// Appends the items of a node, with the changes of keys before `end`.
    fn merge(
        &mut self,
        node: &Page,
        changes: &mut IntoIter<Change>,
        end: Option<&[u8]>,
    ) -> Result<(), Error> {
        let mut index = 0;
        let own = changes.as_slice().iter().take_while(|it| end.is_none_or(|end| it.key < end));
        let count = own.count();
        for change in changes.take(count) {
            while index < node.count && node.key(index) < &change.key[..] {
                self.push(node.item(index));
                index += 1;
            }
            let is_known = index < node.count && node.key(index) == change.key;
            let is_bucket = is_known && matches!(node.content(index), Content::Bucket(_));
            match change.action {
                Action::Move => continue,
                Action::Put(Content::Value(_)) | Action::Delete if is_bucket => {
                    return Err(Error::IsBucket(change.key));
                }
                Action::Put(content) => self.push(Item { key: change.key, content }),
                Action::Delete => self.has_shrunk |= is_known,
            }
            index += usize::from(is_known);
        }
        self.is_append = end.is_none() && index == node.count;
        (index..node.count).for_each(|index| self.push(node.item(index)));
        Ok(())
    }

    fn push(&mut self, item: Item) {
        self.bytes += item.size();
        self.items.push(item);
    }

    /// Returns whether the items must join a neighbour.
    fn is_small(&self, level: usize, page_bytes: usize) -> bool {
        match self.items.len() {
            0 => false,
            // A branch needs two children.
            1 if level > 0 => true,
            _ => self.has_shrunk && self.bytes < page_bytes / 4,
        }
    }
}
