//! Reads the numbers and lengths of frames, protobuf and calls from untrusted bytes.
//!
//! A [`Reader`] has only the bytes that are left, so it cannot pass its end. A read that does not fit
//! returns `None`, and consumes nothing. `clippy::indexing_slicing` is denied here and in the decoders.
//!
//! The reader knows no limit and no error. `raftpb/proto_reader.rs` adds protobuf's fields and errors, and
//! `codec` compares lengths with their limits.
//!
//! Two kinds of code handle untrusted bytes without a reader:
//!
//! - The parsers of HTTP, certificates and compressed sections use checked methods such as `get`, which cannot panic.
//! - The owner of a buffer cuts and moves bytes with `advance`, `split_at`, `copy_within` and the like. These can panic,
//!   and the lint does not cover them. So they get only counts of bytes that have arrived, such as a [`Span`] or an
//!   `http::Step`. Never pass them a length that a peer has only announced.

/// The position of a payload in received bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl Span {
    pub(crate) const fn len(self) -> usize {
        self.end - self.start
    }
}

/// A cursor in a buffer. Its positions are offsets in that buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The position after `rest`.
    end: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, end: bytes.len() }
    }

    /// Reads `bytes` from `start` on.
    #[inline]
    pub(crate) fn at(bytes: &'a [u8], start: usize) -> Option<Self> {
        Some(Self { rest: bytes.get(start..)?, end: bytes.len() })
    }

    /// Reads the number at `start` of `bytes`.
    #[inline]
    pub(crate) fn u64_at(bytes: &'a [u8], start: usize) -> Option<u64> {
        Self::new(bytes.get(start..start + 8)?).u64()
    }

    /// Reads `span` of `bytes`. The reader is empty if they end earlier.
    #[inline]
    pub(crate) fn over(bytes: &'a [u8], span: Span) -> Self {
        Self { rest: bytes.get(span.start..span.end).unwrap_or_default(), end: span.end }
    }

    /// Returns the bytes that are left.
    #[inline]
    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns where the bytes that are left lie.
    #[inline]
    pub(crate) const fn span(&self) -> Span {
        Span { start: self.end - self.rest.len(), end: self.end }
    }

    /// Returns a reader of the next `count` bytes, and passes them.
    #[inline]
    pub(crate) fn take(&mut self, count: usize) -> Option<Self> {
        let taken;
        (taken, self.rest) = self.rest.split_at_checked(count)?;
        Some(Self { rest: taken, end: self.span().start })
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let taken;
        (taken, self.rest) = self.rest.split_first_chunk()?;
        Some(*taken)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_be_bytes)
    }

    /// Reads a big-endian number, as all frames have them.
    #[inline]
    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// Passes `expected` if these bytes come next, and returns whether they do.
    #[inline]
    pub(crate) fn skip<const N: usize>(&mut self, expected: &[u8; N]) -> bool {
        match self.rest.split_first_chunk() {
            Some((found, rest)) if found == expected => self.rest = rest,
            _ => return false,
        }
        true
    }

    /// Reads a varint of at most 64 bits.
    #[inline]
    pub(crate) fn varint(&mut self) -> Option<u64> {
        let (low, whole) = (|byte: u8| u64::from(byte & 0x7f), u64::from);
        let (value, rest) = match *self.rest {
            [a, ref rest @ ..] if a < 0x80 => (whole(a), rest),
            [a, b, ref rest @ ..] if b < 0x80 => (low(a) | whole(b) << 7, rest),
            [a, b, c, ref rest @ ..] if c < 0x80 => (low(a) | low(b) << 7 | whole(c) << 14, rest),
            _ => match read_long_varint(self.rest) {
                (_, 0) => return None,
                (value, len) => (value, self.rest.get(len..)?),
            },
        };
        self.rest = rest;
        Some(value)
    }

    /// Reads `key` and the varint after it. Returns 0 if another byte, or only one, is left.
    #[inline(always)]
    pub(crate) fn varint_after(&mut self, key: u8) -> Option<u64> {
        match *self.rest {
            [first, value, ref rest @ ..] if first == key => {
                if value < 0x80 {
                    self.rest = rest;
                    return Some(u64::from(value));
                }
                let (value, len) = read_long_varint(self.rest.get(1..)?);
                self.rest = if len > 0 { self.rest.get(1 + len..)? } else { return None };
                Some(value)
            }
            _ => Some(0),
        }
    }

    /// Returns `value` if all bytes are read. So it rejects trailing bytes.
    #[inline]
    pub(crate) fn finish<T>(self, value: T) -> Option<T> {
        self.rest.is_empty().then_some(value)
    }
}

/// The highest bit of each of eight bytes. In a varint it is set if another byte follows.
pub(crate) const MORE: u64 = 0x8080_8080_8080_8080;

/// Reads a varint at the front of `bytes`, and returns its value and its length.
///
/// The length is 0 if the varint does not end or has more than 64 bits. Eight bytes are read at
/// once, because the ids of members take ten.
#[inline(never)]
fn read_long_varint(bytes: &[u8]) -> (u64, usize) {
    let Some((word, behind)) = bytes.split_first_chunk() else {
        return read_last_varint(bytes);
    };
    let word = u64::from_le_bytes(*word);
    let ends = !word & MORE;
    if ends != 0 {
        let len = ends.trailing_zeros() as usize / 8 + 1;
        return (gather(word & (ends ^ (ends - 1))), len);
    }
    match behind {
        [a, ..] if *a < 0x80 => (gather(word) | u64::from(*a) << 56, 9),
        // Only one bit of the tenth byte is left, the 64th.
        [a, b, ..] if *b < 2 => {
            (gather(word) | u64::from(*a & 0x7f) << 56 | u64::from(*b) << 63, 10)
        }
        _ => (0, 0),
    }
}

/// Does what [`read_long_varint`] does, for fewer than eight bytes.
fn read_last_varint(bytes: &[u8]) -> (u64, usize) {
    let mut value = 0;
    for (position, byte) in bytes.iter().enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * position);
        if *byte < 0x80 {
            return (value, position + 1);
        }
    }
    (0, 0)
}

/// Joins the lower seven bits of eight bytes.
#[inline]
const fn gather(bytes: u64) -> u64 {
    let bits = bytes & 0x007f_007f_007f_007f | (bytes & 0x7f00_7f00_7f00_7f00) >> 1;
    let bits = bits & 0x0000_3fff_0000_3fff | (bits & 0x3fff_0000_3fff_0000) >> 2;
    bits & 0x0fff_ffff | (bits & 0x0fff_ffff_0000_0000) >> 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_varint_that_does_not_end_after_its_key() {
        assert_eq!(Reader::new(&[0x08, 0x80]).varint_after(0x08), None);
    }
}
