//! Finding the pages that a commit uses.
//!
//! The branches name all pages at which a node begins. Only the header of a leaf tells whether the
//! leaf continues in the pages after it. So opening a database reads all branches, and the headers
//! of the leaves before a gap. That takes a second or less for each 10 GB. A caller that reads all leaves right
//! after opening sees most of these headers anyway. Then [`finish`] reads only the headers that are still unknown.

use crate::Error;
use crate::meta::{Meta, NO_FREE_LIST};
use crate::page::{Content, Page, SHARED_LEAF_BYTES_MAX};
use crate::space::{Run, Space};
use crate::store::Store;
use crate::tree::{Root, Tree};
use crate::warm::Warmer;
use bytes::Bytes;

/// The result of a scan.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) space: Space,
    /// The pages with the list of free pages. No later commit needs them.
    pub(crate) free_list: Option<Run>,
    /// The first page after the file.
    end: u64,
}

/// A node that was not read yet.
struct Node {
    id: u64,
    /// `None` for the root of a tree.
    level: Option<usize>,
    has_buckets: bool,
    /// The first key that the node may have, and the first one that it may not have.
    start: Bytes,
    end: Option<Bytes>,
}

/// How much a scan reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only branches. The scan then finds only the first page of each leaf.
    Branches,
    /// Only branches. The scan also loads each region of the file that contains a branch into the system's cache.
    BranchesAhead,
    /// Branches, and the headers of leaves.
    Headers,
    /// Branches, and the headers of leaves that may be large. The scan guesses the lengths of the other leaves, so
    /// [`finish`] must follow. It also brings the file into the system's cache in large pieces.
    Guesses,
    /// All pages. The scan checks each of them.
    All,
}

/// Finds the pages that a commit uses.
///
/// Unless it reads all pages, it assumes that buckets have no buckets. It then records the leaves in the
/// store, which checks them when it reads them.
pub(crate) fn scan(store: &Store, meta: &Meta, depth: Depth) -> Result<Scan, Error> {
    let (end, is_full) = (meta.page_count, depth == Depth::All);
    let mut scan = Scan { space: Space::new(), free_list: None, end };
    scan.take(0, 2)?;
    if meta.free_list != NO_FREE_LIST {
        let pages = store.header(meta.free_list, end)?.overflow.saturating_add(1);
        scan.take(meta.free_list, pages)?;
        scan.free_list = Some((meta.free_list, pages));
    }

    let reads_ahead = matches!(depth, Depth::BranchesAhead | Depth::Guesses);
    let mut warmer = reads_ahead.then(|| Warmer::new(store, end));
    let mut warm = |id| {
        if let Some(warmer) = &mut warmer {
            warmer.warm(id);
        }
    };

    // The last node comes first, so a tree is finished before the next one is opened. No page is read
    // for more than one tree, because the pages of finished trees are taken.
    let mut nodes = vec![Node::root(meta.root, true)];
    while let Some(node) = nodes.pop() {
        if !is_full {
            store.add_old_node(node.id);
        }
        scan.take(node.id, 1)?;
        warm(node.id);
        let page = store.page(node.id, end)?;
        let level = match node.level {
            Some(level) => level,
            None => Tree::open_checked(store, page.clone(), end, |id| scan.check_free(id))?.levels,
        };
        node.check(&page, level)?;
        scan.take(node.id + 1, page.pages - 1)?;
        store.lengths.add((node.id, page.pages));
        for index in 0..page.count {
            match page.content(index) {
                Content::Value(_) => {}
                Content::Bucket(header) => {
                    if let Root::At(id) = Root::read(&header)? {
                        nodes.push(Node::root(id, is_full));
                    }
                }
                Content::Child(leaf) if level == 1 && !node.has_buckets => {
                    store.add_old_node(leaf);
                    scan.take(leaf, 1)?;
                }
                Content::Child(id) => nodes.push(Node {
                    id,
                    level: Some(level - 1),
                    has_buckets: node.has_buckets,
                    start: page.shared_key(index),
                    end: if index + 1 < page.count {
                        Some(page.shared_key(index + 1))
                    } else {
                        node.end.clone()
                    },
                }),
            }
        }
    }

    match depth {
        Depth::Headers => scan.take_further_pages(store, |_| true)?,
        Depth::Guesses => scan.guess_lengths(store, warm)?,
        Depth::Branches | Depth::BranchesAhead | Depth::All => {}
    }
    scan.space.rebuild();
    Ok(scan)
}

/// Adds the further pages of the leaves to the result of a scan with [`Depth::Guesses`].
pub(crate) fn finish(store: &Store, space: Space, end: u64) -> Result<Space, Error> {
    let mut scan = Scan { space, free_list: None, end };
    scan.take_further_pages(store, |id| store.lengths.is_guessed(id))?;
    scan.space.rebuild();
    Ok(scan.space)
}

impl Node {
    fn root(id: u64, has_buckets: bool) -> Self {
        Self { id, level: None, has_buckets, start: Bytes::new(), end: None }
    }

    fn check(&self, page: &Page, level: usize) -> Result<(), Error> {
        let problem = if page.is_leaf != (level == 0) {
            "at the wrong level"
        } else if page.count > 0
            && (page.key(0) < &self.start[..]
                || self.end.as_ref().is_some_and(|end| page.key(page.count - 1) >= &end[..]))
        {
            "keys that belong to another page"
        } else {
            return Ok(());
        };
        Err(Error::InvalidPage { page: self.id, problem })
    }
}

impl Scan {
    /// Marks the pages after the first one of each node as used. Reads the header of a node if `is_unknown` returns true.
    fn take_further_pages(
        &mut self,
        store: &Store,
        is_unknown: impl Fn(u64) -> bool,
    ) -> Result<(), Error> {
        for id in (2..self.end.saturating_sub(1)).filter(|&id| store.is_old_node(id)) {
            if self.space.is_used(id + 1) {
                continue;
            }
            if is_unknown(id) {
                self.take_by_header(store, id)?;
            } else {
                self.take(id + 1, store.lengths.get(id) - 1)?;
            }
        }
        Ok(())
    }

    fn take_by_header(&mut self, store: &Store, id: u64) -> Result<(), Error> {
        let overflow = store.header(id, self.end)?.overflow;
        self.take(id + 1, overflow)?;
        store.lengths.confirm((id, overflow + 1));
        store.lengths.add((id, overflow + 1));
        Ok(())
    }

    /// Assumes that a node fills a short gap after it. Reads the headers of the nodes before long gaps.
    fn guess_lengths(&mut self, store: &Store, mut warm: impl FnMut(u64)) -> Result<(), Error> {
        let pages_max = u32::try_from(SHARED_LEAF_BYTES_MAX / store.page_bytes).unwrap_or_default();
        for id in (2..self.end.saturating_sub(1)).filter(|&id| store.is_old_node(id)) {
            warm(id);
            let ends_gap = |page| page >= self.end || self.space.is_used(page);
            match (1..=pages_max.max(1)).find(|pages| ends_gap(id + u64::from(*pages))) {
                Some(1) => {}
                Some(pages) => store.lengths.guess((id, pages)),
                None => self.take_by_header(store, id)?,
            }
        }
        Ok(())
    }

    fn check_free(&self, page: u64) -> Result<(), Error> {
        if self.space.is_used(page) {
            return Err(Error::InvalidPage { page, problem: "used twice" });
        }
        Ok(())
    }

    fn take(&mut self, page: u64, count: u32) -> Result<(), Error> {
        let problem = if page.saturating_add(u64::from(count)) > self.end {
            "outside of the file"
        } else if !self.space.mark(page, count) {
            "used twice"
        } else {
            return Ok(());
        };
        Err(Error::InvalidPage { page, problem })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Seal;
    use crate::page::{Item, write_node};
    use crate::{Database, File, Options};
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const PAGE_BYTES: usize = 1024;

    /// A file in memory that counts the bytes that are read.
    #[derive(Debug)]
    struct Memory {
        bytes: Vec<u8>,
        read: Arc<AtomicUsize>,
    }

    impl File for Memory {
        fn length(&self) -> io::Result<u64> {
            Ok(self.bytes.len() as u64)
        }

        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            let start = self.bytes.len().min(usize::try_from(offset).unwrap_or(usize::MAX));
            let count = buffer.len().min(self.bytes.len() - start);
            buffer[..count].copy_from_slice(&self.bytes[start..start + count]);
            self.read.fetch_add(count, Ordering::Relaxed);
            Ok(count)
        }

        fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
            // Only the newest meta page is written again.
            let start = usize::try_from(offset).map_err(io::Error::other)?;
            assert_eq!(self.bytes[start..start + bytes.len()], *bytes);
            Ok(())
        }

        fn truncate(&self, _length: u64) -> io::Result<()> {
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Writes a file whose pages begin with these nodes. The first one is the root.
    fn file(commit: u64, nodes: &[Vec<Item>]) -> Vec<u8> {
        let mut file = vec![0; 2 * PAGE_BYTES];
        for items in nodes {
            let id = (file.len() / PAGE_BYTES) as u64;
            let bytes = 16 + items.iter().map(Item::size).sum::<usize>();
            let pages = bytes.div_ceil(PAGE_BYTES);
            let end = file.len() + pages * PAGE_BYTES;
            write_node(&mut file, id, u32::try_from(pages).unwrap() - 1, items);
            file.resize(end, 0);
        }
        let page_count = (file.len() / PAGE_BYTES) as u64;
        let free_list = NO_FREE_LIST;
        let (page_bytes, seal) = (1024, Seal::None);
        let meta = Meta { page_bytes, root: 2, sequence: 0, free_list, page_count, commit, seal };
        let (bytes, page) = meta.write();
        let start = if page == 0 { 0 } else { PAGE_BYTES };
        file[start..start + bytes.len()].copy_from_slice(&bytes);
        file
    }

    /// Opens a file in both ways. Returns the errors, and how many bytes were read.
    fn open(bytes: &[u8]) -> (Vec<String>, usize) {
        let read = Arc::new(AtomicUsize::new(0));
        let open = |is_nested| {
            let file = Memory { bytes: bytes.to_vec(), read: read.clone() };
            let options = Options { is_nested, ..Options::default() };
            Database::with_file(Box::new(file), &options).err()
        };
        let errors = [true, false].into_iter().filter_map(open);
        (errors.map(|error| error.to_string()).collect(), read.load(Ordering::Relaxed))
    }

    fn bucket(name: u32, header: Vec<u8>) -> Item {
        let key = Bytes::copy_from_slice(&name.to_be_bytes());
        Item { key, content: Content::Bucket(header.into()) }
    }

    fn header(root: u64) -> Vec<u8> {
        [root.to_le_bytes(), [0; 8]].concat()
    }

    fn large_leaf() -> Vec<Item> {
        let content = Content::Value(vec![0; 1 << 20].into());
        vec![Item { key: Bytes::from_static(b"key"), content }]
    }

    #[test]
    fn refuses_a_branch_inside_of_a_bucket_header() {
        let mut inline = header(0);
        let key = Bytes::from_static(b"key");
        write_node(&mut inline, 0, 0, &[Item { key, content: Content::Child(3) }]);
        let (errors, _) = open(&file(1, &[vec![bucket(0, inline)], large_leaf()]));
        assert_eq!(errors, ["invalid page 0: an invalid header of a bucket"; 2]);
    }

    #[test]
    fn reads_a_page_that_many_buckets_name_only_once() {
        let buckets: Vec<_> = (0..500).map(|name| bucket(name, header(20))).collect();
        let file = file(1, &[buckets, large_leaf()]);
        let (errors, read) = open(&file);
        assert_eq!(errors, ["invalid page 20: used twice"; 2]);
        assert!(read < 8 * file.len(), "{read} bytes read from {}", file.len());
    }

    #[test]
    fn refuses_the_last_commit_numbers() {
        assert!(open(&file(u64::MAX, &[vec![]])).0[0].contains("not a database"));
        assert!(open(&file(7, &[vec![]])).0.is_empty());
    }
}
