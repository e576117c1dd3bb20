//! The versions of one key.

use crate::messages::KeyValue;
use crate::revision::Revision;
use bytes::Bytes;
use std::collections::VecDeque;

/// The versions of a key that were not compacted.
///
/// The index has one `History` for each key. So its size matters more than its beauty: 48 bytes,
/// and 16 more for each older version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History {
    /// The newest version.
    latest: Latest,
    older: Option<Box<Older>>,
    sub: u32,
    /// The CRC-32C of the newest row, for the running hash.
    pub(crate) crc: u32,
}

/// The newest version of a key. After a deletion, `version` is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Latest {
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

/// The versions before the newest one, oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Older(VecDeque<OlderVersion>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OlderVersion {
    /// The two parts of the revision. With a `Revision`, this would take 24 bytes.
    main: i64,
    sub: u32,
    deleted: bool,
}

impl OlderVersion {
    const fn revision(&self) -> Revision {
        Revision { main: self.main, sub: self.sub }
    }
}

/// The version of a key at some revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Visible {
    pub(crate) revision: Revision,
    /// The version itself, if it is the newest one.
    pub(crate) latest: Option<Latest>,
}

impl Latest {
    /// Returns the pair without its value.
    pub(crate) fn without_value(self, key: Bytes) -> KeyValue {
        let Self { create_revision, mod_revision, version, lease } = self;
        KeyValue { key, create_revision, mod_revision, version, value: Bytes::new(), lease }
    }
}

impl History {
    pub(crate) fn new(revision: Revision, latest: Latest, crc: u32) -> Self {
        debug_assert_eq!(revision.main, latest.mod_revision);
        Self { latest, older: None, sub: revision.sub, crc }
    }

    /// Adds a version, which becomes the newest one.
    pub(crate) fn push(&mut self, revision: Revision, latest: Latest, crc: u32) {
        debug_assert!(revision > self.revision());
        let version = OlderVersion {
            main: self.latest.mod_revision,
            sub: self.sub,
            deleted: self.latest.version == 0,
        };
        let older = self.older.get_or_insert_with(|| Box::new(Older(VecDeque::new())));
        older.0.push_back(version);
        (self.latest, self.sub, self.crc) = (latest, revision.sub, crc);
    }

    /// Returns the newest version, unless the key is deleted.
    pub(crate) fn latest(&self) -> Option<Latest> {
        (self.latest.version != 0).then_some(self.latest)
    }

    fn revision(&self) -> Revision {
        Revision { main: self.latest.mod_revision, sub: self.sub }
    }

    /// Returns the version at revision `main`, unless the key does not exist then.
    #[inline]
    pub(crate) fn at(&self, main: i64) -> Option<Visible> {
        if self.latest.mod_revision <= main {
            let latest = Some(self.latest()?);
            return Some(Visible { revision: self.revision(), latest });
        }
        let older = &self.older.as_ref()?.0;
        let count = older.partition_point(|version| version.main <= main);
        let version = older.get(count.checked_sub(1)?).filter(|version| !version.deleted)?;
        Some(Visible { revision: version.revision(), latest: None })
    }

    /// Returns the revisions from `main` on, and whether each is a deletion.
    pub(crate) fn since(&self, main: i64) -> impl Iterator<Item = (Revision, bool)> {
        let older = self.older.iter().flat_map(|older| &older.0);
        let older = older.map(|version| (version.revision(), version.deleted));
        let latest = (self.revision(), self.latest.version == 0);
        older.chain([latest]).skip_while(move |(revision, _)| revision.main < main)
    }

    /// Removes up to `count_max` versions that nobody can read at revision `main` or later.
    ///
    /// A deletion at exactly `main` stays, because a watch may start there.
    pub(crate) fn compact(
        &mut self,
        main: i64,
        count_max: usize,
        mut remove: impl FnMut(Revision, bool),
    ) -> Left {
        let is_replaced = self.latest.mod_revision <= main;
        if let Some(older) = &mut self.older {
            let older = &mut older.0;
            let mut count = older.partition_point(|version| version.main <= main);
            // The last of them is still visible, unless it is an earlier deletion.
            let last = count.checked_sub(1).map(|last| older[last]);
            if !is_replaced && last.is_some_and(|last| !last.deleted || last.main == main) {
                count -= 1;
            }
            for version in older.drain(..count.min(count_max)) {
                remove(version.revision(), version.deleted);
            }
            if count > count_max {
                return Left::More;
            }
            if older.is_empty() {
                self.older = None;
            } else if older.capacity() > 4 * older.len() {
                older.shrink_to_fit();
            }
        }
        if self.latest.version == 0 && self.latest.mod_revision < main {
            remove(self.revision(), true);
            return Left::Nothing;
        }
        Left::Visible
    }
}

/// What is left of a key after [`History::compact`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Left {
    /// Only versions that somebody can read.
    Visible,
    /// More versions to remove.
    More,
    /// No version.
    Nothing,
}

const _: () = assert!(size_of::<History>() == 48 && size_of::<OlderVersion>() == 16);

#[cfg(test)]
mod tests {
    use super::*;

    /// A history with puts at positive revisions, and deletions at negative ones.
    fn history(revisions: &[i64]) -> History {
        let version = |revision: i64| {
            let main = revision.abs();
            let version = i64::from(revision > 0);
            let latest = Latest { create_revision: main, mod_revision: main, version, lease: 0 };
            (Revision { main, sub: 0 }, latest)
        };
        let (revision, latest) = version(revisions[0]);
        let mut history = History::new(revision, latest, 0);
        for revision in &revisions[1..] {
            let (revision, latest) = version(*revision);
            history.push(revision, latest, 0);
        }
        history
    }

    fn mains(revisions: impl IntoIterator<Item = (Revision, bool)>) -> Vec<i64> {
        let sign = |deleted| if deleted { -1 } else { 1 };
        revisions.into_iter().map(|(revision, deleted)| revision.main * sign(deleted)).collect()
    }

    #[test]
    fn finds_the_version_at_each_revision() {
        let history = history(&[2, 4, -6, 8]);
        let found = |main| history.at(main).map(|found| found.revision.main);
        let expected = [None, Some(2), Some(2), Some(4), Some(4), None, None, Some(8), Some(8)];
        assert_eq!((1..10).map(found).collect::<Vec<_>>(), expected);
        assert!(history.at(8).unwrap().latest.is_some());
        assert!(history.at(4).unwrap().latest.is_none());
    }

    #[test]
    fn lists_revisions_from_any_one_on() {
        let history = history(&[2, 4, -6]);
        for (from, expected) in [(0, &[2, 4, -6][..]), (3, &[4, -6]), (6, &[-6]), (7, &[])] {
            assert_eq!(mains(history.since(from)), expected, "from {from}");
        }
    }

    #[test]
    fn compaction_keeps_what_can_be_read() {
        // The revisions of a key, the compacted revision, and the revisions that are removed.
        let cases: [(&[i64], i64, &[i64]); 12] = [
            (&[2], 5, &[]),
            (&[2, 4], 1, &[]),
            (&[2, 4], 3, &[]),
            (&[2, 4], 4, &[2]),
            (&[2, 4], 9, &[2]),
            (&[2, -4], 3, &[]),
            (&[2, -4], 4, &[2]),
            (&[2, -4], 5, &[2, -4]),
            (&[2, -4, 6], 5, &[2, -4]),
            (&[2, -4, 6], 4, &[2]),
            (&[2, -4, 6, 8], 7, &[2, -4]),
            (&[-4], 5, &[-4]),
        ];
        for (revisions, main, removed) in cases {
            for count_max in 1..5 {
                let (mut history, mut found) = (history(revisions), Vec::new());
                let mut left = Left::More;
                while left == Left::More {
                    let before = found.len();
                    left =
                        history.compact(main, count_max, |at, deleted| found.push((at, deleted)));
                    assert!(found.len() - before <= count_max + 1);
                }
                assert_eq!(mains(found), removed, "{revisions:?} at {main}");
                assert_eq!(left == Left::Nothing, removed == revisions, "{revisions:?} at {main}");
                if left == Left::Visible {
                    assert_eq!(mains(history.since(0)), revisions[removed.len()..]);
                }
            }
        }
    }
}
