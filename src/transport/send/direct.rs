//! Lets the sender write a lone message itself, so that the peer already works while the sender's task goes on.
//!
//! The writer task is still woken. It updates the counters, writes any remaining bytes, and handles errors. Messages
//! that are sent before it runs form a batch as usual. TLS has no direct writes, because the writer task owns the TLS session.
//!
//! `queue/timing.rs` calls this, and `writer.rs` makes all other writes.

use super::slices::with_slices;
use crate::buf::WriteQueue;
use bytes::Buf;
use socket2::SockRef;
use std::io::{self, Write};
use std::net::{Shutdown, TcpStream};

/// Direct writes start after this many consecutive sends to an idle writer. If sends come in groups, a direct write of the
/// first one would cost an extra system call.
const LONE_SENDS_MIN: u8 = 4;

/// A second handle of a stream's socket.
#[derive(Debug)]
pub(crate) struct Direct {
    socket: TcpStream,
    lone_sends: u8,
}

impl Direct {
    /// Duplicates the socket. Returns `None` if that fails, and outside Unix, where the duplicate might block.
    pub(super) fn new(socket: &tokio::net::TcpStream) -> Option<Self> {
        let socket = cfg!(unix).then(|| SockRef::from(socket).try_clone().ok())??;
        Some(Self { socket: socket.into(), lone_sends: 0 })
    }

    /// Records a send, or a whole burst. Returns whether it should be written directly.
    #[inline]
    pub(super) fn record_send(&mut self, is_writer_idle: bool) -> bool {
        self.lone_sends = if is_writer_idle { self.lone_sends.saturating_add(1) } else { 0 };
        self.lone_sends > LONE_SENDS_MIN
    }

    /// Writes once, and leaves `buffer` unchanged.
    pub(super) fn write(&mut self, buffer: &WriteQueue) -> io::Result<usize> {
        match buffer.slices() {
            1 => self.socket.write(buffer.chunk()),
            _ => with_slices(buffer, |slices| self.socket.write_vectored(slices)),
        }
    }

    /// Shuts down writing after an incomplete batch. The peer would read any later bytes as part of that batch.
    pub(super) fn abort(&self) {
        let _ = self.socket.shutdown(Shutdown::Write);
    }
}
