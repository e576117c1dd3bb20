//! Decides when to try compression and when to skip it.
//!
//! After an attempt that saves too little, the next bytes are sent uncompressed. This pause grows with each
//! failure. So only 1 in 257 bytes of encrypted or already compressed data reaches the compressor.
//!
//! `compressor.rs` and `part.rs` compress.

/// An attempt fails unless it saves more than `1 / SAVING_FRACTION` of its input.
const SAVING_FRACTION: usize = 8;

/// The longest pause, as a multiple of the length of the failed attempt.
const FACTOR_MAX: usize = 256;

/// The maximum length of an attempt after a failure.
const RETRY_BYTES_MAX: usize = 16 << 10;

/// The longest pause: 4 MiB.
const PAUSE_BYTES_MAX: usize = RETRY_BYTES_MAX * FACTOR_MAX;

/// The back-off state after the recent compression attempts.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// How many more bytes to send uncompressed.
    pause_bytes: usize,
    /// The length of the pause, as a multiple of the length of the last attempt. It is 0 while the data shrinks.
    factor: usize,
    /// By how many bytes the last failed attempt missed the required saving.
    ///
    /// Later attempts reset `factor` only once they have together exceeded the required saving by as many bytes.
    /// Otherwise a few responses between encrypted proposals would end the back-off again and again.
    shortfall_bytes: usize,
}

impl Backoff {
    /// Returns whether to send the next `len` bytes uncompressed. Skipped bytes shorten the wait for the next attempt to compress.
    pub(super) fn skips(&mut self, len: usize) -> bool {
        // Compress a batch that is at least twice as long as the remaining pause, unless many attempts have failed.
        let pause_min = if self.factor == FACTOR_MAX { 0 } else { len / 2 };
        let skips = self.pause_bytes > pause_min;
        self.pause_bytes = self.pause_bytes.saturating_sub(len);
        skips
    }

    /// Returns how many of the next `len` bytes to try.
    pub(super) fn attempt_bytes(&self, len: usize) -> usize {
        if self.factor == 0 { len } else { len.min(RETRY_BYTES_MAX) }
    }

    /// Records that `plain` bytes were compressed to `compressed` bytes. Returns whether that saved enough.
    pub(super) fn record(&mut self, plain: usize, compressed: usize) -> bool {
        let goal = plain - plain / SAVING_FRACTION;
        if compressed >= goal {
            self.shortfall_bytes = compressed - goal;
            self.factor = (self.factor * 4).clamp(1, FACTOR_MAX);
            self.pause_bytes = (plain * self.factor).min(PAUSE_BYTES_MAX);
            return false;
        }
        self.shortfall_bytes = self.shortfall_bytes.saturating_sub(goal - compressed);
        if self.shortfall_bytes == 0 {
            self.factor = 0;
        }
        true
    }
}
