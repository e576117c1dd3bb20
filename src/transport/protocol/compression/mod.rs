//! Compression between members of raftwire. Sans-IO. `docs/wire.md` describes the protocol.
//!
//! The body of a compressed stream consists of sections. Their contents together are the usual stream.
//!
//! ```text
//! 00 | length: 4 | bytes of the stream                  a stored section
//! 01 | length: 4 | the next blocks of the zstd frame    a compressed section
//! ```
//!
//! All compressed sections of a connection continue one frame of Zstandard, so a message can refer to earlier ones.
//! Stored sections bypass that frame, so data that does not shrink is not copied into its window.
//! These are four link heartbeats of `msgappv2`. The first is stored, and the others are compressed:
//!
//! ```hex
//! 00 00000001 00
//! 01 0000000a 28b52ffd0040 1a000000
//! ```
//!
//! `send/compression.rs` and `streams/decompression.rs` connect this to the streams.

mod backoff;
mod compressor;
mod decompressor;
mod part;

pub(crate) use compressor::Compressor;
pub use decompressor::Decompressor;
pub(crate) use decompressor::charge_state;
pub(crate) use part::{PartCompressor, decompress_part};

/// The length of the prefix of a section.
pub(crate) const PREFIX_BYTES: usize = 5;
const STORED: u8 = 0;
const COMPRESSED: u8 = 1;

/// How many bytes of the stream a compressed section may contain. This is the largest block of Zstandard.
pub(crate) const PLAIN_BYTES_MAX: usize = 128 << 10;

/// The longest compressed section. Zstandard adds less than 1 KiB to a block that does not shrink.
const COMPRESSED_BYTES_MAX: usize = PLAIN_BYTES_MAX + (1 << 10);

/// The longest stored section. It holds one batch: about 1 MiB, plus a last message of up to 2 GiB.
const STORED_BYTES_MAX: usize = 3 << 30;

/// An upper bound for the memory of a decompressor, with its window and the buffer of its reader.
pub(crate) const STATE_BYTES: usize = 1 << 20;

/// The window has 256 KiB. A receiver refuses a larger one, which would not fit into [`STATE_BYTES`].
const WINDOW_LOG: u32 = 18;

/// The fastest level that still has entropy coding.
const LEVEL: i32 = 1;

/// Returns the prefix of a stored section of `len` bytes.
pub(crate) fn stored_prefix(len: usize) -> [u8; PREFIX_BYTES] {
    prefix(STORED, len)
}

fn prefix(kind: u8, len: usize) -> [u8; PREFIX_BYTES] {
    // A section has at most one batch, and no batch is as long as 4 GiB.
    let [a, b, c, d] = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
    [kind, a, b, c, d]
}

#[cfg(test)]
mod tests;
