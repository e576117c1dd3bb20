//! Reading one state of a database.

use crate::Error;
use crate::ahead::Ahead;
use crate::meta::Meta;
use crate::page::{Content, Item, Page};
use crate::scan::{Depth, scan};
use crate::store::{OnMiss, Store};
use crate::tree::{Cursor, Tree, open_bucket};
use bytes::Bytes;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The state after a commit. The writer does not reuse its pages before it is dropped.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) store: Arc<Store>,
    pub(crate) meta: Meta,
    /// The pages that this state uses, and no later one that still exists. Each commit updates the count.
    pub(crate) held_pages: AtomicU64,
}

impl Version {
    pub(crate) fn new(store: Arc<Store>, meta: Meta) -> Arc<Self> {
        Arc::new(Self { store, meta, held_pages: AtomicU64::new(0) })
    }
}

/// The state of a database after one commit. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(crate) version: Arc<Version>,
}

impl Snapshot {
    /// Returns a bucket at the top level, or `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, Error> {
        self.root()?.bucket(name)
    }

    /// Returns the names of the buckets at the top level, in order.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn buckets(&self) -> Result<Vec<Bytes>, Error> {
        self.root()?.buckets()
    }

    /// Reads the whole state, and checks that it is valid, and as it was committed.
    ///
    /// [`Options::is_nested`](crate::Options::is_nested) checks the former when a database is opened.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn check(&self) -> Result<(), Error> {
        let Version { store, meta, .. } = &*self.version;
        let scan = scan(store, meta, Depth::All)?;
        store.check_seal(meta, &scan.space, &scan.free_list).map(drop)
    }

    /// Returns whether this crate has written the last commit. A commit that bbolt has written has no checksums.
    #[must_use]
    pub fn is_sealed(&self) -> bool {
        self.version.meta.seal != crate::meta::Seal::None
    }

    /// Returns the size that the file had after this commit, in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.version.meta.page_count * self.version.store.page_bytes as u64
    }

    /// Returns how many bytes the last commit could not reuse, because they belong to this state.
    ///
    /// A page that several old states use counts only for the newest of them.
    #[must_use]
    pub fn held_bytes(&self) -> u64 {
        self.version.held_pages.load(Ordering::Relaxed) * self.version.store.page_bytes as u64
    }

    /// Returns the number of the commit.
    #[must_use]
    pub fn commit_number(&self) -> u64 {
        self.version.meta.commit
    }

    /// Returns whether both snapshots are of the same open database.
    #[must_use]
    pub fn has_same_file(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.version.store, &other.version.store)
    }

    /// Returns the bucket with the buckets of the top level.
    fn root(&self) -> Result<Bucket, Error> {
        let Version { store, meta, .. } = &*self.version;
        let root = store.page(meta.root, meta.page_count)?;
        let tree = Tree::open(store, root, meta.page_count)?;
        Ok(Bucket { version: self.version.clone(), tree })
    }
}

/// A bucket of a [`Snapshot`]. It keeps the state of the snapshot readable.
#[derive(Clone, Debug)]
pub struct Bucket {
    version: Arc<Version>,
    tree: Tree,
}

impl Bucket {
    /// Returns the value of a key. The value keeps its page in memory.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.tree.get(&self.version.store, key)?.and_then(Content::into_value))
    }

    /// Returns the same bucket for a thread that must not wait for the disk.
    ///
    /// Its [`get`](Self::get), its ranges and its lookups return [`Error::NotCached`] if a page is
    /// neither in the cache of the database nor in that of the system. They still wait if the file
    /// [cannot tell](crate::File::read_cached_at). Opening a bucket inside it may wait too.
    #[must_use]
    pub fn cached_only(mut self) -> Self {
        self.tree.on_miss = OnMiss::Fail;
        self
    }

    /// Returns a [`Lookup`] for several keys.
    #[must_use]
    pub fn into_lookup(self) -> Lookup {
        Lookup { bucket: self, leaf: None }
    }

    /// Returns keys that divide the bucket into parts of about `bytes` each, in order. Reads only branches.
    ///
    /// Several threads can then read a [`range`](Self::range) each.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn dividers(&self, bytes: usize) -> Result<Vec<Bytes>, Error> {
        let (store, tree) = (&self.version.store, &self.tree);
        let mut cursor = Cursor::seek(store, tree, 0, &[])?;
        let (mut dividers, mut part_bytes) = (Vec::new(), 0_usize);
        while let Some(leaf) = cursor.page() {
            let leaf_bytes = store.lengths.get(leaf) as usize * store.page_bytes;
            part_bytes = part_bytes.saturating_add(leaf_bytes);
            if !cursor.step(store, tree, true)? {
                break;
            }
            if part_bytes >= bytes {
                dividers.extend(cursor.key().map(|key| Bytes::copy_from_slice(&key)));
                part_bytes = 0;
            }
        }
        Ok(dividers)
    }

    /// Iterates over the keys and values in a range, in order. Each keeps its page in memory, and up to
    /// 128 KiB of the pages around it.
    #[must_use]
    pub fn range<'a>(&self, range: impl RangeBounds<&'a [u8]>) -> Range {
        let copy = |bound: Bound<&&[u8]>| bound.map(|key| Bytes::copy_from_slice(key));
        Range {
            bucket: self.clone(),
            start: copy(range.start_bound()),
            end: copy(range.end_bound()),
            position: None,
            has_failed: false,
        }
    }

    /// Returns a bucket inside this one, or `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Self>, Error> {
        let Some(Content::Bucket(header)) = self.tree.get(&self.version.store, name)? else {
            return Ok(None);
        };
        let tree = open_bucket(&self.version.store, &header, self.tree.end)?;
        Ok(Some(Self { version: self.version.clone(), tree }))
    }

    /// Returns the names of the buckets inside this one, in order.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn buckets(&self) -> Result<Vec<Bytes>, Error> {
        let (mut range, mut names) = (self.range(..), Vec::new());
        while let Some(Item { key, content }) = range.step()? {
            if let Content::Bucket(_) = content {
                names.push(key);
            }
        }
        Ok(names)
    }
}

/// Finds several keys of a bucket. It reads each page once if the keys are in order.
#[derive(Debug)]
pub struct Lookup {
    bucket: Bucket,
    /// The leaf that had the last key.
    leaf: Option<Page>,
}

impl Lookup {
    /// Returns the value of a key. The value keeps its page in memory.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let leaf = match self.leaf.take() {
            Some(leaf) if leaf.spans(key) => leaf,
            last => {
                // The next leaf then gets the same memory, which is in the processor's cache.
                drop(last);
                self.bucket.tree.leaf(&self.bucket.version.store, key)?
            }
        };
        Ok(self.leaf.insert(leaf).get(key).and_then(Content::into_value))
    }

    /// Returns the length of the value of a key. It seldom reads a large value for that.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn value_bytes(&mut self, key: &[u8]) -> Result<Option<usize>, Error> {
        let (store, tree) = (&self.bucket.version.store, &self.bucket.tree);
        if tree.on_miss == OnMiss::Wait
            && !self.leaf.as_ref().is_some_and(|leaf| leaf.spans(key))
            && let Some(id) = Cursor::seek(store, tree, 0, key)?.page()
            && let Some(leaf) = store.large_leaf(id, tree.end)?
        {
            return Ok((leaf.key == key).then_some(leaf.value_bytes));
        }
        Ok(self.get(key)?.map(|value| value.len()))
    }
}

/// The keys and values of a range. It ends after an error.
#[derive(Debug)]
pub struct Range {
    bucket: Bucket,
    start: Bound<Bytes>,
    end: Bound<Bytes>,
    /// `None` before the first item is read.
    position: Option<Position>,
    has_failed: bool,
}

/// A position before an item of a leaf, or after the last one.
#[derive(Debug)]
struct Position {
    cursor: Cursor,
    leaf: Page,
    index: usize,
    ahead: Ahead,
}

impl Range {
    /// Returns the next value or bucket.
    fn step(&mut self) -> Result<Option<Item>, Error> {
        let (store, tree) = (&self.bucket.version.store, &self.bucket.tree);
        let Position { cursor, leaf, index, ahead } = match &mut self.position {
            Some(position) => position,
            none => none.insert(Position::seek(store, tree, &self.start)?),
        };
        while *index == leaf.count {
            if !cursor.step(store, tree, true)? {
                return Ok(None);
            }
            *leaf = Page::empty();
            *leaf = cursor.check_keys(ahead.leaf(store, tree, cursor)?)?;
            *index = 0;
        }
        let item = leaf.item(*index);
        *index += 1;
        let is_in_range = match &self.end {
            Bound::Included(end) => item.key <= end,
            Bound::Excluded(end) => item.key < end,
            Bound::Unbounded => true,
        };
        Ok(is_in_range.then_some(item))
    }
}

impl Position {
    fn seek(store: &Store, tree: &Tree, start: &Bound<Bytes>) -> Result<Self, Error> {
        let key = match start {
            Bound::Included(key) | Bound::Excluded(key) => &key[..],
            Bound::Unbounded => &[],
        };
        let cursor = Cursor::seek(store, tree, 0, key)?;
        let leaf = cursor.check_keys(cursor.node(store, tree)?)?;
        let index = match leaf.search(key) {
            Ok(index) if matches!(start, Bound::Excluded(_)) => index + 1,
            Ok(index) | Err(index) => index,
        };
        Ok(Self { cursor, leaf, index, ahead: Ahead::default() })
    }
}

impl Iterator for Range {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.has_failed {
            match self.step().transpose()? {
                Ok(Item { key, content: Content::Value(value) }) => return Some(Ok((key, value))),
                Ok(_) => {}
                Err(error) => {
                    self.has_failed = true;
                    return Some(Err(error));
                }
            }
        }
        None
    }
}
