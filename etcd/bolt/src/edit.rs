//! Writing the changed nodes of a commit to free pages.
//!
//! The editor changes a tree level by level, from the leaves up. It merges the changes of a level
//! into the nodes that they belong to, and writes these nodes to new pages. The new and the removed
//! nodes are the changes of the next level. The old pages stay as they are, so readers and the last
//! commit can still use them.

use crate::Error;
use crate::batch::{Action, Change};
use crate::page::{self, Content, HEADER_BYTES, Item, Page};
use crate::space::{Run, Space};
use crate::store::Store;
use crate::tree::{Cursor, Tree};
use std::iter::Peekable;

/// Writes the buffer when it has this size, which fits into the processor's cache.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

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
struct Group {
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

    /// Changes a tree. Returns the new root page.
    pub(crate) fn change_tree(
        &mut self,
        tree: &Tree,
        mut changes: Vec<Change>,
    ) -> Result<u64, Error> {
        for level in 0..tree.levels {
            sort(&mut changes);
            changes = self.change_level(tree, level, changes)?;
        }
        sort(&mut changes);
        let mut root = Group::default();
        root.merge(&tree.root, &mut changes.into_iter().peekable(), None)?;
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
        let mut changes = changes.into_iter().peekable();
        while let Some(Change { key, .. }) = changes.peek() {
            let mut group = Group::default();
            let first = Cursor::seek(store, tree, level, Some(key))?;
            let mut cursor = first.clone();
            loop {
                let node = self.remove(tree, &cursor, &mut above)?;
                group.merge(&node, &mut changes, cursor.end())?;
                let is_small = group.is_small(level, store.page_bytes);
                if !is_small && changes.peek().is_none() {
                    break;
                }
                if !cursor.step(store, tree, true)? {
                    let mut before = first;
                    if is_small && before.step(store, tree, false)? {
                        let node = self.remove(tree, &before, &mut above)?;
                        group.items.splice(..0, (0..node.count).map(|index| node.item(index)));
                    }
                    break;
                }
                let is_next = changes.peek().is_some_and(|change| cursor.covers(&change.key));
                if !is_small && !is_next {
                    break;
                }
            }
            if !group.items.is_empty() {
                let nodes = self.write_nodes(&group.items, group.is_append && !group.has_shrunk)?;
                let put = |node: Item| Change { key: node.key, action: Action::Put(node.content) };
                above.extend(nodes.into_iter().map(put));
            }
        }
        Ok(above)
    }

    /// Returns a node below the root, and removes it from its parent.
    fn remove(
        &mut self,
        tree: &Tree,
        cursor: &Cursor,
        above: &mut Vec<Change>,
    ) -> Result<Page, Error> {
        let node = cursor.node(self.store, tree)?;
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
        let page_bytes = self.store.page_bytes;
        let mut parents = Vec::new();
        let mut start = 0;
        for end in split(items, page_bytes - HEADER_BYTES, is_append) {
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
            let buffered = self.buffer.len() / page_bytes;
            if id != self.buffer_page + buffered as u64 || self.buffer.len() >= BUFFER_BYTES {
                self.flush()?;
                self.buffer_page = id;
            }
            let end = self.buffer.len() + pages * page_bytes;
            page::write_node(self.buffer, id, count - 1, node);
            self.buffer.resize(end, 0);
            let key = node.first().map(|item| item.key.clone()).unwrap_or_default();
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
/// Each node has up to `capacity` bytes, or the fewest items that it may have. If keys are only
/// appended, full nodes save space. Otherwise the last two nodes are made equally large.
fn split(items: &[Item], capacity: usize, is_append: bool) -> Vec<usize> {
    let is_branch = matches!(items.first(), Some(Item { content: Content::Child(_), .. }));
    let items_min = if is_branch { 2 } else { 1 };
    let (mut ends, mut start, mut bytes, mut last_bytes) = (Vec::new(), 0, 0, 0);
    for (index, item) in items.iter().enumerate() {
        let has_enough = index - start >= items_min && items.len() - index >= items_min;
        if has_enough && bytes + item.size() > capacity {
            ends.push(index);
            (start, last_bytes, bytes) = (index, bytes, 0);
        }
        bytes += item.size();
    }
    if let (false, Some(end)) = (is_append, ends.pop()) {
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

impl Group {
    /// Appends the items of a node, with the changes of keys before `end`.
    fn merge(
        &mut self,
        node: &Page,
        changes: &mut Peekable<impl Iterator<Item = Change>>,
        end: Option<&[u8]>,
    ) -> Result<(), Error> {
        let mut index = 0;
        while let Some(change) = changes.next_if(|change| end.is_none_or(|end| change.key < end)) {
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
