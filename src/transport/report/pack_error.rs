//! What can be wrong with a compressed body. The type also exists without the feature `compression`.
//!
//! `protocol/compression/unpacker.rs` checks the packs.

use std::fmt;

/// What is invalid in a compressed body. `docs/wire.md` describes its packs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PackError {
    /// A pack is neither stored nor compressed.
    UnknownKind,
    /// A pack is empty, or longer than a sender may make it.
    Length,
    /// A compressed pack expands to more than 128 KiB.
    Expansion,
    /// The Zstandard frame has ended. It must stay open for the whole body.
    FrameEnded,
    /// Zstandard rejected the data with this error message.
    Zstandard(&'static str),
    /// The body ends within a pack or within its message.
    Truncated,
}

impl fmt::Display for PackError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownKind => "a pack has an unknown kind",
            Self::Length => "a pack is empty or too long",
            Self::Expansion => "a pack expands to more than 128 KiB",
            Self::FrameEnded => "the frame of Zstandard has ended",
            Self::Zstandard(text) => text,
            Self::Truncated => "the body ends within a pack or a message",
        })
    }
}

impl std::error::Error for PackError {}
