//! Revisions, and the keys of stored rows.

use std::fmt;
use std::ops::Deref;

/// The place of a change in the history.
///
/// All changes of a transaction have the same `main` revision, which is what clients see. `sub`
/// counts them from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    pub(crate) sub: u32,
}

/// The highest revision that a file may contain. Adding 1 to a revision cannot overflow.
const MAIN_MAX: i64 = i64::MAX / 2;

/// The key of a row in the bucket `key`.
///
/// ```text
/// 8 bytes main revision | '_' | 8 bytes sub-revision | 't' if the row is a deletion
/// ```
///
/// Both numbers are big-endian, so rows are in the order of their revisions.
#[derive(Clone, Copy)]
pub(crate) struct RowKey {
    bytes: [u8; ROW_KEY_BYTES_MAX],
    len: u8,
}

/// The size of the key of a deletion. Other keys are one byte shorter.
pub(crate) const ROW_KEY_BYTES_MAX: usize = 18;

impl Revision {
    pub(crate) fn key(self, deleted: bool) -> RowKey {
        let mut bytes = [0; ROW_KEY_BYTES_MAX];
        bytes[..8].copy_from_slice(&self.main.to_be_bytes());
        bytes[8] = b'_';
        bytes[9..17].copy_from_slice(&u64::from(self.sub).to_be_bytes());
        bytes[17] = b't';
        RowKey { bytes, len: if deleted { 18 } else { 17 } }
    }

    /// Decodes a key. Returns the revision, and whether the row is a deletion.
    pub(crate) fn decode(key: &[u8]) -> Option<(Self, bool)> {
        let (main, rest) = key.split_first_chunk()?;
        let (sub, rest) = rest.strip_prefix(b"_")?.split_first_chunk()?;
        let main = i64::from_be_bytes(*main);
        let revision = Self { main, sub: u64::from_be_bytes(*sub).try_into().ok()? };
        let valid = (0..=MAIN_MAX).contains(&main) && matches!(rest, b"" | b"t");
        valid.then_some((revision, rest == b"t"))
    }
}

impl Deref for RowKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

impl fmt::Debug for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Revision::decode(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_etcds_keys() {
        let revision = Revision { main: 0x0102, sub: 3 };
        let put = b"\0\0\0\0\0\0\x01\x02_\0\0\0\0\0\0\0\x03";
        assert_eq!(*revision.key(false), put[..]);
        assert_eq!(*revision.key(true), [&put[..], b"t"].concat()[..]);
        assert_eq!(Revision::decode(put), Some((revision, false)));
        assert_eq!(Revision::decode(&revision.key(true)), Some((revision, true)));
    }

    #[test]
    fn refuses_invalid_keys() {
        let valid = Revision { main: 7, sub: 0 }.key(true);
        for len in 0..17 {
            assert_eq!(Revision::decode(&valid[..len]), None);
        }
        assert_eq!(Revision::decode(&[&valid[..], b"t"].concat()), None);
        for (position, byte) in [(0, 0x80), (0, 0x7f), (8, b'-'), (9, 1), (17, b'u')] {
            let mut key = valid.to_vec();
            key[position] = byte;
            assert_eq!(Revision::decode(&key), None, "byte {position}");
        }
    }
}
