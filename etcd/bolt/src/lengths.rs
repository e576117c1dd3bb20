//! How many pages each node has, so that a node is read with one call.

use crate::space::Run;
use std::sync::{PoisonError, RwLock};

/// A bit for each page, which is set if the page continues the node before it.
///
/// This is only a hint. A reader compares it with the header of the node.
#[derive(Debug, Default)]
pub(crate) struct Lengths(RwLock<Vec<u64>>);

/// Returns the index of the word and the mask of the bit that belong to a page.
fn place(page: u64) -> (usize, u64) {
    (usize::try_from(page / 64).unwrap_or(usize::MAX), 1 << (page % 64))
}

impl Lengths {
    /// Returns the number of pages of the node at `first`.
    pub(crate) fn get(&self, first: u64) -> u32 {
        let words = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let continues = |further: &u32| {
            let (word, bit) = place(first.saturating_add(u64::from(*further)));
            words.get(word).is_some_and(|word| word & bit != 0)
        };
        (1..).take_while(continues).last().unwrap_or(0) + 1
    }

    /// Records the length of a new node. Its pages must have been free.
    pub(crate) fn add(&self, node: Run) {
        self.change(node, |word, bit| *word |= bit);
    }

    pub(crate) fn remove(&self, node: Run) {
        self.change(node, |word, bit| *word &= !bit);
    }

    fn change(&self, (first, count): Run, change: impl Fn(&mut u64, u64)) {
        if count < 2 {
            return;
        }
        let mut words = self.0.write().unwrap_or_else(PoisonError::into_inner);
        for (word, bit) in (first + 1..first + u64::from(count)).map(place) {
            if words.len() <= word {
                words.resize(word + 1, 0);
            }
            change(&mut words[word], bit);
        }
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
}
