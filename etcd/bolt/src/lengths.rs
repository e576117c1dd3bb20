//! How many pages each node has, so that a node is read with one call.

use crate::space::Run;
use std::ops::Range;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The lengths are only hints. A reader compares them with the header of the node.
#[derive(Debug, Default)]
pub(crate) struct Lengths(RwLock<Pages>);

#[derive(Debug, Default)]
struct Pages {
    /// The pages that continue the node before them.
    further: Bits,
    /// The first pages of the nodes that may be shorter than `further` says.
    guessed: Bits,
}

/// A set of pages.
#[derive(Debug, Default)]
struct Bits(Vec<u64>);

impl Bits {
    /// Returns the index of the word and the mask of the bit that belong to a page.
    fn place(page: u64) -> (usize, u64) {
        (usize::try_from(page / 64).unwrap_or(usize::MAX), 1 << (page % 64))
    }

    fn has(&self, page: u64) -> bool {
        let (word, bit) = Self::place(page);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    fn set(&mut self, pages: Range<u64>, is_set: bool) {
        for (word, bit) in pages.map(Self::place) {
            if self.0.len() <= word {
                self.0.resize(word + 1, 0);
            }
            self.0[word] = if is_set { self.0[word] | bit } else { self.0[word] & !bit };
        }
    }
}

impl Pages {
    fn length(&self, first: u64) -> u32 {
        let continues = |at: &u32| self.further.has(first.saturating_add(u64::from(*at)));
        (1..).take_while(continues).last().unwrap_or(0) + 1
    }
}

impl Lengths {
    /// Returns the number of pages of the node at `first`.
    pub(crate) fn get(&self, first: u64) -> u32 {
        self.read().length(first)
    }

    /// Records the length of a new node. Its pages must have been free.
    pub(crate) fn add(&self, node: Run) {
        self.change(node, true);
    }

    pub(crate) fn remove(&self, node: Run) {
        self.change(node, false);
    }

    /// Records an upper limit for the length of a node whose header was not read yet.
    pub(crate) fn guess(&self, (first, count): Run) {
        let mut pages = self.write();
        pages.further.set(first + 1..first + u64::from(count), true);
        pages.guessed.set(first..first + 1, true);
    }

    pub(crate) fn is_guessed(&self, first: u64) -> bool {
        self.read().guessed.has(first)
    }

    /// Replaces a guess with the length in the node's header. A node that is longer than its guess is damaged, and
    /// keeps the guess.
    pub(crate) fn confirm(&self, (first, count): Run) {
        if !self.is_guessed(first) {
            return;
        }
        let mut pages = self.write();
        let guess = pages.length(first);
        if pages.guessed.has(first) && count <= guess {
            pages.further.set(first + u64::from(count)..first + u64::from(guess), false);
            pages.guessed.set(first..first + 1, false);
        }
    }

    fn change(&self, (first, count): Run, is_used: bool) {
        if count > 1 {
            self.write().further.set(first + 1..first + u64::from(count), is_used);
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, Pages> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Pages> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_keep_their_lengths() {
        let lengths = Lengths::default();
        [(60, 70), (130, 1), (131, 3)].into_iter().for_each(|node| lengths.add(node));
        assert_eq!(
            [59, 60, 130, 131, 134, u64::MAX].map(|it| lengths.get(it)),
            [1, 70, 1, 3, 1, 1]
        );
        lengths.remove((60, 70));
        lengths.add((61, 2));
        assert_eq!([60, 61, 63, 131].map(|it| lengths.get(it)), [1, 2, 1, 3]);
    }

    #[test]
    fn a_header_can_only_shorten_a_guess() {
        for (header, length, is_guessed) in [(1, 1, false), (4, 4, false), (5, 4, true)] {
            let lengths = Lengths::default();
            lengths.guess((62, 4));
            lengths.add((66, 2));
            lengths.confirm((62, header));
            assert_eq!((lengths.get(62), lengths.is_guessed(62)), (length, is_guessed));
            lengths.confirm((66, 1));
            assert_eq!(lengths.get(66), 2);
        }
    }
}
