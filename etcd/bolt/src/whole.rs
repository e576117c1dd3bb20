//! Reading the whole file from its start to its end: to copy it, or to find damage.

use crate::meta::{META_BYTES, Meta, NO_FREE_LIST};
use crate::page::Header;
use crate::scan::{Depth, scan};
use crate::snapshot::Version;
use crate::space::Space;
use crate::{Error, Snapshot};
use std::io::{self, Read};

/// How much a [`FileCopy`] reads at a time. No page is larger.
const PART_BYTES: usize = 64 << 10;

impl Snapshot {
    /// Compares about `bytes` of the file with their checksums, from `offset` on. Returns the offset
    /// to go on with, or `None` at the end of the file.
    ///
    /// It [reads the disk itself](crate::File::read_uncached_at), and changes no cache. Call
    /// [`Database::verify`](crate::Database::verify) first, so that each page has a checksum.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn scrub(&self, offset: u64, bytes: usize) -> Result<Option<u64>, Error> {
        let Version { store, meta, .. } = &*self.version;
        let first = offset / store.page_bytes as u64;
        let count = self.version.pages_from(first).min(bytes.div_ceil(store.page_bytes));
        let read = |pages: &mut [u8], offset| store.file.read_uncached_at(pages, offset);
        store.read_checked(first, &mut vec![0; count * store.page_bytes], read)?;
        let next = first + count as u64;
        Ok((next < meta.page_count).then(|| next * store.page_bytes as u64))
    }
}

impl Version {
    /// Returns how many pages the file has from `first` on.
    fn pages_from(&self, first: u64) -> usize {
        self.meta.page_count.saturating_sub(first).try_into().unwrap_or(usize::MAX)
    }
}

/// Reads a whole database file with the state of a [`Snapshot`]. All pages that this state does not use are zeros.
///
/// The copy holds no pages, so its owner can give up the snapshot between two reads.
#[derive(Debug)]
pub struct FileCopy {
    /// The pages before `next_page`, of which `taken` bytes were returned.
    part: Vec<u8>,
    taken: usize,
    next_page: u64,
    /// Marks the first page of each node in the snapshot. It never marks a free page.
    nodes: Space,
    /// The end of the last node that the copy has reached. A node may span several pages, which must not be zeroed.
    node_end: u64,
}

impl FileCopy {
    /// Begins a copy of the file with the state of `snapshot`. It reads all branches, to find the pages of that state.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn new(snapshot: &Snapshot) -> Result<Self, Error> {
        let Version { store, meta, .. } = &*snapshot.version;
        let meta = &Meta { free_list: NO_FREE_LIST, ..*meta };
        let depth = if store.is_nested { Depth::All } else { Depth::Branches };
        let nodes = scan(store, meta, depth)?.space;
        let mut metas = vec![0; 2 * store.page_bytes];
        // Both pages have the same state, as in the files that bbolt copies.
        for commit in [meta.commit, meta.commit.saturating_sub(1)] {
            let (bytes, page) = Meta { commit, ..*meta }.write();
            let start = if page == 0 { 0 } else { store.page_bytes };
            metas[start..start + META_BYTES].copy_from_slice(&bytes);
        }
        Ok(Self { part: metas, taken: 0, next_page: 2, nodes, node_end: 2 })
    }

    /// Reads the next bytes. `snapshot` must be the one that began the copy.
    ///
    /// # Errors
    ///
    /// An I/O error, or `InvalidData` if the database is damaged.
    pub fn read(&mut self, snapshot: &Snapshot, buffer: &mut [u8]) -> io::Result<usize> {
        let ready = match snapshot.version.store.sums.damage() {
            Some(damage) => Err(damage),
            None if self.taken == self.part.len() => self.read_part(&snapshot.version),
            None => Ok(()),
        };
        ready.map_err(io_error)?;
        let count = (&self.part[self.taken..]).read(buffer)?;
        self.taken += count;
        Ok(count)
    }

    fn read_part(&mut self, version: &Version) -> Result<(), Error> {
        let store = &version.store;
        let count = version.pages_from(self.next_page).min(PART_BYTES / store.page_bytes);
        self.part.resize(count * store.page_bytes, 0);
        // After an error, nothing of this part is returned.
        self.taken = self.part.len();
        let read = |pages: &mut [u8], offset| store.file.read_at(pages, offset);
        store.read_checked(self.next_page, &mut self.part, read)?;
        for (page, bytes) in (self.next_page..).zip(self.part.chunks_mut(store.page_bytes)) {
            if page < self.node_end {
                continue;
            }
            if self.nodes.is_used(page) {
                self.node_end = page + 1 + u64::from(Header::read(bytes).overflow);
            } else {
                // An unused page may contain a deleted value, or a value that was written after the snapshot.
                bytes.fill(0);
            }
        }
        (self.taken, self.next_page) = (0, self.next_page + count as u64);
        Ok(())
    }
}

fn io_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        damage => io::Error::new(io::ErrorKind::InvalidData, damage),
    }
}
