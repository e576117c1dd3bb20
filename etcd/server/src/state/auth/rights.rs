//! The keys that a user may read or write.

use crate::messages::{KeyPermission, PermissionType};
use bytes::Bytes;

/// The end of a range that has all keys from its first one on.
const NO_END: &[u8] = b"\0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Read,
    Write,
}

/// Sorted ranges of keys that do not touch each other. Each has its first key, and the key after its last one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<(Bytes, End)>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Never,
}

impl End {
    pub(super) fn reaches(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if **end < *key)
    }

    pub(super) fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if **end <= *key)
    }
}

impl Ranges {
    /// Merges the permissions that give a right.
    pub(super) fn new<'a>(right: Right, all: impl Iterator<Item = &'a KeyPermission>) -> Self {
        let mut ranges: Vec<_> = ranges_with(right, all.filter(|it| has_keys(it))).collect();
        ranges.sort();
        ranges.dedup_by(|(begin, end), (_, earlier_end)| {
            let touches = earlier_end.reaches(begin);
            if touches && end > earlier_end {
                earlier_end.clone_from(end);
            }
            touches
        });
        Self(ranges)
    }

    /// Returns whether all keys of a request are in the ranges. As in etcd, `key` must be there even if the
    /// request's range is empty.
    pub(super) fn contain(&self, key: &[u8], range_end: &[u8]) -> bool {
        let before = &self.0[..self.0.partition_point(|(begin, _)| **begin <= *key)];
        before.last().is_some_and(|(_, end)| match range_end {
            NO_END => *end == End::Never,
            _ => end.is_after(key) && end.reaches(range_end),
        })
    }
}

/// Returns the first key and the end of each permission that gives a right.
pub(super) fn ranges_with<'a>(
    right: Right,
    all: impl Iterator<Item = &'a KeyPermission>,
) -> impl Iterator<Item = (Bytes, End)> {
    let alone = match right {
        Right::Read => PermissionType::Read,
        Right::Write => PermissionType::Write,
    };
    let gives = [alone as i32, PermissionType::ReadWrite as i32];
    let range = |KeyPermission { key, range_end, .. }: &KeyPermission| {
        let end = match &**range_end {
            [] => End::Before([key, &[0][..]].concat().into()),
            NO_END => End::Never,
            _ => End::Before(range_end.clone()),
        };
        (key.clone(), end)
    };
    all.filter(move |it| gives.contains(&it.perm_type)).map(range)
}

/// Returns whether the end of a range is not after its first key.
pub(super) fn is_backwards(key: &[u8], range_end: &[u8]) -> bool {
    !range_end.is_empty() && range_end != NO_END && range_end <= key
}

/// Returns whether a permission covers any key. Old releases of etcd have stored permissions that do not.
pub(super) fn has_keys(KeyPermission { key, range_end, .. }: &KeyPermission) -> bool {
    !key.is_empty() && (range_end.is_empty() || range_end == NO_END || key < range_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_ranges_have_the_keys_of_their_permissions() {
        // Each key is followed by the next possible one, so a list of these keys shows each gap.
        let keys: Vec<_> =
            (b'a'..b'f').flat_map(|it| [vec![it], vec![it, 0], vec![it, 0, 0]]).collect();
        let is_in = |key: &[u8], first: &[u8], end: &[u8]| match end {
            [] => key == first,
            _ => first <= key && (end == NO_END || key < end),
        };
        let mut random = fastrand::Rng::with_seed(7);
        let mut range = || {
            let mut key = || keys[3 * random.usize(..5) + random.usize(..2)].clone();
            let (first, end) = (key(), key());
            (first, [end.clone(), end, Vec::new(), NO_END.into()][random.usize(..4)].clone())
        };
        for round in 0..2000 {
            let permission = |perm_type| {
                let (key, end) = range();
                KeyPermission { perm_type, key: key.into(), range_end: end.into() }
            };
            let all: Vec<_> = [0, 2, 1, 0, 7].into_iter().take(round % 6).map(permission).collect();
            let may = |key: &[u8]| {
                all.iter()
                    .any(|it| matches!(it.perm_type, 0 | 2) && is_in(key, &it.key, &it.range_end))
            };
            let (first, end) = range();
            let expected =
                may(&first) && keys.iter().all(|key| !is_in(key, &first, &end) || may(key));
            let found = Ranges::new(Right::Read, all.iter()).contain(&first, &end);
            assert_eq!(found, expected, "{first:?} to {end:?} in {all:?}");
        }
    }
}
