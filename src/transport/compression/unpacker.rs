//! Turns packs into the bytes of a stream.
//!
//! The caller asks for the bytes piece by piece. So a pack that expands to many bytes takes no more memory than another one.

use super::{COMPRESSED, PLAIN_BYTES_MAX, PREFIX_BYTES, STATE_BYTES, STORED, WINDOW_LOG};
use crate::buf::{Charge, Pool};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::transport::context::MEMORY_RETRY;
use std::fmt;
use tokio::time::{Instant, sleep};
use zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

/// How many bytes one step decompresses.
const PIECE_BYTES: usize = 32 << 10;

/// The decompressor of one connection. Its errors are texts that say what is invalid.
pub struct Unpacker {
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
    /// In a stored pack.
    Stored {
        left: usize,
    },
    /// In a compressed pack, which has expanded to `plain` bytes so far.
    Compressed {
        left: usize,
        plain: usize,
        may_have_more: bool,
    },
    Failed(&'static str),
}

const BETWEEN_PACKS: State = State::Prefix { bytes: 0, len: 0 };

impl Default for Unpacker {
    fn default() -> Self {
        let mut context = DCtx::create();
        let window = DParameter::WindowLogMax(WINDOW_LOG);
        context.set_parameter(window).expect("the constant is within zstd's bounds");
        Self { context, state: BETWEEN_PACKS, piece: vec![0; PIECE_BYTES].into() }
    }
}

impl Unpacker {
    /// Removes bytes from the front of `input`, and returns up to `bytes_max` bytes of the stream.
    ///
    /// `bytes_max` must not be 0. The result is empty once `input` is empty and all its contents were returned.
    ///
    /// # Errors
    ///
    /// A pack is invalid or exceeds a limit. Every further call returns the same error.
    pub fn next<'a, 'i: 'a>(
        &'a mut self,
        input: &mut &'i [u8],
        bytes_max: usize,
    ) -> Result<&'a [u8], &'static str> {
        loop {
            self.state = match self.state {
                State::Failed(error) => return Err(error),
                State::Stored { left: 0 }
                | State::Compressed { left: 0, may_have_more: false, .. } => BETWEEN_PACKS,
                State::Prefix { bytes, len: PREFIX_BYTES } => State::after_prefix(bytes),
                State::Prefix { bytes, len } => match input.split_off_first() {
                    Some(byte) => {
                        State::Prefix { bytes: bytes << 8 | u64::from(*byte), len: len + 1 }
                    }
                    None => return Ok(&[]),
                },
                State::Stored { left } => {
                    let (stored, rest) = input.split_at(left.min(input.len()).min(bytes_max));
                    (*input, self.state) = (rest, State::Stored { left: left - stored.len() });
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
    ) -> Result<usize, &'static str> {
        let room = bytes_max.min(PIECE_BYTES);
        let mut output = OutBuffer::around(self.piece.split_at_mut(room).0);
        let mut packed = InBuffer::around(input.split_at(left.min(input.len())).0);
        let wanted = self.context.decompress_stream(&mut output, &mut packed);
        if wanted.map_err(get_error_name)? == 0 {
            return Err("the frame of Zstandard has ended");
        }
        let (taken, len) = (packed.pos(), output.pos());
        if plain + len > PLAIN_BYTES_MAX {
            return Err("a pack expands to more than 128 KiB");
        }
        *input = input.split_at(taken).1;
        self.state = State::Compressed {
            left: left - taken,
            plain: plain + len,
            may_have_more: len == room,
        };
        Ok(len)
    }

    /// Returns how many of the next bytes are those of the stream, unchanged.
    pub(crate) fn stored_left(&self) -> usize {
        match self.state {
            State::Stored { left } => left,
            _ => 0,
        }
    }

    /// Whether the input may end here. Call it after [`next`](Self::next) has returned no bytes.
    #[must_use]
    pub fn is_between_packs(&self) -> bool {
        matches!(self.state, State::Prefix { len: 0, .. })
    }
}

/// Counts the memory of an unpacker against the budget of `pool`. Waits for room as long as a message would.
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
        let left = u32::from_be_bytes([a, b, c, d]) as usize;
        match kind {
            _ if left == 0 => Self::Failed("a pack is empty"),
            STORED => Self::Stored { left },
            COMPRESSED => Self::Compressed { left, plain: 0, may_have_more: false },
            _ => Self::Failed("a pack has an unknown kind"),
        }
    }
}

impl fmt::Debug for Unpacker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unpacker").field("state", &self.state).finish_non_exhaustive()
    }
}
