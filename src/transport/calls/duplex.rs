//! The socket of a connection with calls: its buffers, link heartbeats and timeouts. Both ends use it.
//!
//! `inbox.rs` and `outbox.rs` decode and encode the frames.

use super::frame::HEARTBEAT;
use super::inbox::NoFrame;
use crate::transport::net::progress::ProgressTimeout;
use crate::transport::net::progress_reports::{Flow, PeerProgress, ProgressWatch};
use crate::transport::net::socket::limit_unsent;
use crate::transport::net::timer::Ticks;
use crate::transport::{BoxSocket, ConnectionError, TransportConfig};
use bytes::{Buf, BytesMut};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncReadExt, AsyncWrite};

const READ_BYTES: usize = 64 << 10;

/// How many reads, and how many writes, the task makes before it yields to the streams on its thread.
const SYSTEM_CALLS_PER_POLL: usize = 4;

pub(crate) struct Duplex {
    socket: BoxSocket,
    received: BytesMut,
    batch: Vec<u8>,
    /// How many bytes of `batch` the socket has accepted.
    written: usize,
    needs_flush: bool,
    heartbeats: Ticks,
    read_timeout: ProgressTimeout,
    write_timeout: ProgressTimeout,
    progress: Arc<PeerProgress>,
    watch: ProgressWatch,
}

impl Duplex {
    /// `received` has the bytes that were read together with the HTTP head.
    pub(crate) fn new(
        socket: BoxSocket,
        received: BytesMut,
        config: &TransportConfig,
        progress: Arc<PeerProgress>,
    ) -> Self {
        // Otherwise a small call would wait behind megabytes in the socket.
        config.socket.unsent_bytes.inspect(|bytes| limit_unsent(&socket, *bytes));
        Self {
            socket,
            received,
            batch: Vec::new(),
            written: 0,
            needs_flush: false,
            heartbeats: Ticks::new(config.timeouts.heartbeat),
            read_timeout: ProgressTimeout::new(config.timeouts.read),
            write_timeout: ProgressTimeout::new(config.timeouts.write),
            watch: ProgressWatch::new(Flow::Calls),
            progress,
        }
    }

    /// Reads what has arrived, and lets `decode` take one frame after the other.
    ///
    /// Returns `true` if it stopped after `frames_max` frames. In that case it wakes the task, so that reading continues.
    pub(crate) fn read(
        &mut self,
        cx: &mut Context<'_>,
        frames_max: usize,
        mut decode: impl FnMut(&mut &[u8]) -> Result<(), NoFrame>,
    ) -> Result<bool, ConnectionError> {
        let mut frames = 0;
        for reads in 0.. {
            let mut rest = &self.received[..];
            while !rest.is_empty() && frames < frames_max {
                match decode(&mut rest) {
                    Ok(()) => frames += 1,
                    Err(NoFrame::Incomplete) => break,
                    Err(NoFrame::Invalid(why)) => return Err(ConnectionError::InvalidCall(why)),
                }
            }
            self.received.advance(self.received.len() - rest.len());
            if reads == SYSTEM_CALLS_PER_POLL || frames == frames_max {
                cx.waker().wake_by_ref();
                break;
            }
            self.received.reserve(READ_BYTES);
            match pin!(self.socket.read_buf(&mut self.received)).poll(cx) {
                Poll::Ready(Ok(0)) => return Err(ConnectionError::Closed),
                Poll::Ready(Ok(bytes)) => {
                    self.read_timeout.progress();
                    self.progress.read(Flow::Calls, bytes);
                }
                Poll::Ready(Err(error)) => return Err(ConnectionError::Io(error)),
                Poll::Pending => break,
            }
        }
        match self.read_timeout.poll_expired(cx) {
            Poll::Ready(timeout) => Err(ConnectionError::ReadTimeout(timeout)),
            Poll::Pending => Ok(frames == frames_max),
        }
    }

    /// Writes the batches that `encode` makes, until it makes none or the socket is full.
    pub(crate) fn write(
        &mut self,
        cx: &mut Context<'_>,
        encode: impl FnMut(&mut Vec<u8>),
    ) -> Result<(), ConnectionError> {
        self.watch.check(&self.progress, &self.socket, &mut self.write_timeout);
        if self.poll_write(cx, encode).map_err(ConnectionError::Io)?.is_ready() {
            // At each check, the callee also looks whether its caller is cut off or removed.
            self.write_timeout.excuse(cx);
        }
        match self.write_timeout.poll_expired(cx) {
            Poll::Ready(timeout) => Err(ConnectionError::WriteTimeout(timeout)),
            Poll::Pending => Ok(()),
        }
    }

    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        mut encode: impl FnMut(&mut Vec<u8>),
    ) -> Poll<io::Result<()>> {
        let mut owes_heartbeat = false;
        while self.heartbeats.poll(cx).is_ready() {
            owes_heartbeat = true;
        }
        for _ in 0..SYSTEM_CALLS_PER_POLL {
            if self.written == self.batch.len() {
                self.written = 0;
                self.batch.clear();
                encode(&mut self.batch);
                if self.batch.is_empty() && owes_heartbeat {
                    self.batch.push(HEARTBEAT);
                }
            }
            owes_heartbeat = false;
            let socket = Pin::new(&mut self.socket);
            if self.batch.is_empty() {
                if self.needs_flush {
                    ready!(socket.poll_flush(cx))?;
                    self.needs_flush = false;
                }
                return Poll::Ready(Ok(()));
            }
            #[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
            let unwritten = &self.batch[self.written..];
            match ready!(socket.poll_write(cx, unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.written += bytes,
            }
            self.needs_flush = true;
            self.write_timeout.progress();
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
