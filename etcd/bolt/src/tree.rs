//! Finding nodes in a tree.

use crate::Error;
use crate::page::{Content, HEADER_BYTES, Page, u64_at};
use crate::store::{OnMiss, Store};
use bytes::Bytes;

/// No valid tree is higher, because a branch has at least two children.
const LEVELS_MAX: usize = 64;

/// A tree of one commit.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    pub(crate) root: Page,
    /// How many levels are above the leaves.
    pub(crate) levels: usize,
    /// The first page after those that the tree may use.
    pub(crate) end: u64,
    /// What a cursor does if a node is not in memory.
    pub(crate) on_miss: OnMiss,
}

impl Tree {
    /// Opens the tree with this root.
    pub(crate) fn open(store: &Store, root: Page, end: u64) -> Result<Self, Error> {
        Self::open_checked(store, root, end, |_| Ok(()))
    }

    /// Opens the tree with this root. Calls `check` before it reads another page.
    pub(crate) fn open_checked(
        store: &Store,
        root: Page,
        end: u64,
        check: impl Fn(u64) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let (mut levels, mut page) = (0, root.clone());
        while !page.is_leaf {
            if levels == LEVELS_MAX || page.count == 0 {
                let problem = "a branch without leaves";
                return Err(Error::InvalidPage { page: page.id, problem });
            }
            let child = page.child(0);
            check(child)?;
            levels += 1;
            // The leaf may be large.
            if store.is_leaf(child, end)? {
                break;
            }
            page = store.page(child, end)?;
        }
        Ok(Self { root, levels, end, on_miss: OnMiss::Wait })
    }

    /// Returns the leaf that has a key or would have it.
    pub(crate) fn leaf(&self, store: &Store, key: &[u8]) -> Result<Page, Error> {
        Cursor::seek(store, self, 0, key)?.node(store, self)
    }

    /// Returns what a key stands for.
    pub(crate) fn get(&self, store: &Store, key: &[u8]) -> Result<Option<Content>, Error> {
        Ok(self.leaf(store, key)?.get(key))
    }
}

/// A position in a tree: a node at one level, which is not read yet.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    level: usize,
    /// The branches above the node, from the root, with the index of the child.
    path: Vec<(Page, usize)>,
}

impl Cursor {
    /// Finds the node that has `key` or would have it.
    pub(crate) fn seek(
        store: &Store,
        tree: &Tree,
        level: usize,
        key: &[u8],
    ) -> Result<Self, Error> {
        let mut cursor = Self { level, path: Vec::with_capacity(tree.levels - level) };
        while cursor.path.len() < tree.levels - level {
            let page = cursor.node(store, tree)?;
            let index = page.child_index(key);
            cursor.path.push((page, index));
        }
        Ok(cursor)
    }

    /// Reads the node.
    pub(crate) fn node(&self, store: &Store, tree: &Tree) -> Result<Page, Error> {
        let Some(id) = self.page() else { return Ok(tree.root.clone()) };
        self.check_level(tree, store.page_or(id, tree.end, tree.on_miss)?)
    }

    /// Reads the node, and does not put it into the cache.
    pub(crate) fn node_once(&self, store: &Store, tree: &Tree) -> Result<Page, Error> {
        let Some(id) = self.page() else { return Ok(tree.root.clone()) };
        self.check_level(tree, store.page_once(id, tree.end, tree.on_miss)?)
    }

    /// Returns the page of the node, unless it is the root.
    pub(crate) fn page(&self) -> Option<u64> {
        self.next_pages().next()
    }

    /// Returns the page of the node, and those of the next nodes with the same parent. The root has none.
    pub(crate) fn next_pages(&self) -> impl Iterator<Item = u64> {
        let parent = self.path.last().into_iter();
        parent.flat_map(|(parent, index)| (*index..parent.count).map(|index| parent.child(index)))
    }

    /// Returns the node, unless it belongs to another level than the cursor.
    pub(crate) fn check_level(&self, tree: &Tree, page: Page) -> Result<Page, Error> {
        let is_leaf = self.path.len() == tree.levels;
        if page.is_leaf != is_leaf || (page.count == 0 && !is_leaf) {
            return Err(Error::InvalidPage { page: page.id, problem: "at the wrong level" });
        }
        Ok(page)
    }

    /// Moves to the next node of the level, or to the previous one. Returns false if there is none.
    pub(crate) fn step(
        &mut self,
        store: &Store,
        tree: &Tree,
        forward: bool,
    ) -> Result<bool, Error> {
        let can_move = |(page, index): &(Page, usize)| {
            if forward { index + 1 < page.count } else { *index > 0 }
        };
        let Some(turn) = self.path.iter().rposition(can_move) else { return Ok(false) };
        self.path.truncate(turn + 1);
        let index = &mut self.path[turn].1;
        *index = if forward { *index + 1 } else { *index - 1 };
        while self.path.len() < tree.levels - self.level {
            let page = self.node(store, tree)?;
            let index = if forward { 0 } else { page.count - 1 };
            self.path.push((page, index));
        }
        Ok(true)
    }

    /// Returns the pages of the branches above the node.
    pub(crate) fn branches(&self) -> impl Iterator<Item = u64> {
        self.path.iter().map(|(branch, _)| branch.id)
    }

    /// Returns the parent of the node, if the node is its first child.
    pub(crate) fn begun_parent(&self) -> Option<&Page> {
        self.path.last().filter(|(_, index)| *index == 0).map(|(parent, _)| parent)
    }

    /// Returns the key of the node in its parent. The root has none.
    pub(crate) fn key(&self) -> Option<Bytes> {
        self.path.last().map(|(parent, index)| parent.shared_key(*index))
    }

    /// Returns whether the node has `key` or would have it. The key must not be before the node.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.end().is_none_or(|end| key < end)
    }

    /// Returns the leaf of the cursor, unless it has keys that a search would not find there.
    pub(crate) fn check_keys(&self, leaf: Page) -> Result<Page, Error> {
        let Some(last) = leaf.count.checked_sub(1) else { return Ok(leaf) };
        let start = self.path.last().map_or(&[][..], |(parent, index)| parent.key(*index));
        if leaf.key(0) < start || !self.covers(leaf.key(last)) {
            let problem = "keys that belong to another page";
            return Err(Error::InvalidPage { page: leaf.id, problem });
        }
        Ok(leaf)
    }

    /// Returns the first key that belongs to the next node, if there is one.
    pub(crate) fn end(&self) -> Option<&[u8]> {
        let mut parents = self.path.iter().rev();
        let (page, index) = parents.find(|(page, index)| index + 1 < page.count)?;
        Some(page.key(index + 1))
    }
}

/// Where the root page of a bucket is.
pub(crate) enum Root {
    At(u64),
    /// The root of a small bucket follows the header.
    Inline(Page),
}

impl Root {
    /// Reads the header of a bucket: the number of the root page or 0, and a sequence number.
    pub(crate) fn read(header: &Bytes) -> Result<Self, Error> {
        let invalid = Error::InvalidPage { page: 0, problem: "an invalid header of a bucket" };
        if header.len() < BUCKET_BYTES {
            return Err(invalid);
        }
        let id = u64_at(header, 0);
        if id != 0 {
            return Ok(Self::At(id));
        }
        if header.len() < BUCKET_BYTES + HEADER_BYTES {
            return Err(invalid);
        }
        let root = Page::new(header.slice(BUCKET_BYTES..), 0)?;
        // Such a page refers to no other page.
        let is_value = |index| matches!(root.content(index), Content::Value(_));
        if (0..root.count).all(is_value) { Ok(Self::Inline(root)) } else { Err(invalid) }
    }
}

/// Opens the tree of a bucket.
pub(crate) fn open_bucket(store: &Store, header: &Bytes, end: u64) -> Result<Tree, Error> {
    let root = match Root::read(header)? {
        Root::At(id) => store.page(id, end)?,
        Root::Inline(page) => page,
    };
    Tree::open(store, root, end)
}

/// Returns the header of a bucket whose root is in a page of its own.
pub(crate) fn bucket_header(root: u64, sequence: u64) -> Content {
    Content::Bucket([root.to_le_bytes(), sequence.to_le_bytes()].concat().into())
}

/// The size of a bucket's header.
pub(crate) const BUCKET_BYTES: usize = 16;
