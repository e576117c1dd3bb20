//! Which pages of the file are free.
//!
//! The map has one bit for each page. A binary tree above its words has the longest free run below
//! each node. So the lowest free run of any length is found in logarithmic time, and a file of 10 GB
//! takes 1 MB of memory. Low pages are used first, which keeps the end of the file free.

/// Pages in a row: the first one, and how many they are.
pub(crate) type Run = (u64, u32);

/// The pages of a file. There is no last one, because the map grows.
#[derive(Clone, Debug)]
pub(crate) struct Space {
    /// A bit for each page, which is set if the page is used. The number of words is a power of two.
    words: Vec<u64>,
    /// Node 1 is the root, node `n` has the children `2n` and `2n + 1`, and the last level belongs
    /// to the words.
    nodes: Vec<FreeRuns>,
    used: u64,
}

/// The lengths of the free runs in a part of the file.
#[derive(Clone, Copy, Debug, Default)]
struct FreeRuns {
    /// The run at the start of the part.
    first: u32,
    /// The run at the end of the part.
    last: u32,
    longest: u32,
}

const WORD_PAGES: u32 = u64::BITS;

impl FreeRuns {
    fn of_word(word: u64) -> Self {
        let (mut rest, mut longest) = (!word, 0);
        while rest != 0 {
            rest &= rest << 1;
            longest += 1;
        }
        Self { first: word.trailing_zeros(), last: word.leading_zeros(), longest }
    }

    /// Joins two neighbours with `pages` pages each.
    fn join(self, next: Self, pages: u32) -> Self {
        Self {
            first: if self.first == pages { pages + next.first } else { self.first },
            last: if next.last == pages { pages + self.last } else { next.last },
            longest: self.longest.max(next.longest).max(self.last + next.first),
        }
    }
}

impl Space {
    /// Creates a map in which all pages are free.
    pub(crate) fn new() -> Self {
        let mut space = Self { words: Vec::new(), nodes: Vec::new(), used: 0 };
        space.grow(1);
        space
    }

    /// Returns the number of used pages.
    pub(crate) const fn used(&self) -> u64 {
        self.used
    }

    /// Returns the number of the page after the last used one.
    pub(crate) fn end(&self) -> u64 {
        u64::from(self.capacity() - self.nodes[1].last)
    }

    pub(crate) fn is_used(&self, page: u64) -> bool {
        let word = usize::try_from(page / 64).ok().and_then(|word| self.words.get(word));
        word.is_some_and(|word| word >> (page % 64) & 1 == 1)
    }

    /// Takes the lowest free run of `count` pages, and returns its first page.
    pub(crate) fn allocate(&mut self, count: u32) -> u64 {
        let page = loop {
            match self.find(count) {
                Some(page) => break page,
                None => self.grow(2 * self.words.len()),
            }
        };
        let taken = self.take(page, count);
        debug_assert!(taken, "page {page} is used");
        page
    }

    /// Finds the lowest free run of `count` pages in the map.
    pub(crate) fn find(&self, count: u32) -> Option<u64> {
        if self.nodes[1].longest < count {
            return None;
        }
        let (mut node, mut start, mut pages) = (1, 0, self.capacity());
        while node < self.words.len() {
            pages /= 2;
            let (left, right) = (self.nodes[2 * node], self.nodes[2 * node + 1]);
            if left.longest >= count {
                node *= 2;
            } else if left.last + right.first >= count {
                return Some(u64::from(start + pages - left.last));
            } else {
                node = 2 * node + 1;
                start += pages;
            }
        }
        // Keeps the bits at which a long enough run begins.
        let mut starts = !self.words[node - self.words.len()];
        for _ in 1..count {
            starts &= starts >> 1;
        }
        Some(u64::from(start + starts.trailing_zeros()))
    }

    /// Marks pages as used. Returns false, and may mark a part of them, if one is used already.
    #[must_use]
    pub(crate) fn take(&mut self, page: u64, count: u32) -> bool {
        let were_free = self.mark(page, count);
        self.update_tree(page, count);
        were_free
    }

    /// Does what [`take`](Self::take) does, but skips the update of the tree. Call [`rebuild`](Self::rebuild) before the next search.
    #[must_use]
    pub(crate) fn mark(&mut self, page: u64, count: u32) -> bool {
        while page + u64::from(count) > u64::from(self.capacity()) {
            self.grow(2 * self.words.len());
        }
        self.used += u64::from(count);
        self.update(page, count, |word, bits| {
            let were_free = *word & bits == 0;
            *word |= bits;
            were_free
        })
    }

    /// Marks pages as free. Returns false, and may mark a part of them, if one is free already.
    #[must_use]
    pub(crate) fn release(&mut self, page: u64, count: u32) -> bool {
        if page + u64::from(count) > u64::from(self.capacity()) {
            return false;
        }
        self.used = self.used.saturating_sub(u64::from(count));
        let were_used = self.update(page, count, |word, bits| {
            let were_used = *word & bits == bits;
            *word &= !bits;
            were_used
        });
        self.update_tree(page, count);
        were_used
    }

    /// Changes the words of some pages until `change` returns false.
    fn update(&mut self, page: u64, count: u32, change: impl Fn(&mut u64, u64) -> bool) -> bool {
        let (mut page, end) = (page, page + u64::from(count));
        while page < end {
            let bit = page % 64;
            let bits = (end - page).min(64 - bit);
            let mask = (u64::MAX >> (64 - bits)) << bit;
            let word = usize::try_from(page / 64).expect("the map fits into memory");
            if !change(&mut self.words[word], mask) {
                return false;
            }
            page += bits;
        }
        true
    }

    /// Updates the nodes above the words of some pages.
    fn update_tree(&mut self, page: u64, count: u32) {
        for word in page / 64..(page + u64::from(count)).div_ceil(64) {
            let word = usize::try_from(word).expect("the map fits into memory");
            let mut node = self.words.len() + word;
            self.nodes[node] = FreeRuns::of_word(self.words[word]);
            let mut pages = WORD_PAGES;
            while node > 1 {
                node /= 2;
                self.nodes[node] = self.nodes[2 * node].join(self.nodes[2 * node + 1], pages);
                pages *= 2;
            }
        }
    }

    fn capacity(&self) -> u32 {
        u32::try_from(self.words.len()).expect("a file has less than 2^32 pages") * WORD_PAGES
    }

    fn grow(&mut self, words: usize) {
        self.words.resize(words, 0);
        self.rebuild();
    }

    /// Computes the whole tree from the words.
    pub(crate) fn rebuild(&mut self) {
        let words = self.words.len();
        self.nodes = vec![FreeRuns::default(); 2 * words];
        for (node, &word) in self.nodes[words..].iter_mut().zip(&self.words) {
            *node = FreeRuns::of_word(word);
        }
        let mut pages = WORD_PAGES;
        for node in (1..words).rev() {
            self.nodes[node] = self.nodes[2 * node].join(self.nodes[2 * node + 1], pages);
            if node.is_power_of_two() {
                pages *= 2;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fastrand::Rng;

    #[test]
    fn finds_the_lowest_run_like_a_search_of_all_pages() {
        for seed in 0..10 {
            let mut random = Rng::with_seed(seed);
            let (mut space, mut pages) = (Space::new(), vec![false; 3000]);
            let mut runs = Vec::new();
            for _ in 0..400 {
                if random.u8(..) < 150 {
                    let count_max = 1 << random.u32(..7);
                    let count = random.u32(1..=count_max);
                    let free = |start: &usize| !pages[*start..][..count as usize].contains(&true);
                    let expected = (0..).find(free).unwrap();
                    assert_eq!(space.allocate(count), expected as u64, "seed {seed}");
                    pages[expected..][..count as usize].fill(true);
                    runs.push((expected, count));
                } else if !runs.is_empty() {
                    let (start, count) = runs.swap_remove(random.usize(..runs.len()));
                    assert!(space.release(start as u64, count));
                    pages[start..][..count as usize].fill(false);
                }
                assert_eq!(space.used(), pages.iter().filter(|used| **used).count() as u64);
                let end = pages.iter().rposition(|used| *used).map_or(0, |last| last + 1);
                assert_eq!(space.end(), end as u64);
            }
        }
    }

    #[test]
    fn refuses_to_take_or_release_a_page_twice() {
        let mut space = Space::new();
        assert!(space.take(60, 10));
        assert!(!space.take(69, 1));
        assert!(space.release(60, 10));
        assert!(!space.release(65, 1));
        assert!(!space.release(1 << 40, 1));
    }
}
