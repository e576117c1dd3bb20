//! The two meta pages, of which one has the last commit.
//!
//! ```text
//! page header | magic u32 | version u32 | page size u32 | flags u32
//! | root page u64 | sequence u64 | free-list page u64 | page count u64 | commit u64 | checksum u64
//! | seal u64 | checksum u64
//! ```
//!
//! Commit `N` writes meta page `N % 2`, so that the other one stays valid until the disk has the
//! new one.
//!
//! bbolt does not read the last two numbers, and writes zeros to their place. So a commit of bbolt has no seal.

use crate::page::{HEADER_BYTES, Header, META, u32_at, u64_at};

/// The size of a meta page's content with its header.
pub(crate) const META_BYTES: usize = HEADER_BYTES + 80;
const CHECKSUM_AT: usize = HEADER_BYTES + 56;
const SEAL_AT: usize = CHECKSUM_AT + 8;
const SEAL_CHECKSUM_AT: usize = SEAL_AT + 8;
const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;
/// The number of the free-list page if the file has none.
pub(crate) const NO_FREE_LIST: u64 = u64::MAX;

/// The state of the file after a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    /// The root page of the tree with the buckets of the top level.
    pub(crate) root: u64,
    /// The sequence number of that tree. Nothing uses it.
    pub(crate) sequence: u64,
    pub(crate) free_list: u64,
    /// All pages of the file have lower numbers.
    pub(crate) page_count: u64,
    /// The number of the commit.
    pub(crate) commit: u64,
    pub(crate) seal: Seal,
}

/// What a commit says about the content of its pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seal {
    /// Nothing, because another program has made the commit.
    None,
    /// The total of their checksums.
    Total(u32),
    /// The content is wrong.
    Condemned,
}

impl Seal {
    fn read(meta: &[u8]) -> Self {
        if u64_at(meta, SEAL_CHECKSUM_AT) != checksum(&meta[HEADER_BYTES..SEAL_CHECKSUM_AT]) {
            return Self::None;
        }
        match u64_at(meta, SEAL_AT) {
            u64::MAX => Self::Condemned,
            total => total.try_into().map_or(Self::None, Self::Total),
        }
    }

    /// Appends the seal to the rest of a meta page.
    fn write(self, meta: &mut Vec<u8>) {
        let number = match self {
            Self::None => return meta.resize(META_BYTES, 0),
            Self::Total(total) => total.into(),
            Self::Condemned => u64::MAX,
        };
        meta.extend_from_slice(&number.to_le_bytes());
        meta.extend_from_slice(&checksum(&meta[HEADER_BYTES..]).to_le_bytes());
    }
}

impl Meta {
    /// Returns `None` if the bytes are not a valid meta page.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..META_BYTES)?;
        let numbers = (u32_at(bytes, 16), u32_at(bytes, 20));
        let is_valid = numbers == (MAGIC, VERSION)
            && u64_at(bytes, CHECKSUM_AT) == checksum(&bytes[HEADER_BYTES..CHECKSUM_AT]);
        is_valid.then(|| Self {
            page_bytes: u32_at(bytes, 24),
            root: u64_at(bytes, 32),
            sequence: u64_at(bytes, 40),
            free_list: u64_at(bytes, 48),
            page_count: u64_at(bytes, 56),
            commit: u64_at(bytes, 64),
            seal: Seal::read(bytes),
        })
    }

    /// Returns the bytes of this meta page, and its number.
    pub(crate) fn write(&self) -> (Vec<u8>, u64) {
        let page = self.commit % 2;
        let mut out = Vec::with_capacity(META_BYTES);
        Header { id: page, kind: META, count: 0, overflow: 0 }.write(&mut out);
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        let numbers = [self.root, self.sequence, self.free_list, self.page_count, self.commit];
        for number in numbers {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&checksum(&out[HEADER_BYTES..]).to_le_bytes());
        self.seal.write(&mut out);
        (out, page)
    }
}

/// The FNV-1a hash with 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
