//! Ranges of keys, as requests describe them.

use std::ops::Bound;
use std::sync::Arc;

/// A single key, or all keys from one on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyRange<K> {
    pub(crate) start: K,
    pub(crate) end: End<K>,
}

/// Where a [`KeyRange`] ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End<K> {
    /// After the first key.
    Single,
    /// Before this key.
    Before(K),
    /// Nowhere.
    Open,
}

/// The bounds of a range of a `BTreeMap`.
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

impl<'a> KeyRange<&'a [u8]> {
    /// Reads the fields `key` and `range_end` of a request.
    pub(crate) fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        let end = match range_end {
            [] => End::Single,
            [0] => End::Open,
            _ => End::Before(range_end),
        };
        Self { start: key, end }
    }

    /// Copies the keys.
    pub(crate) fn to_shared(self) -> KeyRange<Arc<[u8]>> {
        let end = match self.end {
            End::Single => End::Single,
            End::Before(end) => End::Before(end.into()),
            End::Open => End::Open,
        };
        KeyRange { start: self.start.into(), end }
    }
}

impl<K: AsRef<[u8]>> KeyRange<K> {
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        let start = self.start.as_ref();
        match &self.end {
            End::Single => key == start,
            End::Before(end) => start <= key && key < end.as_ref(),
            End::Open => start <= key,
        }
    }

    /// Returns the bounds for a `BTreeMap`, or `None` if the range is empty.
    pub(crate) fn bounds(&self) -> Option<Bounds<'_>> {
        let start = self.start.as_ref();
        let end = match &self.end {
            End::Single => Bound::Included(start),
            End::Before(end) if end.as_ref() <= start => return None,
            End::Before(end) => Bound::Excluded(end.as_ref()),
            End::Open => Bound::Unbounded,
        };
        Some((Bound::Included(start), end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::RangeBounds;

    #[test]
    fn bounds_have_the_same_keys_as_the_range() {
        let keys: [&[u8]; 6] = [b"", b"\0", b"a", b"a\0", b"b", b"\xff"];
        for (start, end) in keys.iter().flat_map(|start| keys.iter().map(move |end| (start, end))) {
            let range = KeyRange::new(start, end);
            for key in keys {
                let bounded = range
                    .bounds()
                    .is_some_and(|bounds| RangeBounds::<[u8]>::contains(&bounds, key));
                assert_eq!(range.contains(key), bounded, "{range:?} {key:?}");
            }
        }
    }

    #[test]
    fn reads_the_end_as_etcd_does() {
        assert!(KeyRange::new(b"a", b"").contains(b"a"));
        assert!(!KeyRange::new(b"a", b"").contains(b"a\0"));
        assert!(KeyRange::new(b"a", b"\0").contains(b"\xff\xff"));
        assert!(!KeyRange::new(b"a", b"b").contains(b"b"));
    }
}
