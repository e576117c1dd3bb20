//! The checksums of the rows that the last compaction has kept.
//!
//! etcd's hash of a compaction is a CRC of nearly all rows. Most of them were part of the hash before it too. CRCs
//! can be joined, so the store keeps those of short runs of rows, and reads only the runs that have changed.

use crate::revision::Revision;

/// A row of this size is a run of its own, and a run of this size takes no further rows.
const RUN_BYTES: u32 = if cfg!(test) { 200 } else { 2 << 10 };

/// The rows that are visible at a revision, in the order of the file.
#[derive(Debug)]
pub(crate) struct Survivors {
    pub(crate) revision: i64,
    pub(crate) runs: Vec<Run>,
}

/// Rows that follow each other in a hash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    /// The two parts of the last row's revision. With a `Revision`, a run would take 32 bytes instead of 24.
    main: i64,
    sub: u32,
    crc: u32,
    bytes: u32,
    pub(crate) has_one_row: bool,
}

impl Survivors {
    pub(crate) fn push(&mut self, run: Run) {
        match self.runs.last_mut() {
            Some(last) if last.bytes.max(run.bytes) < RUN_BYTES => {
                let (crc, bytes) = (run.append_to(last.crc), last.bytes + run.bytes);
                *last = Run { crc, bytes, has_one_row: false, ..run };
            }
            _ => self.runs.push(run),
        }
    }
}

impl Run {
    /// Returns the run of one row, unless the row has 4 GiB or more.
    pub(crate) fn of(Revision { main, sub }: Revision, key: &[u8], pair: &[u8]) -> Option<Self> {
        let bytes = u32::try_from(key.len() + pair.len()).ok()?;
        let crc = crc32c::crc32c_append(crc32c::crc32c(key), pair);
        Some(Self { main, sub, crc, bytes, has_one_row: true })
    }

    pub(crate) const fn last(&self) -> Revision {
        Revision { main: self.main, sub: self.sub }
    }

    /// Returns the CRC of the bytes that have the CRC `before`, followed by this run.
    ///
    /// `crc32c::crc32c_combine` computes the same, but takes longer than reading the run again.
    pub(crate) fn append_to(&self, before: u32) -> u32 {
        let digits = self.bytes.to_le_bytes().into_iter().zip(&SHIFTS);
        let shifts = digits.filter(|(digit, _)| *digit > 0);
        shifts.map(|(digit, shifts)| shifts[usize::from(digit)]).fold(before, multiply) ^ self.crc
    }
}

/// `SHIFTS[place][digit]` is the factor by which `digit * 256^place` further bytes multiply a CRC.
static SHIFTS: [[u32; 256]; 4] = {
    // The highest bit stands for 1, and each lower bit for the next power of x. One byte multiplies by x^8.
    let (mut shifts, mut factor, mut place) = ([[1 << 31; 256]; 4], 1 << 23, 0);
    while place < 4 {
        let mut digit = 1;
        while digit < 256 {
            shifts[place][digit] = multiply(shifts[place][digit - 1], factor);
            digit += 1;
        }
        factor = multiply(shifts[place][255], factor);
        place += 1;
    }
    shifts
};

/// Multiplies two polynomials, modulo that of CRC-32C.
const fn multiply(one: u32, mut other: u32) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let (mut product, mut power) = (0, 0);
    while power < 32 {
        product ^= other * (one >> (31 - power) & 1);
        other = (other >> 1) ^ (POLYNOMIAL * (other & 1));
        power += 1;
    }
    product
}

const _: () = assert!(size_of::<Run>() == 24);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joins_checksums_like_the_library() {
        let mut random = fastrand::Rng::with_seed(1);
        for bits in 0..32 {
            let (before, crc, bytes) =
                (random.u32(..), random.u32(..), random.u32(1 << 31..) >> bits);
            let run = Run { main: 0, sub: 0, crc, bytes, has_one_row: true };
            let expected = crc32c::crc32c_combine(before, crc, bytes as usize);
            assert_eq!(run.append_to(before), expected, "{bytes} bytes");
        }
    }
}
