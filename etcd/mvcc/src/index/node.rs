//! Neighbouring keys in one piece of memory.

use std::cmp::Ordering;

/// Neighbouring keys, each with an item.
///
/// ```text
/// /registry/pods/a, /registry/pods/bc, /registry/pods/d
///
/// prefix  "/registry/pods/"
/// rests   "abcd"
/// ends     1 3 4
/// ```
///
/// A search mostly compares numbers, which are the first bytes after the prefix. So it needs few cache lines.
#[derive(Debug)]
pub(super) struct Node<T> {
    /// What all keys begin with.
    prefix: Vec<u8>,
    /// The rests of the keys, one after the other.
    rests: Vec<u8>,
    /// Where each of them ends.
    ends: Vec<usize>,
    /// The [`hint`] of each of them.
    hints: Vec<u64>,
    pub(super) items: Vec<T>,
}

/// A key of the index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key<'a> {
    prefix: &'a [u8],
    rest: &'a [u8],
}

impl Key<'_> {
    pub(crate) fn to_vec(self) -> Vec<u8> {
        [self.prefix, self.rest].concat()
    }

    /// Replaces the content of `buffer` with this key.
    ///
    /// A loop can reuse one buffer, and so need not allocate for each key while it locks the store.
    pub(crate) fn copy_to(self, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.extend_from_slice(self.prefix);
        buffer.extend_from_slice(self.rest);
    }
}

impl<T> Default for Node<T> {
    fn default() -> Self {
        Self {
            prefix: Vec::new(),
            rests: Vec::new(),
            ends: Vec::new(),
            hints: Vec::new(),
            items: Vec::new(),
        }
    }
}

impl<T> Node<T> {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn key(&self, position: usize) -> Key<'_> {
        Key { prefix: &self.prefix, rest: self.rest(position) }
    }

    fn rest(&self, position: usize) -> &[u8] {
        &self.rests[self.start(position)..self.ends[position]]
    }

    fn start(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// Returns the position of a key, or where it would be.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = key.strip_prefix(&self.prefix[..]) else {
            return Err(if key < &self.prefix[..] { 0 } else { self.len() });
        };
        let hint = hint(rest);
        let mut low = self.hints.partition_point(|other| *other < hint);
        if self.hints.get(low) != Some(&hint) {
            return Err(low);
        }
        let is_alone = self.hints.get(low + 1) != Some(&hint);
        let mut high = if is_alone { low + 1 } else { self.len() };
        while low < high {
            let middle = low.midpoint(high);
            match self.rest(middle).cmp(rest) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(middle),
            }
        }
        Err(low)
    }

    /// Returns the position of the last key that is not above `key`, or 0.
    pub(super) fn position_up_to(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|position| position.saturating_sub(1))
    }

    /// Adds a key at the position that `search` returned. If there are more than `len_max` keys then,
    /// returns the upper ones as a new node.
    pub(super) fn insert(
        &mut self,
        position: usize,
        key: &[u8],
        item: T,
        len_max: usize,
    ) -> Option<Self> {
        if self.ends.is_empty() {
            self.prefix = key.to_vec();
        }
        let common = common_len(&self.prefix, key);
        if common < self.prefix.len() {
            self.set_prefix(common);
        }
        let (start, rest) = (self.start(position), &key[common..]);
        grow(&mut self.ends);
        grow(&mut self.hints);
        grow(&mut self.items);
        let old_len = self.rests.len();
        self.rests.extend_from_slice(rest);
        self.rests.copy_within(start..old_len, start + rest.len());
        self.rests[start..start + rest.len()].copy_from_slice(rest);
        self.hints.insert(position, hint(rest));
        self.ends.insert(position, start);
        self.ends[position..].iter_mut().for_each(|end| *end += rest.len());
        self.items.insert(position, item);
        if self.len() <= len_max {
            return None;
        }
        // Keys are often added in ascending order. Their nodes stay full.
        let is_last = position + 1 == self.len();
        let first = if is_last { position } else { self.len() / 2 };
        let start = self.start(first);
        let mut upper = Self {
            prefix: self.prefix.clone(),
            rests: self.rests.split_off(start),
            ends: self.ends.split_off(first).into_iter().map(|end| end - start).collect(),
            hints: self.hints.split_off(first),
            items: self.items.split_off(first),
        };
        self.fit();
        upper.fit();
        Some(upper)
    }

    pub(super) fn remove(&mut self, position: usize) {
        let range = self.start(position)..self.ends[position];
        self.ends.remove(position);
        self.ends[position..].iter_mut().for_each(|end| *end -= range.len());
        self.rests.drain(range);
        self.hints.remove(position);
        self.items.remove(position);
    }

    /// Makes the prefix as long as possible, and releases unused memory.
    fn fit(&mut self) {
        // The keys are in order, so what the first and the last have in common, all have.
        let (first, last) = (self.key(0).to_vec(), self.key(self.len() - 1).to_vec());
        self.set_prefix(common_len(&first, &last));
        self.items.shrink_to_fit();
    }

    /// Sets the length of the prefix. All keys must have that much in common.
    fn set_prefix(&mut self, len: usize) {
        let bytes = self.rests.len() + self.len() * self.prefix.len() - self.len() * len;
        let (mut rests, mut ends) = (Vec::with_capacity(bytes), Vec::with_capacity(self.len()));
        let mut hints = Vec::with_capacity(self.len());
        for position in 0..self.len() {
            let start = rests.len();
            rests.extend_from_slice(self.prefix.get(len..).unwrap_or_default());
            rests.extend_from_slice(&self.rest(position)[len.saturating_sub(self.prefix.len())..]);
            ends.push(rests.len());
            hints.push(hint(&rests[start..]));
        }
        self.prefix = self.key(0).to_vec()[..len].to_vec();
        (self.rests, self.ends, self.hints) = (rests, ends, hints);
    }
}

/// Returns the first 8 bytes of a key as a number, with zeros for missing ones. A lower hint has the lower key.
pub(crate) fn hint(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => (0..).zip(key).fold(0, |hint, (at, byte)| hint | u64::from(*byte) << (56 - 8 * at)),
    }
}

/// Reserves memory for a few more items, because most nodes never become full.
fn grow<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact(8);
    }
}

fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
