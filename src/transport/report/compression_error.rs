//! What can be wrong with a compressed body. The type also exists without the feature `compression`.
//!
//! `protocol/compression/decompressor.rs` checks the sections.

use std::fmt;

/// The reason why a compressed body is invalid. `docs/wire.md` describes its sections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CompressionError {
    /// A section is neither stored nor compressed.
    UnknownKind,
    /// A section is empty, or longer than a sender may make it.
    Length,
    /// A compressed section expands to more than 128 KiB.
    Expansion,
    /// The Zstandard frame has ended. It must stay open for the whole body.
    FrameEnded,
    /// Zstandard rejected the data with this error message.
    Zstandard(&'static str),
    /// The body ends within a section or within its message.
    Truncated,
}

impl fmt::Display for CompressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownKind => "a section has an unknown kind",
            Self::Length => "a section is empty or too long",
            Self::Expansion => "a section expands to more than 128 KiB",
            Self::FrameEnded => "the frame of Zstandard has ended",
            Self::Zstandard(text) => text,
            Self::Truncated => "the body ends within a section or a message",
        })
    }
}

impl std::error::Error for CompressionError {}
