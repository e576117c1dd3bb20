//! Decides when the log writes zeros ahead of its records.
//!
//! The first write to a reserved block also changes the file system's journal, and its fsync takes about twice
//! as long. One write of zeros does that for many small batches. But each byte of the log is then written twice,
//! so large batches get none.

/// Batches up to this average size get zeros.
const SMALL_BYTES: usize = 6 << 10;

/// How many zeros follow a batch. They delay it by a fraction of a millisecond.
const AHEAD_BYTES: u64 = 128 << 10;
/// The first zeros after a restart or after large batches are fewer, because large batches would waste them.
const FIRST_AHEAD_BYTES: u64 = AHEAD_BYTES / 2;

/// The average size of a batch is taken over about this many batches.
const RECENT_BATCHES: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Zeros {
    /// The offset in the segment up to which blocks were written.
    written: u64,
    /// The moving sum of the sizes of the recent batches.
    recent_bytes: usize,
}

impl Zeros {
    pub(super) const fn begin_segment(&mut self) {
        self.written = 0;
    }

    /// Returns the offset up to which to write, for a batch of `bytes` that ends at `end`.
    pub(super) fn end_of_write(&mut self, bytes: usize, end: u64, segment_bytes: u64) -> u64 {
        self.recent_bytes -= self.recent_bytes / RECENT_BATCHES;
        self.recent_bytes = self.recent_bytes.saturating_add(bytes);
        if end <= self.written || self.recent_bytes > SMALL_BYTES * RECENT_BATCHES {
            return end;
        }
        // The batch begins after the last zeros, so the batch before it had none.
        let is_first = end - self.written > bytes as u64;
        let ahead = if is_first { FIRST_AHEAD_BYTES } else { AHEAD_BYTES };
        self.written = (end + ahead).min(segment_bytes).max(end);
        self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT_BYTES: u64 = 64 << 20;

    /// Returns the zeros that follow each of 1000 batches.
    fn ahead(zeros: &mut Zeros, end: &mut u64, bytes: usize) -> Vec<u64> {
        let write = |_| {
            *end += bytes as u64;
            zeros.end_of_write(bytes, *end, SEGMENT_BYTES) - *end
        };
        (0..1000).map(write).filter(|zeros| *zeros > 0).collect()
    }

    #[test]
    fn only_small_batches_get_zeros() {
        let (zeros, end) = (&mut Zeros::default(), &mut 0);
        assert_eq!(ahead(zeros, end, 300), [AHEAD_BYTES; 3]);
        assert_eq!(ahead(zeros, end, 32 << 10), []);
        assert_eq!(ahead(zeros, end, 300), [FIRST_AHEAD_BYTES, AHEAD_BYTES, AHEAD_BYTES]);
    }

    #[test]
    fn zeros_end_with_the_segment() {
        assert_eq!(ahead(&mut Zeros::default(), &mut (SEGMENT_BYTES - 1000), 300), [700]);
    }
}
