//! Reading pages from the file, through a cache of branch pages.

use crate::lengths::Lengths;
use crate::page::{HEADER_BYTES, Header, LEAF, Page, SHARED_LEAF_BYTES_MAX, only_key};
use crate::space::Run;
use crate::sums::{Sums, UNKNOWN};
use crate::{Error, File, Options};
use bytes::Bytes;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::{fmt, io};

/// The file and its cache.
pub(crate) struct Store {
    pub(crate) file: Box<dyn File>,
    pub(crate) page_bytes: usize,
    /// See [`Options::is_nested`].
    pub(crate) is_nested: bool,
    pub(crate) sums: Sums,
    pub(crate) lengths: Lengths,
    /// The writer locks this to free pages. A reader locks it to check pages that its snapshot does not use.
    pub(crate) reusing: RwLock<()>,
    /// Each page has one slot that it can be in. A page that is loaded replaces the page before it,
    /// but a leaf does not replace a branch, because each lookup reads several branches.
    slots: Vec<Mutex<Option<Page>>>,
    /// A bit for each page at which a node began when the file was opened, and that was not written
    /// since then.
    ///
    /// In a damaged file, the pages of a node may overlap with other nodes. Reading them all would
    /// take much more memory than the file.
    old_nodes: Vec<AtomicU64>,
    /// False once the file has refused [`File::read_cached_at`].
    has_cached_reads: AtomicBool,
}

/// What a read does if a page is not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnMiss {
    /// It waits for the disk.
    Wait,
    /// It returns [`Error::NotCached`].
    Fail,
}

/// What the first page of a large leaf says about its only value.
pub(crate) struct LargeLeaf {
    pub(crate) key: Bytes,
    pub(crate) value_bytes: usize,
    pub(crate) pages: Run,
}

impl Store {
    pub(crate) fn new(
        file: Box<dyn File>,
        page_bytes: usize,
        page_count: u64,
        options: &Options,
    ) -> Self {
        let slots = (options.cache_bytes / page_bytes).max(1);
        let slots = (0..slots).map(|_| Mutex::default()).collect();
        let old_nodes = (0..page_count.div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        let (sums, has_cached_reads) = (Sums::default(), AtomicBool::new(true));
        Self {
            file,
            page_bytes,
            is_nested: options.is_nested,
            sums,
            lengths: Lengths::default(),
            reusing: RwLock::default(),
            slots,
            old_nodes,
            has_cached_reads,
        }
    }

    /// Returns the page `id` of a tree. `end` is the first page after those that the tree may use.
    pub(crate) fn page(&self, id: u64, end: u64) -> Result<Page, Error> {
        self.page_or(id, end, OnMiss::Wait)
    }

    /// Returns the same as [`page`](Self::page), or does what `on_miss` says.
    pub(crate) fn page_or(&self, id: u64, end: u64, on_miss: OnMiss) -> Result<Page, Error> {
        if let Some(page) = self.cached(id) {
            return Ok(page);
        }
        let page = self.load(id, end, on_miss)?;
        if page.pages == 1 {
            let mut slot = self.slot(id);
            if !page.is_leaf || slot.as_ref().is_none_or(|cached| cached.is_leaf) {
                *slot = Some(page.clone());
            }
        }
        Ok(page)
    }

    /// Returns the same as [`page_or`](Self::page_or), for a page that will not be needed again soon.
    pub(crate) fn page_once(&self, id: u64, end: u64, on_miss: OnMiss) -> Result<Page, Error> {
        self.cached(id).map_or_else(|| self.load(id, end, on_miss), Ok)
    }

    /// Returns whether a node has several pages, and is larger than [`SHARED_LEAF_BYTES_MAX`].
    pub(crate) fn is_large(&self, id: u64) -> bool {
        self.lengths.get(id) as usize > (SHARED_LEAF_BYTES_MAX / self.page_bytes).max(1)
    }

    /// Returns a large leaf with one value. Reads only its first page.
    ///
    /// Returns `None` for any other node, and if a checksum is unknown. A commit needs the checksums to free the pages.
    pub(crate) fn large_leaf(&self, id: u64, end: u64) -> Result<Option<LargeLeaf>, Error> {
        let pages = self.lengths.get(id);
        let is_known = |sums: Vec<u32>| sums.len() == pages as usize && !sums.contains(&UNKNOWN);
        if !self.is_large(id) || !is_known(self.sums.get(id, pages as usize)) {
            return Ok(None);
        }
        let first = self.read(id, self.page_bytes, OnMiss::Wait)?;
        self.check_used(id, &first)?;
        let is_whole = self.checked_header(id, end, &first)?.overflow == pages - 1;
        let leaf = |(key, value_bytes)| LargeLeaf { key, value_bytes, pages: (id, pages) };
        Ok(only_key(&first).filter(|_| is_whole).map(leaf))
    }

    /// Forgets what is known of a node whose pages have become free.
    pub(crate) fn release(&self, node: Run) {
        self.sums.forget(node);
        self.lengths.remove(node);
    }

    fn cached(&self, id: u64) -> Option<Page> {
        self.slot(id).as_ref().filter(|page| page.id == id).cloned()
    }

    /// Returns whether a page is a leaf, without reading all of it.
    pub(crate) fn is_leaf(&self, id: u64, end: u64) -> Result<bool, Error> {
        match self.cached(id) {
            Some(page) => Ok(page.is_leaf),
            None => Ok(self.header(id, end)?.kind == LEAF),
        }
    }

    /// Forgets pages before new ones are written to their place.
    pub(crate) fn forget(&self, first: u64, count: u32) {
        for id in first..first + u64::from(count) {
            if let Some((word, bit)) = self.old_node(id) {
                word.fetch_and(!bit, Relaxed);
            }
            let mut slot = self.slot(id);
            if slot.as_ref().is_some_and(|page| page.id == id) {
                *slot = None;
            }
        }
    }

    /// Records where a node begins in a file that is being opened.
    pub(crate) fn add_old_node(&self, id: u64) {
        if let Some((word, bit)) = self.old_node(id) {
            word.fetch_or(bit, Relaxed);
        }
    }

    /// Returns the word and the bit of a page, if the file had it when it was opened.
    fn old_node(&self, id: u64) -> Option<(&AtomicU64, u64)> {
        let word = usize::try_from(id / 64).ok().and_then(|word| self.old_nodes.get(word))?;
        Some((word, 1 << (id % 64)))
    }

    pub(crate) fn is_old_node(&self, id: u64) -> bool {
        self.old_node(id).is_some_and(|(word, bit)| word.load(Relaxed) & bit != 0)
    }

    /// Reads the header of a page, and checks that the node is inside the file.
    pub(crate) fn header(&self, id: u64, end: u64) -> Result<Header, Error> {
        let mut bytes = [0; HEADER_BYTES];
        let count = self.file.read_at(&mut bytes, id.saturating_mul(self.page_bytes as u64))?;
        self.checked_header(id, end, &bytes[..count])
    }

    fn checked_header(&self, id: u64, end: u64, bytes: &[u8]) -> Result<Header, Error> {
        let invalid = |problem| Err(Error::InvalidPage { page: id, problem });
        if id < 2 || id >= end || bytes.len() < HEADER_BYTES {
            return invalid("outside of the file");
        }
        let header = Header::read(bytes);
        if header.id != id {
            return invalid("the page has the number of another page");
        }
        if u64::from(header.overflow) >= end - id {
            return invalid("the node continues after the end of the file");
        }
        Ok(header)
    }

    fn load(&self, id: u64, end: u64, on_miss: OnMiss) -> Result<Page, Error> {
        let bytes = self.page_bytes.saturating_mul(self.lengths.get(id) as usize);
        self.node_in(self.read(id, bytes, on_miss)?, id, end, on_miss)
    }

    /// Checks and returns the node `id` at the start of `bytes`. Reads the node again if `bytes` is too short.
    pub(crate) fn node_in(
        &self,
        mut bytes: Bytes,
        id: u64,
        end: u64,
        on_miss: OnMiss,
    ) -> Result<Page, Error> {
        if (2..end).contains(&id) {
            self.check_used(id, &bytes[..bytes.len().min(self.page_bytes)])?;
        }
        let header = self.checked_header(id, end, &bytes)?;
        let pages = header.overflow.saturating_add(1);
        self.lengths.confirm((id, pages));
        let node_bytes = self.page_bytes.saturating_mul(pages as usize);
        if pages > 1 {
            if (id + 1..id + u64::from(pages)).any(|page| self.is_old_node(page)) {
                return Err(Error::InvalidPage { page: id, problem: "overlaps with another page" });
            }
            if let Some(further) = bytes.get(self.page_bytes..node_bytes) {
                self.check_used(id + 1, further)?;
            } else {
                bytes = self.read(id, node_bytes, on_miss)?;
                self.check_used(id, &bytes)?;
            }
        }
        if bytes.len() < node_bytes {
            return Err(Error::InvalidPage { page: id, problem: "the file ends inside the page" });
        }
        bytes.truncate(node_bytes);
        Page::new(bytes, pages)
    }

    /// Reads `count` bytes from the start of a page, or fewer at the end of the file.
    pub(crate) fn read(&self, id: u64, count: usize, on_miss: OnMiss) -> Result<Bytes, Error> {
        let offset = id.saturating_mul(self.page_bytes as u64);
        if on_miss == OnMiss::Fail && self.has_cached_reads.load(Relaxed) {
            let mut bytes = vec![0; count];
            match self.file.read_cached_at(&mut bytes, offset) {
                Ok(read) if read == count => return Ok(bytes.into()),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    self.has_cached_reads.store(false, Relaxed);
                }
                // If the file has ended or failed, the read that waits reports it.
                Ok(_) | Err(_) => return Err(Error::NotCached),
            }
        }
        Ok(self.file.read_new_at(count, offset)?.into())
    }

    fn slot(&self, id: u64) -> MutexGuard<'_, Option<Page>> {
        #[allow(clippy::cast_possible_truncation, reason = "the remainder is an index")]
        let slot = (id % self.slots.len() as u64) as usize;
        self.slots[slot].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("file", &self.file).finish_non_exhaustive()
    }
}
