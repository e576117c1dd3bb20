//! Reads a compressed stream: removes the HTTP framing, decompresses the sections, and writes the frames to the decoder's buffer.
//!
//! The rest of a long stored section is read directly into that buffer. This avoids most copies of incompressible data.
//!
//! `compression` has the format, and `delivery.rs` decodes the frames.

use crate::buf::{Charge, Pool};
use crate::error::DecodeError;
use crate::http::{Body, Step};
use crate::transport::protocol::compression::{Decompressor, charge_state};
use crate::transport::{BoxSocket, CompressionError, ConnectionError};
use bytes::{Buf, BufMut, BytesMut};
use std::pin::pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt;

/// The capacity that is reserved in `input` before each read.
const INPUT_BYTES: usize = 16 << 10;

/// If at least this many bytes of a stored section remain, they are read directly into the decoder's buffer.
///
/// A direct read saves a copy, but ends with its section. 100 waiting sections of 1 KiB take 7 reads through `input`, and
/// those of 4 KiB take 26. Those of 64 KiB take 101 instead of 400. The last test of this file counts them.
const DIRECT_BYTES_MIN: usize = 4 << 10;

/// The extra bytes that a direct read requests. They cover the HTTP framing and the prefix of the next section.
const PEEK_BYTES: usize = 64;

/// How many bytes one call produces at most, so that the other tasks run in between.
const PLAIN_BYTES_MAX: usize = 1 << 20;

/// The decompression of one connection.
pub(super) struct DecompressingReader {
    body: Body,
    decompressor: Decompressor,
    /// Received bytes that are not decompressed yet.
    ///
    /// The first `payload` bytes are HTTP payload that `body` has already parsed.
    input: BytesMut,
    payload: usize,
    _charge: Charge,
}

/// The byte counts of one `poll_read` call. At least one of them is not 0.
pub(super) struct ByteCounts {
    /// Bytes from the socket.
    pub(super) read: usize,
    /// Bytes for the decoder.
    pub(super) plain: usize,
}

impl DecompressingReader {
    /// Creates the state for one connection. `early` holds the body bytes that were read together with the HTTP head.
    ///
    /// Fails if the budget of `pool` has no room for the zstd window.
    pub(super) async fn new(body: Body, early: &[u8], pool: &Pool) -> Result<Self, DecodeError> {
        let _charge = charge_state(pool).await?;
        Ok(Self {
            body,
            decompressor: Decompressor::default(),
            input: early.into(),
            payload: 0,
            _charge,
        })
    }

    /// Appends up to `room` bytes of frames to `out`, with at most one read. Returns `None` at the end of the body.
    pub(super) fn poll_read(
        &mut self,
        socket: &mut BoxSocket,
        out: &mut BytesMut,
        room: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<ByteCounts>, ConnectionError>> {
        let (start, room) = (out.len(), room.min(PLAIN_BYTES_MAX));
        let mut decompressed = self.decompress(out, start + room);
        let mut read = 0;
        if out.len() == start {
            decompressed?;
            if !self.body.is_over() {
                read = ready!(self.poll_socket(socket, out, room, cx))?;
            }
            if read == 0 {
                return Poll::Ready(self.finish().map(|()| None));
            }
            decompressed = self.decompress(out, start + room);
        }
        // The frames before an error are delivered first. The next call returns the error again.
        drop(decompressed);
        Poll::Ready(Ok(Some(ByteCounts { read, plain: out.len() - start })))
    }

    /// Decompresses the received bytes, until `out` has the length `end`.
    fn decompress(&mut self, out: &mut BytesMut, end: usize) -> Result<(), ConnectionError> {
        while out.len() < end {
            let mut payload = self.input.split_at(self.payload).0;
            let plain = self.decompressor.next(&mut payload, end - out.len());
            let plain = plain.map_err(ConnectionError::InvalidCompression)?;
            let (is_exhausted, left) = (plain.is_empty(), payload.len());
            out.extend_from_slice(plain);
            self.input.advance(self.payload - left);
            self.payload = left;
            if is_exhausted {
                match self.body.step(&self.input)? {
                    Some(Step::Framing(len)) => self.input.advance(len),
                    Some(Step::Payload(len)) => self.payload = len,
                    Some(Step::End) | None => break,
                }
            }
        }
        Ok(())
    }

    /// Reads once. All earlier bytes must be decompressed.
    fn poll_socket(
        &mut self,
        socket: &mut BoxSocket,
        out: &mut BytesMut,
        room: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<usize, ConnectionError>> {
        self.input.reserve(INPUT_BYTES);
        let stored = self.decompressor.stored_left().min(self.missing_bytes());
        if stored < DIRECT_BYTES_MIN {
            return pin!(socket.read_buf(&mut self.input)).poll(cx).map_err(ConnectionError::Io);
        }
        let start = out.len();
        let mut limited = (&mut *out).limit(room.min(stored.saturating_add(PEEK_BYTES)));
        let read = pin!(socket.read_buf(&mut limited)).poll(cx);
        let read = ready!(read).map_err(ConnectionError::Io)?;
        let len = read.min(stored);
        let (mut plain, rest) = out.split_at(start).1.split_at(len);
        self.input.extend_from_slice(rest);
        // The bytes are already in `out`. These two calls only advance the positions of `body` and `decompressor`.
        self.body.step(plain)?;
        self.decompressor.next(&mut plain, stored).map_err(ConnectionError::InvalidCompression)?;
        out.truncate(start + len);
        Poll::Ready(Ok(read))
    }

    /// Returns how many bytes of the current HTTP chunk have not arrived yet.
    pub(super) fn missing_bytes(&self) -> usize {
        usize::try_from(self.body.payload_left()).unwrap_or(usize::MAX)
    }

    /// Whether only a new HTTP chunk can produce more bytes or an error.
    pub(super) fn is_drained(&self) -> bool {
        self.input.is_empty()
            && self.body.is_between_chunks()
            && self.decompressor.is_between_sections()
    }

    /// Checks whether the stream may end here.
    fn finish(&self) -> Result<(), ConnectionError> {
        self.body.finish()?;
        if !self.input.is_empty() {
            return Err(ConnectionError::UnexpectedBytes);
        }
        let truncated = ConnectionError::InvalidCompression(CompressionError::Truncated);
        self.decompressor.is_between_sections().ok_or(truncated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::protocol::compression::stored_prefix;
    use std::task::Waker;

    /// Reads `count` chunks with `section` from a socket that has them all. Calls `on_progress` after each step.
    async fn read(
        section: &[u8],
        count: usize,
        room: usize,
        mut on_progress: impl FnMut(&DecompressingReader),
    ) {
        let chunk = [format!("{:x}\r\n", section.len()).as_bytes(), section, b"\r\n"].concat();
        let body = std::io::Cursor::new(chunk.repeat(count));
        let mut socket: BoxSocket = Box::new(tokio::io::join(body, tokio::io::sink()));
        let mut decompression =
            DecompressingReader::new(Body::chunked(), &[], &Pool::default()).await.unwrap();
        let cx = &mut Context::from_waker(Waker::noop());
        while let Poll::Ready(Ok(Some(_))) =
            decompression.poll_read(&mut socket, &mut BytesMut::with_capacity(room), room, cx)
        {
            on_progress(&decompression);
        }
    }

    #[tokio::test]
    async fn is_not_drained_while_zstd_holds_bytes() {
        let (three_zeros, mut drained) =
            (b"\x01\0\0\0\x0a\x28\xb5\x2f\xfd\0\x40\x1a\0\0\0", vec![]);
        read(three_zeros, 1, 2, |it| drained.push(it.is_drained())).await;
        assert_eq!(drained, [false, true]);
    }

    #[tokio::test]
    async fn short_stored_sections_share_a_read_and_long_ones_take_one() {
        for (len, expected) in [(1 << 10, 7), (4 << 10, 26), (64 << 10, 101)] {
            let (section, mut reads) = ([&stored_prefix(len)[..], &vec![7; len]].concat(), 0);
            read(&section, 100, 256 << 10, |_| reads += 1).await;
            assert_eq!(reads, expected, "sections of {len} bytes");
        }
    }
}
