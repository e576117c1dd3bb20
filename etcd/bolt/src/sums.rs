//! Checksums of the pages, which bbolt's format lacks.
//!
//! The checksum of each page in use is in memory, from the moment at which the page is written or first
//! read. The file has only their total, as the [`Seal`](crate::meta::Seal) of each commit.

use crate::Error;
use crate::space::Run;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// Stands for the checksum of a page that is free, or was not read yet.
pub(crate) const UNKNOWN: u32 = 0;

/// The checksum of each page, and the first damage that was found.
#[derive(Debug, Default)]
pub(crate) struct Sums {
    by_page: Mutex<Vec<u32>>,
    damage: OnceLock<(u64, &'static str)>,
}

pub(crate) fn sum_of(page: &[u8]) -> u32 {
    crc32c::crc32c(page).max(UNKNOWN + 1)
}

impl Sums {
    fn lock(&self) -> MutexGuard<'_, Vec<u32>> {
        self.by_page.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads or changes the checksum of a page.
    pub(crate) fn with<T>(&self, page: u64, change: impl FnOnce(&mut u32) -> T) -> T {
        // A file has less than 2^30 pages.
        let page = usize::try_from(page).unwrap_or_default();
        let mut by_page = self.lock();
        if by_page.len() <= page {
            by_page.resize(page + 1, UNKNOWN);
        }
        change(&mut by_page[page])
    }

    pub(crate) fn get(&self, first: u64, count: usize) -> Vec<u32> {
        let by_page = self.lock();
        let known = usize::try_from(first).ok().and_then(|first| by_page.get(first..));
        known.unwrap_or_default().iter().take(count).copied().collect()
    }

    /// Forgets pages that have become free.
    pub(crate) fn forget(&self, (first, count): Run) {
        (first..first + u64::from(count)).for_each(|page| self.with(page, |sum| *sum = UNKNOWN));
    }

    /// Returns the part of some pages in a [`Seal`](crate::meta::Seal).
    pub(crate) fn total<'a>(&self, runs: impl IntoIterator<Item = &'a Run>) -> u32 {
        let pages = runs.into_iter().flat_map(|&(first, count)| first..first + u64::from(count));
        pages.map(|page| self.with(page, |sum| *sum)).fold(0, u32::wrapping_add)
    }

    /// Records damage, and returns it as an error.
    pub(crate) fn report(&self, page: u64, problem: &'static str) -> Error {
        self.damage.get_or_init(|| (page, problem));
        Error::InvalidPage { page, problem }
    }

    /// Returns the first damage that was found.
    pub(crate) fn damage(&self) -> Option<Error> {
        self.damage.get().map(|&(page, problem)| Error::InvalidPage { page, problem })
    }
}
