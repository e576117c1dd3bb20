//! Writes and reads pages together with their checksums.

use crate::Error;
use crate::meta::{Meta, Seal};
use crate::space::{Run, Space};
use crate::store::Store;
use crate::sums::{UNKNOWN, sum_of};
use std::io;

const CHANGED: &str = "the file is damaged: the page has changed since it was written";

impl Store {
    /// Writes whole pages, and then records their checksums.
    pub(crate) fn write(&self, first: u64, pages: &[u8]) -> io::Result<()> {
        self.file.write_at(pages, first * self.page_bytes as u64)?;
        for (page, bytes) in (first..).zip(pages.chunks(self.page_bytes)) {
            let written = sum_of(bytes);
            self.sums.with(page, |sum| *sum = written);
        }
        Ok(())
    }

    /// Checks pages that a snapshot uses. A page that is read for the first time is taken as it is.
    pub(crate) fn check_used(&self, first: u64, pages: &[u8]) -> Result<(), Error> {
        for (page, bytes) in (first..).zip(pages.chunks(self.page_bytes)) {
            let found = sum_of(bytes);
            let is_same = self.sums.with(page, |sum| {
                if *sum == UNKNOWN {
                    *sum = found;
                }
                *sum == found
            });
            if !is_same {
                return Err(self.sums.report(page, CHANGED));
            }
        }
        Ok(())
    }

    /// Fills `pages` with `read`, and checks those that are in use.
    ///
    /// The writer may fill a free page meanwhile, or cut it off. So a checksum counts only if it is the
    /// same before and after the read, and a difference only if a second read has one too. No page
    /// becomes free during that read, because a page could get its old bytes again.
    pub(crate) fn read_checked(
        &self,
        first: u64,
        pages: &mut [u8],
        read: impl Fn(&mut [u8], u64) -> io::Result<usize>,
    ) -> Result<(), Error> {
        let (count, mut no_reuse) = (pages.len() / self.page_bytes, None);
        loop {
            let before = self.sums.get(first, count);
            let end = read(pages, first * self.page_bytes as u64)?;
            pages[end..].fill(0);
            let sums = before.into_iter().zip(self.sums.get(first, count));
            let changed = sums
                .zip(pages.chunks(self.page_bytes))
                .position(|((sum, after), it)| sum != UNKNOWN && sum == after && sum != sum_of(it));
            match changed {
                None => return Ok(()),
                Some(at) if no_reuse.is_some() => {
                    return Err(self.sums.report(first + at as u64, CHANGED));
                }
                Some(_) => no_reuse = Some(self.reusing.read()),
            }
        }
    }

    /// Compares the pages of a commit with its seal, if it has one. Returns the seal that they have.
    ///
    /// The commit uses the pages of `space` without `others`. This reads those that were never read.
    pub(crate) fn check_seal<'a>(
        &self,
        meta: &Meta,
        space: &Space,
        others: impl IntoIterator<Item = &'a Run>,
    ) -> Result<Seal, Error> {
        let (mut total, mut bytes) = (0_u32, vec![0; self.page_bytes]);
        for page in (2..space.end()).filter(|page| space.is_used(*page)) {
            if self.sums.with(page, |sum| *sum == UNKNOWN) {
                let end = self.file.read_at(&mut bytes, page * self.page_bytes as u64)?;
                self.check_used(page, &bytes[..end])?;
            }
            total = total.wrapping_add(self.sums.with(page, |sum| *sum));
        }
        let found = Seal::Total(total.wrapping_sub(self.sums.total(others)));
        let problem = match meta.seal {
            Seal::Condemned => CONDEMNED,
            Seal::Total(_) if meta.seal != found => {
                "the file is damaged: some page has changed since the last commit"
            }
            Seal::Total(_) | Seal::None => return Ok(found),
        };
        Err(self.sums.report(meta.commit % 2, problem))
    }
}

/// The problem of a database that its user has [condemned](crate::Database::condemn).
pub(crate) const CONDEMNED: &str = "the file is marked as damaged";
