//! Compresses the bytes of a stream into sections.
//!
//! This module does no I/O. `backoff.rs` decides when to skip the compression.

use super::backoff::Backoff;
use super::{COMPRESSED, LEVEL, PLAIN_BYTES_MAX, PREFIX_BYTES, WINDOW_LOG, prefix};
use crate::buf::WriteQueue;
use bytes::Buf;
use std::io;
use zstd_safe::{CCtx, CParameter, InBuffer, OutBuffer, compress_bound, get_error_name};

/// Shorter input is never compressed. A heartbeat or a response has 40 to 60 bytes.
///
/// In etcd's captured heartbeats, a call of zstd saves 43 of 64 bytes, and 96 of 128. So only the second saves more
/// than the 66 bytes of the packet's headers. The test `short_input_saves_little` measures that.
const PLAIN_BYTES_MIN: usize = 128;

/// The compressor of one connection. It allocates its window for the first section.
pub(crate) struct Compressor {
    pub(super) context: CCtx<'static>,
    backoff: Backoff,
}

impl Compressor {
    pub(crate) fn new() -> Self {
        let mut context = CCtx::create();
        for parameter in [CParameter::CompressionLevel(LEVEL), CParameter::WindowLog(WINDOW_LOG)] {
            context.set_parameter(parameter).expect("the constants are within zstd's bounds");
        }
        Self { context, backoff: Backoff::default() }
    }

    /// Returns whether the next `len` bytes go into a stored section. If not, call [`compress`](Self::compress).
    pub(crate) fn stores(&mut self, len: usize) -> bool {
        len < PLAIN_BYTES_MIN || self.backoff.skips(len)
    }

    /// Takes at most `len` bytes from `plain`, and appends them to `out` as one compressed section.
    ///
    /// Returns how many bytes it took. The section must be sent even if it has not shrunk, because later sections may refer to it.
    pub(crate) fn compress(
        &mut self,
        plain: &mut impl Buf,
        len: usize,
        out: &mut WriteQueue,
    ) -> io::Result<usize> {
        let len = self.backoff.attempt_bytes(len.min(PLAIN_BYTES_MAX));
        let later = out.put_later(PREFIX_BYTES);
        let mut output = OutBuffer::around(out.tail(compress_bound(len)));
        let mut plain = plain.take(len);
        while plain.has_remaining() {
            let mut input = InBuffer::around(plain.chunk());
            self.context.compress_stream(&mut output, &mut input).map_err(failed)?;
            let taken = input.pos();
            plain.advance(taken);
        }
        if self.context.flush_stream(&mut output).map_err(failed)? > 0 {
            return Err(io::Error::other("cannot compress: the section exceeds zstd's own bound"));
        }
        let compressed = output.pos();
        out.commit(compressed);
        out.fill(later, &prefix(COMPRESSED, compressed));
        self.backoff.record(len, compressed);
        Ok(len)
    }
}

fn failed(code: usize) -> io::Error {
    io::Error::other(format!("cannot compress: {}", get_error_name(code)))
}
