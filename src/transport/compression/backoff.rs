//! Decides which bytes are worth an attempt to compress them.
//!
//! After an attempt that saves too little, the next bytes are sent as they are. That pause grows with each failure in a
//! row. So only 1 in 257 bytes of encrypted or compressed data reaches the compressor.

/// An attempt fails unless it saves one in this many bytes.
const SAVING_FRACTION: usize = 8;

/// A pause has at most this many times the bytes of the failed attempt.
const FACTOR_MAX: usize = 256;

/// The length of an attempt after a failure. So the longest pause has 4 MiB.
const RETRY_BYTES_MAX: usize = 16 << 10;

/// What the last attempts have shown.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// How many more bytes are sent as they are.
    pause_bytes: usize,
    /// 0 after a success.
    factor: usize,
}

impl Backoff {
    /// Returns whether the next `len` bytes are sent as they are, and counts them if so.
    pub(super) fn skips(&mut self, len: usize) -> bool {
        // A short pause must not cost a much longer batch its compression, unless many attempts have failed.
        let pause_min = if self.factor == FACTOR_MAX { 0 } else { len / 2 };
        let skips = self.pause_bytes > pause_min;
        self.pause_bytes = self.pause_bytes.saturating_sub(len);
        skips
    }

    /// Returns how many of the next `len` bytes to try.
    pub(super) fn attempt_bytes(&self, len: usize) -> usize {
        if self.factor == 0 { len } else { len.min(RETRY_BYTES_MAX) }
    }

    /// Records that `plain` bytes became `packed` bytes. Returns whether that was worth it.
    pub(super) fn record(&mut self, plain: usize, packed: usize) -> bool {
        let has_shrunk = packed < plain - plain / SAVING_FRACTION;
        self.factor = if has_shrunk { 0 } else { (self.factor * 4).clamp(1, FACTOR_MAX) };
        self.pause_bytes = plain * self.factor;
        has_shrunk
    }
}
