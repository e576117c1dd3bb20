//! The settings of a log.

use super::{PrepareSpares, SEGMENT_BYTES};

/// The settings of a log.
#[derive(Clone, Copy, Debug)]
pub struct WalOptions {
    /// The size of a segment. The default is 64,000,000 bytes.
    ///
    /// Once a write has filled a segment to this size, the log continues in a new segment.
    pub segment_bytes: u64,
    /// Which thread prepares spare segments. The default is [`PrepareSpares::Background`].
    pub prepare: PrepareSpares,
    /// How many segments are kept, including those that are still needed. The default is 5.
    pub kept_segments: usize,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self { segment_bytes: SEGMENT_BYTES, prepare: PrepareSpares::default(), kept_segments: 5 }
    }
}
