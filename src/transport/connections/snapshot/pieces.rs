//! Reads the body of a snapshot in pieces. By default a thread that may block reads one piece ahead of the socket.
//!
//! `parts.rs` and `whole.rs` write the pieces.

use crate::transport::ConnectionError;
use std::future::Future;
use std::io::{self, Read};
use std::mem::{replace, take};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};

/// The next bytes of a body. An empty piece is its end.
pub(super) struct Piece {
    pub(super) bytes: Vec<u8>,
    /// The CRC-32C of the body up to the end of this piece, if it is computed.
    pub(super) checksum: Option<u32>,
}

/// The rest of a body.
pub(super) struct Unread {
    pub(super) reader: Box<dyn Read + Send>,
    /// How many bytes the reader must still return, if that is known.
    pub(super) left: Option<u64>,
    /// The checksum so far, or `None` if nobody needs one.
    pub(super) checksum: Option<u32>,
    pub(super) piece_bytes: usize,
}

impl Unread {
    /// Reads the next piece into `bytes`. If no bytes are left, this checks that the reader has ended.
    fn read(mut self, mut bytes: Vec<u8>) -> io::Result<(Self, Piece)> {
        let len = self.left.unwrap_or(u64::MAX).min(self.piece_bytes as u64);
        bytes.clear();
        bytes.reserve_exact(usize::try_from(len).unwrap_or(self.piece_bytes));
        // At the end, try to read another byte.
        let read = (&mut self.reader).take(len.max(1)).read_to_end(&mut bytes)? as u64;
        if self.left.is_some() && read != len {
            let what = if read < len { "fewer" } else { "more" };
            let text = format!("the reader returned {what} bytes than announced");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        self.left = self.left.map(|left| left - read);
        self.checksum = self.checksum.map(|checksum| crc32c::crc32c_append(checksum, &bytes));
        let piece = Piece { bytes, checksum: self.checksum };
        Ok((self, piece))
    }
}

/// The pieces of a body.
pub(super) struct Pieces {
    next: Next,
    /// The memory of a written piece, to read the next one into.
    pub(super) spare: Vec<u8>,
}

enum Next {
    /// A thread reads the next piece.
    Reading(JoinHandle<io::Result<(Unread, Piece)>>),
    /// The sending task reads the next piece itself. The mutex is never locked. It only makes this type `Sync`.
    Unread(Mutex<Unread>),
    Ended,
}

impl Pieces {
    pub(super) fn new(unread: Unread, uses_threads: bool) -> Self {
        let next = match uses_threads {
            true => Next::Reading(spawn_blocking(|| unread.read(Vec::new()))),
            false => Next::Unread(unread.into()),
        };
        Self { next, spare: Vec::new() }
    }

    /// Returns the next piece. Returns an error if the body has already ended or failed.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Piece, ConnectionError>> {
        let (read, uses_threads) = match replace(&mut self.next, Next::Ended) {
            Next::Reading(mut reading) => {
                let Poll::Ready(read) = Pin::new(&mut reading).poll(cx) else {
                    self.next = Next::Reading(reading);
                    return Poll::Pending;
                };
                (read.map_err(failed_task)?, true)
            }
            Next::Unread(unread) => {
                let unread = unread.into_inner().unwrap_or_else(PoisonError::into_inner);
                let read = catch_unwind(AssertUnwindSafe(|| unread.read(take(&mut self.spare))));
                (read.unwrap_or_else(|_| Err(io::Error::other("the reader panicked"))), false)
            }
            Next::Ended => return Poll::Ready(Err(ConnectionError::Stopped)),
        };
        let (unread, piece) = read.map_err(ConnectionError::Snapshot)?;
        self.next = match (piece.bytes.is_empty(), uses_threads) {
            (true, _) => Next::Ended,
            (false, true) => {
                let spare = take(&mut self.spare);
                Next::Reading(spawn_blocking(|| unread.read(spare)))
            }
            (false, false) => Next::Unread(unread.into()),
        };
        Poll::Ready(Ok(piece))
    }
}

pub(super) fn failed_task(error: JoinError) -> ConnectionError {
    ConnectionError::Snapshot(io::Error::other(error))
}
