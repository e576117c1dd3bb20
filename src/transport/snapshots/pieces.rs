//! Reads the body of a snapshot in pieces. By default a thread reads a blocking body one piece ahead of the socket.
//!
//! `send_parts.rs` and `send_whole.rs` write the pieces.

use crate::buf::WriteQueue;
use crate::transport::handler::snapshot_body::Source;
use crate::transport::{ConnectionError, SnapshotBody};
use bytes::{Buf, BufMut};
use std::future::{self, poll_fn};
use std::io::{self, Read};
use std::mem::take;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt;
use tokio::task::spawn_blocking;

/// The pieces of a body.
pub(super) struct Pieces {
    /// `None` once the body has ended or failed.
    next: Option<Reading>,
    /// The memory of a written piece, to read the next one into.
    pub(super) spare: Vec<u8>,
}

type Reading = Pin<Box<dyn Future<Output = io::Result<(Source, Unread, Piece)>> + Send>>;

/// The next bytes of a body. An empty piece is its end.
pub(super) struct Piece {
    pub(super) bytes: Vec<u8>,
    /// The CRC-32C of all bytes up to the end of this piece. `None` if the snapshot is sent without checksums.
    pub(super) checksum: Option<u32>,
}

/// What is left to read.
struct Unread {
    /// Bytes that precede the body.
    envelope: WriteQueue,
    /// How many bytes the body must still return, if that is known.
    left: Option<u64>,
    /// The checksum so far, or `None` if nobody needs one.
    checksum: Option<u32>,
    piece_bytes: usize,
    uses_threads: bool,
}

impl Pieces {
    /// With an `envelope`, the pieces begin with it and have checksums.
    pub(super) fn new(
        envelope: Option<WriteQueue>,
        SnapshotBody { source, bytes: left }: SnapshotBody,
        piece_bytes: usize,
        uses_threads: bool,
    ) -> Self {
        let (checksum, envelope) = (envelope.as_ref().map(|_| 0), envelope.unwrap_or_default());
        let unread = Unread { envelope, left, checksum, piece_bytes, uses_threads };
        Self { next: Some(unread.start(source, Vec::new())), spare: Vec::new() }
    }

    /// Waits until the next piece is read.
    pub(super) async fn prepare(&mut self) {
        let read = poll_fn(|cx| self.poll_read(cx)).await;
        self.next = Some(Box::pin(future::ready(read)));
    }

    /// Returns the next piece. Returns an error if the body has already ended or failed.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Piece, ConnectionError>> {
        let read = ready!(self.poll_read(cx));
        self.next = None;
        let (source, unread, piece) = read.map_err(ConnectionError::Snapshot)?;
        self.next = (!piece.bytes.is_empty()).then(|| unread.start(source, take(&mut self.spare)));
        Poll::Ready(Ok(piece))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Source, Unread, Piece)>> {
        let next = self.next.as_mut().ok_or(io::ErrorKind::UnexpectedEof)?;
        let polled = catch_unwind(AssertUnwindSafe(|| next.as_mut().poll(cx)));
        polled.unwrap_or_else(|_| Poll::Ready(Err(io::Error::other("the reader panicked"))))
    }
}

impl Unread {
    /// Returns the future that reads the next piece into `bytes`. A thread begins with that at once.
    fn start(mut self, source: Source, mut bytes: Vec<u8>) -> Reading {
        let mut reader: Box<dyn Read + Send> = match source {
            Source::File(file) => Box::new(file),
            Source::Reader(reader) => reader,
            Source::Later(build) => {
                return Box::pin(async move {
                    let body = build.await?;
                    self.left = body.bytes;
                    self.start(body.source, bytes).await
                });
            }
            Source::Async(mut reader) => {
                let (len, limit) = self.begin(&mut bytes);
                return Box::pin(async move {
                    let read = (&mut reader).take(limit).read_to_end(&mut bytes).await?;
                    let piece = self.count(bytes, len, read as u64)?;
                    Ok((Source::Async(reader), self, piece))
                });
            }
        };
        let uses_threads = self.uses_threads;
        let read = move || {
            let (len, limit) = self.begin(&mut bytes);
            let read = (&mut reader).take(limit).read_to_end(&mut bytes)?;
            let piece = self.count(bytes, len, read as u64)?;
            Ok((Source::Reader(reader), self, piece))
        };
        if !uses_threads {
            return Box::pin(async { read() });
        }
        let thread = spawn_blocking(read);
        Box::pin(async { thread.await.map_err(io::Error::other)? })
    }

    /// Begins a piece with the rest of the envelope. Returns how many bytes of the body belong to it, and how many to ask for.
    fn begin(&mut self, bytes: &mut Vec<u8>) -> (u64, u64) {
        let first = self.envelope.len().min(self.piece_bytes);
        let len = self.left.unwrap_or(u64::MAX).min((self.piece_bytes - first) as u64);
        bytes.clear();
        bytes.reserve_exact(first + usize::try_from(len).unwrap_or_default());
        bytes.put((&mut self.envelope).take(first));
        // At the end, try to read another byte. That checks that the reader has ended.
        (len, if first == 0 { len.max(1) } else { len })
    }

    /// Makes a piece of `bytes`. The body had to return `len` of them, and has returned `read`.
    fn count(&mut self, bytes: Vec<u8>, len: u64, read: u64) -> io::Result<Piece> {
        if self.left.is_some() && read != len {
            let what = if read < len { "fewer" } else { "more" };
            let text = format!("the reader returned {what} bytes than announced");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.left = self.left.map(|left| left - read);
        self.checksum = self.checksum.map(|checksum| crc32c::crc32c_append(checksum, &bytes));
        Ok(Piece { bytes, checksum: self.checksum })
    }
}
