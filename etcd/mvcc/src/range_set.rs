//! A union of ranges that finds a key in logarithmic time.

use crate::key_range::{End, KeyRange};
use std::collections::BTreeMap;

/// The ranges by their starts. A range that starts later also ends later, so only one can decide about a key.
#[derive(Default)]
pub(crate) struct RangeSet<'a>(BTreeMap<&'a [u8], KeyRange<&'a [u8]>>);

impl<'a> RangeSet<'a> {
    pub(crate) fn insert(&mut self, range: KeyRange<&'a [u8]>) {
        if self.last_until(range.start).is_some_and(|before| reach(before) >= reach(range)) {
            return;
        }
        while let Some((&start, &after)) = self.0.range(range.start..).next()
            && reach(after) <= reach(range)
        {
            self.0.remove(start);
        }
        self.0.insert(range.start, range);
    }

    pub(crate) fn merge(&mut self, other: Self) {
        other.0.into_values().for_each(|range| self.insert(range));
    }

    pub(crate) fn contains(&self, key: &'a [u8]) -> bool {
        self.last_until(key).is_some_and(|range| range.contains(key))
    }

    fn last_until(&self, key: &'a [u8]) -> Option<KeyRange<&'a [u8]>> {
        self.0.range(..=key).next_back().map(|(_, range)| *range)
    }
}

/// Orders ranges by their ends: whether there is none, its key, and whether the range has that key.
const fn reach(range: KeyRange<&[u8]>) -> (bool, &[u8], bool) {
    match range.end {
        End::Before(end) => (false, end, false),
        End::Single => (false, range.start, true),
        End::Open => (true, &[], false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_the_keys_of_its_ranges() {
        let keys: [&[u8]; 9] = [b"", b"\0", b"a", b"a\0", b"b", b"c", b"d", b"e", b"\xff"];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let (mut set, mut ranges) = (RangeSet::default(), Vec::new());
            for _ in 0..6 {
                let [start, end] = [(); 2].map(|()| keys[random.usize(..keys.len())]);
                ranges.push(KeyRange::new(start, end));
                set.insert(KeyRange::new(start, end));
                for key in keys {
                    let expected = ranges.iter().any(|range| range.contains(key));
                    assert_eq!(set.contains(key), expected, "{ranges:?} {key:?}");
                }
            }
        }
    }
}
