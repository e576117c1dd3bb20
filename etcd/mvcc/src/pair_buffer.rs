//! Encodes pairs as the field `kvs` of a response, in parts.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use std::mem;

/// The size that a part should have, in bytes.
pub(crate) const PART_BYTES: usize = 256 << 10;

/// The field `kvs` of a response.
const PAIRS: u32 = 2;

/// Returns what a pair of `bytes` adds to a response.
pub(crate) fn encoded_bytes(bytes: usize) -> usize {
    key_len(PAIRS) + encoded_len_varint(bytes as u64) + bytes
}

/// Collects encoded pairs.
#[derive(Default)]
pub(crate) struct PairBuffer {
    full: Vec<Bytes>,
    last: Vec<u8>,
}

impl PairBuffer {
    pub(crate) fn push(&mut self, pair: &[u8]) {
        let bytes = encoded_bytes(pair.len());
        if self.last.capacity() - self.last.len() < bytes {
            self.end_part();
            self.last.reserve_exact(bytes.max(PART_BYTES));
        }
        self.push_prefix(pair);
        self.last.extend_from_slice(pair);
    }

    /// Adds a pair. A large pair is not copied: its tag and length become one part, and the pair becomes the next part.
    pub(crate) fn lend(&mut self, pair: Bytes) {
        if pair.len() < PART_BYTES {
            return self.push(&pair);
        }
        self.end_part();
        self.push_prefix(&pair);
        self.end_part();
        self.full.push(pair);
    }

    fn push_prefix(&mut self, pair: &[u8]) {
        encode_key(PAIRS, WireType::LengthDelimited, &mut self.last);
        encode_varint(pair.len() as u64, &mut self.last);
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.end_part();
        self.full
    }

    fn end_part(&mut self) {
        let mut part = mem::take(&mut self.last);
        // The caller's budget counts only the length of a part, so a part must not keep much unused capacity.
        if part.len() < part.capacity() / 8 * 7 {
            part.shrink_to_fit();
        }
        self.full.extend((!part.is_empty()).then(|| part.into()));
    }
}
