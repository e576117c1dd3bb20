//! The pages of a tree.
//!
//! ```text
//! header      id u64 | kind u16 | item count u16 | further pages u32
//! leaf item   flags u32 | position u32 | key length u32 | value length u32
//! branch item position u32 | key length u32 | child page u64
//! data        key 0, value 0, key 1, value 1, ...
//! ```
//!
//! All numbers are little-endian. The items follow the header. A position counts from the start of
//! its item. A node that does not fit into one page continues in the pages after it.

use crate::Error;
use bytes::Bytes;
use std::cmp::Ordering;

pub(crate) const HEADER_BYTES: usize = 16;
/// The size of an item without its key and value.
pub(crate) const ITEM_BYTES: usize = 16;

/// The largest leaf that is written for several values. A reader of one value reads the whole leaf.
///
/// With this limit, a value of 4 KiB takes 6 KiB on disk, as in bbolt. A larger leaf would save space, but slow down reads.
pub(crate) const SHARED_LEAF_BYTES_MAX: usize = 16 << 10;

const BRANCH: u16 = 1;
pub(crate) const LEAF: u16 = 2;
pub(crate) const META: u16 = 4;
/// The flag of a leaf item whose value is a bucket.
const BUCKET: u32 = 1;

/// The header of any page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) kind: u16,
    pub(crate) count: u16,
    /// How many pages the node has after its first one.
    pub(crate) overflow: u32,
}

impl Header {
    /// Reads the header at the start of `bytes`, which must have [`HEADER_BYTES`].
    pub(crate) fn read(bytes: &[u8]) -> Self {
        Self {
            id: u64_at(bytes, 0),
            kind: u16_at(bytes, 8),
            count: u16_at(bytes, 10),
            overflow: u32_at(bytes, 12),
        }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.kind.to_le_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.overflow.to_le_bytes());
    }
}

/// What a key stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Value(Bytes),
    /// The value is the header of a bucket.
    Bucket(Bytes),
    /// The number of the page with the keys from this one on.
    Child(u64),
}

impl Content {
    pub(crate) fn into_value(self) -> Option<Bytes> {
        match self {
            Self::Value(value) => Some(value),
            Self::Bucket(_) | Self::Child(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) key: Bytes,
    pub(crate) content: Content,
}

impl Item {
    /// Returns how many bytes the item takes in a page.
    pub(crate) fn size(&self) -> usize {
        let value = match &self.content {
            Content::Value(value) | Content::Bucket(value) => value.len(),
            Content::Child(_) => 0,
        };
        ITEM_BYTES + self.key.len() + value
    }
}

/// A valid branch or leaf page, with all its further pages.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) id: u64,
    /// How many pages of the file the node takes. None if it is inside the value of a bucket.
    pub(crate) pages: u32,
    pub(crate) is_leaf: bool,
    pub(crate) count: usize,
    bytes: Bytes,
}

impl Page {
    /// Checks `bytes`, which have at least [`HEADER_BYTES`].
    pub(crate) fn new(bytes: Bytes, pages: u32) -> Result<Self, Error> {
        let header = Header::read(&bytes);
        let invalid = |problem| Error::InvalidPage { page: header.id, problem };
        let is_leaf = match header.kind {
            LEAF => true,
            BRANCH => false,
            _ => return Err(invalid("neither a branch nor a leaf")),
        };
        let page = Self { id: header.id, pages, is_leaf, count: usize::from(header.count), bytes };
        let items_end = HEADER_BYTES + page.count * ITEM_BYTES;
        if items_end > page.bytes.len() {
            return Err(invalid("more items than fit"));
        }
        let (mut previous, mut free): (&[u8], _) = (&[], items_end);
        for index in 0..page.count {
            let (start, key_bytes, value_bytes) = page.position(index);
            let end = start.saturating_add(key_bytes).saturating_add(value_bytes);
            // Without overlaps, the items of a page take no more memory than the page.
            if start < free || end > page.bytes.len() {
                return Err(invalid("an item outside of its place"));
            }
            free = end;
            let key = &page.bytes[start..start + key_bytes];
            // The first key must not be empty either.
            if key <= previous {
                return Err(invalid("keys out of order"));
            }
            previous = key;
        }
        Ok(page)
    }

    /// Returns an empty leaf that is not in the file.
    pub(crate) fn empty() -> Self {
        Self { id: 0, pages: 0, is_leaf: true, count: 0, bytes: Bytes::new() }
    }

    /// Returns the start of a key, its length, and the length of its value.
    fn position(&self, index: usize) -> (usize, usize, usize) {
        let item = HEADER_BYTES + index * ITEM_BYTES;
        let number = |at| u32_at(&self.bytes, item + at) as usize;
        if self.is_leaf {
            (item.saturating_add(number(4)), number(8), number(12))
        } else {
            (item.saturating_add(number(0)), number(4), 0)
        }
    }

    pub(crate) fn key(&self, index: usize) -> &[u8] {
        let (start, key_bytes, _) = self.position(index);
        &self.bytes[start..start + key_bytes]
    }

    /// Returns the key without a copy. It keeps the whole page in memory.
    pub(crate) fn shared_key(&self, index: usize) -> Bytes {
        let (start, key_bytes, _) = self.position(index);
        self.bytes.slice(start..start + key_bytes)
    }

    /// Returns the child of a branch page.
    pub(crate) fn child(&self, index: usize) -> u64 {
        u64_at(&self.bytes, HEADER_BYTES + index * ITEM_BYTES + 8)
    }

    /// Returns what a key stands for. It keeps the whole page in memory.
    pub(crate) fn content(&self, index: usize) -> Content {
        if !self.is_leaf {
            return Content::Child(self.child(index));
        }
        let (start, key_bytes, value_bytes) = self.position(index);
        let start = start + key_bytes;
        let value = self.bytes.slice(start..start + value_bytes);
        let flags = u32_at(&self.bytes, HEADER_BYTES + index * ITEM_BYTES);
        if flags & BUCKET == 0 { Content::Value(value) } else { Content::Bucket(value) }
    }

    pub(crate) fn item(&self, index: usize) -> Item {
        Item { key: self.shared_key(index), content: self.content(index) }
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = Item> {
        (0..self.count).map(|index| self.item(index))
    }

    /// Returns the index of a key, or the index at which it would be.
    pub(crate) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            match self.key(middle).cmp(key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Returns what a key stands for, if the page has it.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Content> {
        self.search(key).ok().map(|index| self.content(index))
    }

    /// Returns whether a key is between the first and the last one.
    pub(crate) fn spans(&self, key: &[u8]) -> bool {
        self.count > 0 && self.key(0) <= key && key <= self.key(self.count - 1)
    }

    /// Returns the index of the child that has a key, if any child has it.
    pub(crate) fn child_index(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|index| index.saturating_sub(1))
    }
}

/// Returns the key of a leaf that has one value and nothing else, if the key is in `first_page`. Also returns the
/// length of the value.
pub(crate) fn only_key(first_page: &Bytes) -> Option<(Bytes, usize)> {
    let header = Header::read(first_page.get(..HEADER_BYTES + ITEM_BYTES)?);
    let [flags, position, key_bytes, value_bytes] =
        [0, 4, 8, 12].map(|at| u32_at(first_page, HEADER_BYTES + at));
    let start = HEADER_BYTES.saturating_add(position as usize);
    let end = start.saturating_add(key_bytes as usize);
    let is_valid = (header.kind, header.count, flags) == (LEAF, 1, 0) && end <= first_page.len();
    is_valid.then(|| (first_page.slice(start..end), value_bytes as usize))
}

/// Appends a node. The caller adds zeros up to the end of the last page.
pub(crate) fn write_node(out: &mut Vec<u8>, id: u64, overflow: u32, items: &[Item]) {
    let is_branch = matches!(items.first(), Some(Item { content: Content::Child(_), .. }));
    let kind = if is_branch { BRANCH } else { LEAF };
    let count = u16::try_from(items.len()).expect("a page has less than 64 KiB of items");
    Header { id, kind, count, overflow }.write(out);
    let mut position = items.len() * ITEM_BYTES;
    for item in items {
        let (at, key_bytes) = (to_u32(position), to_u32(item.key.len()));
        let mut put = |numbers: &[u32]| {
            numbers.iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
        };
        match &item.content {
            Content::Child(page) => {
                put(&[at, key_bytes]);
                out.extend_from_slice(&page.to_le_bytes());
            }
            Content::Value(value) => put(&[0, at, key_bytes, to_u32(value.len())]),
            Content::Bucket(value) => put(&[BUCKET, at, key_bytes, to_u32(value.len())]),
        }
        position = position + item.size() - 2 * ITEM_BYTES;
    }
    for item in items {
        out.extend_from_slice(&item.key);
        if let Content::Value(value) | Content::Bucket(value) = &item.content {
            out.extend_from_slice(value);
        }
    }
}

/// Converts a size that was checked when the item was added.
fn to_u32(size: usize) -> u32 {
    u32::try_from(size).expect("a node has less than 4 GiB")
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}
