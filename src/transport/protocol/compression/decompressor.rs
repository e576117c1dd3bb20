//! Turns sections into the bytes of a stream.
//!
//! The caller asks for the bytes piece by piece. So a section that expands to many bytes takes no more memory than another one.
//!
//! `streams/decompression.rs` and `pipeline/receiver.rs` supply the sections.

use super::{
    COMPRESSED, COMPRESSED_BYTES_MAX, PLAIN_BYTES_MAX, PREFIX_BYTES, STATE_BYTES, STORED,
    STORED_BYTES_MAX, WINDOW_LOG,
};
use crate::buf::{Charge, Pool, Reader};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::transport::CompressionError;
use crate::transport::protocol::MEMORY_RETRY;
use std::fmt;
use tokio::time::{Instant, sleep};
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

/// How many bytes one step decompresses.
const PIECE_BYTES: usize = 32 << 10;

/// The decompressor of one connection.
///
/// After each read, call [`next`](Self::next) until its result is empty. After an error, close the connection.
pub struct Decompressor {
    pub(super) context: DCtx<'static>,
    state: State,
    piece: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// In a prefix, of which `len` bytes have arrived. They are the lowest bytes of `bytes`.
    Prefix {
        bytes: u64,
        len: usize,
    },
    /// In a stored section.
    Stored {
        left: usize,
    },
    /// In a compressed section, which has expanded to `plain` bytes so far.
    Compressed {
        left: usize,
        plain: usize,
        may_have_more: bool,
    },
    Failed(CompressionError),
}

const BETWEEN_SECTIONS: State = State::Prefix { bytes: 0, len: 0 };

impl Default for Decompressor {
    fn default() -> Self {
        let mut context = DCtx::create();
        let window = DParameter::WindowLogMax(WINDOW_LOG);
        context.set_parameter(window).expect("the constant is within zstd's bounds");
        Self { context, state: BETWEEN_SECTIONS, piece: vec![0; PIECE_BYTES].into() }
    }
}

impl Decompressor {
    /// Removes bytes from the front of `input`, and returns up to `bytes_max` bytes of the stream.
    ///
    /// `bytes_max` must not be 0. The result is empty once `input` is empty and all its contents were returned.
    ///
    /// # Errors
    ///
    /// A section is invalid or exceeds a limit. Every further call returns the same error.
    pub fn next<'a, 'i: 'a>(
        &'a mut self,
        input: &mut &'i [u8],
        bytes_max: usize,
    ) -> Result<&'a [u8], CompressionError> {
        loop {
            self.state = match self.state {
                State::Failed(error) => return Err(error),
                State::Stored { left: 0 }
                | State::Compressed { left: 0, may_have_more: false, .. } => BETWEEN_SECTIONS,
                State::Prefix { bytes, len: PREFIX_BYTES } => State::after_prefix(bytes),
                State::Prefix { bytes, len } => match take(input, 1).first() {
                    Some(byte) => {
                        State::Prefix { bytes: bytes << 8 | u64::from(*byte), len: len + 1 }
                    }
                    None => return Ok(&[]),
                },
                State::Stored { left } => {
                    let stored = take(input, left.min(bytes_max));
                    self.state = State::Stored { left: left - stored.len() };
                    return Ok(stored);
                }
                // zstd fails after several calls that make no progress.
                State::Compressed { may_have_more: false, .. } if input.is_empty() => {
                    return Ok(&[]);
                }
                State::Compressed { left, plain, .. } => {
                    match self.decompress(input, left, plain, bytes_max) {
                        Ok(0) => continue,
                        Ok(len) => return Ok(self.piece.split_at(len).0),
                        Err(error) => State::Failed(error),
                    }
                }
            };
        }
    }

    /// Decompresses into `piece`. Returns the number of bytes there.
    fn decompress(
        &mut self,
        input: &mut &[u8],
        left: usize,
        plain: usize,
        bytes_max: usize,
    ) -> Result<usize, CompressionError> {
        let room = bytes_max.min(PIECE_BYTES);
        let mut output = OutBuffer::around(self.piece.split_at_mut(room).0);
        let mut compressed = InBuffer::around(take(&mut { *input }, left));
        let wanted = self.context.decompress_stream(&mut output, &mut compressed);
        if wanted.map_err(|code| CompressionError::Zstandard(get_error_name(code)))? == 0 {
            return Err(CompressionError::FrameEnded);
        }
        let (taken, len) = (compressed.pos(), output.pos());
        if plain + len > PLAIN_BYTES_MAX {
            return Err(CompressionError::Expansion);
        }
        take(input, taken);
        self.state = State::Compressed {
            left: left - taken,
            plain: plain + len,
            may_have_more: len == room,
        };
        Ok(len)
    }

    /// Returns how many bytes remain in the current stored section, or 0 outside of a stored section.
    pub(crate) fn stored_left(&self) -> usize {
        match self.state {
            State::Stored { left } => left,
            _ => 0,
        }
    }

    /// Whether the input may end here. Call it after [`next`](Self::next) has returned no bytes.
    #[must_use]
    pub fn is_between_sections(&self) -> bool {
        matches!(self.state, State::Prefix { len: 0, .. })
    }
}

/// Removes up to `bytes_max` bytes from the front of `input`.
fn take<'a>(input: &mut &'a [u8], bytes_max: usize) -> &'a [u8] {
    let mut reader = Reader::new(input);
    let taken = reader.take(bytes_max.min(input.len())).map(|taken| taken.rest());
    *input = reader.rest();
    taken.unwrap_or_default()
}

/// Counts the memory of a decompressor against the budget of `pool`. Waits for room as long as a message would.
pub(crate) async fn charge_state(pool: &Pool) -> Result<Charge, DecodeError> {
    let begin = Instant::now();
    loop {
        let waited = begin.elapsed();
        match Charge::new(pool, STATE_BYTES) {
            Some(charge) => return Ok(charge),
            None if waited < pool.config().wait_max => sleep(MEMORY_RETRY).await,
            None => {
                let kind = DecodeErrorKind::Budget { waited };
                return Err(DecodeError::new(kind, "window of Zstandard", 0));
            }
        }
    }
}

impl State {
    fn after_prefix(bytes: u64) -> Self {
        let [.., kind, a, b, c, d] = bytes.to_be_bytes();
        match (kind, usize::try_from(u32::from_be_bytes([a, b, c, d]))) {
            (STORED, Ok(left @ 1..=STORED_BYTES_MAX)) => Self::Stored { left },
            (COMPRESSED, Ok(left @ 1..=COMPRESSED_BYTES_MAX)) => {
                Self::Compressed { left, plain: 0, may_have_more: false }
            }
            (STORED | COMPRESSED, _) => Self::Failed(CompressionError::Length),
            _ => Self::Failed(CompressionError::UnknownKind),
        }
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").field("state", &self.state).finish_non_exhaustive()
    }
}
