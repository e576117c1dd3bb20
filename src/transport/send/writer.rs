//! The task that writes a stream to its connection.
//!
//! The writer passes a whole batch to the socket in one `write` call, or in one `writev` call if payloads are
//! queued by reference. Messages that are sent during the call form the next batch.
//!
//! The writer does not encode messages or dial. `queue.rs` has the batches, and `streams` passes it the connection.
//!
//! Source: etcd 3.7.4, `rafthttp/stream.go:159-308` (`streamWriter.run`). Line 168 has the period of link heartbeats.

use super::batch::{Batch, BatchFormat};
#[cfg(feature = "compression")]
use super::compression::BatchCompressor;
use super::encoder::Encoder;
use super::joined::Joined;
use super::queue::{Next, SendQueue, TakenBatch};
use super::slices::with_slices;
use crate::http::LAST_CHUNK;
use crate::transport::net::progress::ProgressTimeout;
use crate::transport::net::progress_reports::{
    Flow, PeerProgress, ProgressReporter, ProgressWatch,
};
use crate::transport::net::timer::Ticks;
use crate::transport::report::stats::StreamCounters;
use crate::transport::{BoxSocket, ConnectionError, StreamKind, Timeouts};
use bytes::Buf;
use socket2::SockRef;
use std::future::poll_fn;
use std::io::{
    self,
    ErrorKind::{Interrupted, WouldBlock},
};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncWrite, AsyncWriteExt, copy, sink};
use tokio::time::Instant;

/// How many write calls a writer makes before it yields to the other tasks on its thread.
const CALLS_PER_POLL: u32 = 4;

/// How a connection carries a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamFraming {
    /// As the body of a response.
    Chunked,
    /// As the body of a response to HTTP/1.0, which has no chunks.
    UntilClose,
    /// As the appends on a duplex connection.
    DuplexAppends,
    /// As the answers on a duplex connection. Their only link heartbeats are progress reports.
    DuplexAnswers,
}

/// Writes the batches of a queue to a socket.
pub(crate) struct StreamWriter<'a> {
    queue: &'a SendQueue,
    counters: &'a StreamCounters,
    /// Called after each batch with the number of its messages.
    on_written: &'a (dyn Fn(usize) + Sync),
    /// The number of the connection.
    number: u64,
    framing: StreamFraming,
    /// The batch that is being written.
    current: Option<TakenBatch>,
    /// The result of a write that [`tick`](Self::tick) has made. The writer handles it in its next poll.
    tried: Option<io::Result<usize>>,
    /// `None` if the socket is not TCP. TLS copies the slices anyway.
    joined: Option<Joined>,
    #[cfg(feature = "compression")]
    compression: Option<Box<BatchCompressor>>,
    /// A part of `current` is written, and the rest is not.
    is_within_batch: bool,
    /// The socket has not accepted the whole `current` at once.
    is_blocked: bool,
    /// The socket may hold back bytes until it is flushed.
    needs_flush: bool,
    heartbeats: Ticks,
    /// Runs only while bytes wait for the socket.
    timeout: ProgressTimeout,
    /// The timeout has to begin again, because nothing was waiting or the socket has accepted bytes.
    has_progressed: bool,
    progress: &'a PeerProgress,
    /// Follows the peer's progress reports for this stream.
    watch: ProgressWatch,
    /// Set if this stream carries the progress reports of this member.
    reporter: Option<ProgressReporter>,
}

impl<'a> StreamWriter<'a> {
    /// Attaches `socket` to the queue. The current connection of the queue ends.
    ///
    /// Returns `None` if the stream is closed.
    pub(crate) fn attach(
        socket: &BoxSocket,
        queue: &'a SendQueue,
        encoder: Encoder,
        counters: &'a StreamCounters,
        timeouts: &Timeouts,
        framing: StreamFraming,
        is_compressed: bool,
        on_written: &'a (dyn Fn(usize) + Sync),
        progress: &'a PeerProgress,
    ) -> Option<Self> {
        let is_chunked = framing != StreamFraming::UntilClose;
        let format =
            BatchFormat { is_chunked, is_vectored: socket.is_write_vectored(), is_compressed };
        let number = queue.attach(format, encoder)?;
        Some(Self {
            number,
            joined: (**socket).as_tcp().map(|_| Joined::default()),
            #[cfg(feature = "compression")]
            compression: is_compressed.then(|| Box::new(BatchCompressor::new())),
            queue,
            counters,
            on_written,
            framing,
            current: None,
            tried: None,
            is_within_batch: false,
            is_blocked: false,
            needs_flush: false,
            heartbeats: Ticks::new(timeouts.heartbeat),
            timeout: ProgressTimeout::new(timeouts.write),
            has_progressed: true,
            progress,
            watch: ProgressWatch::new(Flow::Messages),
            reporter: (framing == StreamFraming::DuplexAnswers)
                .then(|| ProgressReporter::new(progress, false)),
        })
    }

    /// Tells the writer which stream the peer has opened, and whether that peer understands progress reports.
    pub(crate) fn of_stream(mut self, kind: StreamKind, is_raftwire: bool) -> Self {
        self.watch = ProgressWatch::new(kind.into());
        match kind {
            StreamKind::MsgApp => self.progress.begin_appends(self.counters.written_bytes()),
            StreamKind::Message => {
                self.reporter = is_raftwire.then(|| ProgressReporter::new(self.progress, true))
            }
        }
        self
    }

    /// Returns the number of the connection, counted from 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Writes until the connection fails or is detached from the queue.
    ///
    /// `poll_read` reads the other direction, and returns why the connection must end.
    pub(crate) async fn run(
        &mut self,
        socket: &mut BoxSocket,
        mut poll_read: impl FnMut(&mut BoxSocket, &mut Context<'_>) -> Poll<ConnectionError>,
    ) -> ConnectionError {
        let error = poll_fn(|cx| {
            if !self.queue.is_attached(self.number) {
                return Poll::Ready(self.queue.detach_reason(self.number));
            }
            match poll_read(socket, cx) {
                Poll::Pending => self.poll(socket, cx),
                ended => ended,
            }
        })
        .await;
        let is_detached = matches!(
            error,
            ConnectionError::Replaced
                | ConnectionError::Idle
                | ConnectionError::Stopped
                | ConnectionError::Aborted
                | ConnectionError::ReadTimeout(_)
        );
        if is_detached && !self.is_within_batch {
            self.queue.end(self.number, None);
            let may_wait = self.queue.may_wait_for_end();
            let mut ending = pin!(self.end_body(socket));
            // If the socket has no room and the writer may not wait, the peer sees a broken connection.
            poll_fn(|cx| match ending.as_mut().poll(cx) {
                Poll::Pending if may_wait => Poll::Pending,
                _ => Poll::Ready(()),
            })
            .await;
        }
        error
    }

    /// Ends the HTTP body and closes the connection. An error means that the peer is gone.
    async fn end_body(&self, socket: &mut BoxSocket) {
        if self.framing != StreamFraming::UntilClose {
            let _ = socket.write_all(LAST_CHUNK).await;
        }
        let _ = socket.shutdown().await;
        if let StreamFraming::DuplexAppends | StreamFraming::DuplexAnswers = self.framing {
            // A byte that arrives after the close would reset the connection, and discard what is not sent yet.
            let _ = copy(socket, &mut sink()).await;
        }
    }

    fn poll(&mut self, socket: &mut BoxSocket, cx: &mut Context<'_>) -> Poll<ConnectionError> {
        while self.heartbeats.poll(cx).is_ready() {
            self.tick(socket);
        }
        if let Poll::Ready(ended) = self.poll_batches(socket, cx) {
            return Poll::Ready(ended.unwrap_or_else(ConnectionError::Io));
        }
        if self.current.is_none() && !self.needs_flush {
            return Poll::Pending;
        }
        if std::mem::take(&mut self.has_progressed) {
            self.timeout.progress();
        } else {
            self.watch.check(self.progress, socket, &mut self.timeout);
        }
        self.timeout.poll_expired(cx).map(ConnectionError::WriteTimeout)
    }

    /// Runs once in each heartbeat period.
    #[cold]
    fn tick(&mut self, socket: &BoxSocket) {
        self.watch.check(self.progress, socket, &mut self.timeout);
        if let Some(joined) = &mut self.joined {
            joined.free_if_unused();
        }
        match (&mut self.current, (**socket).as_tcp()) {
            (None, _) => {
                let report = self.reporter.as_mut().and_then(|it| it.next(self.progress));
                if report.is_some() || self.framing != StreamFraming::DuplexAnswers {
                    self.current = self.queue.heartbeat(self.number, report);
                }
            }
            // Linux wakes the writer only when a third of the buffer is free, but accepts bytes much earlier.
            // etcd sends no progress reports, so an accepted write is the only sign of progress.
            (Some(TakenBatch { batch, .. }), Some(socket))
                if self.is_blocked && self.tried.is_none() =>
            {
                let sent =
                    with_slices(batch.buffer(), |it| SockRef::from(socket).send_vectored(it));
                self.tried = match sent {
                    Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => None,
                    sent => Some(sent),
                };
            }
            (Some(_), _) => {}
        }
    }

    /// Writes batch after batch. Returns the reason once the connection is detached.
    fn poll_batches(
        &mut self,
        socket: &mut BoxSocket,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<ConnectionError>> {
        let mut written = None;
        let mut calls = 0;
        loop {
            if let Some(TakenBatch { batch, .. }) = &mut self.current {
                let tried = self.tried.take();
                if calls >= CALLS_PER_POLL && tried.is_none() {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                calls += 1;
                let accepted = if let Some(accepted) = tried {
                    Poll::Ready(accepted)
                } else if let Some(bytes) =
                    self.joined.as_mut().and_then(|it| it.front(batch.buffer()))
                {
                    Pin::new(&mut *socket).poll_write(cx, bytes)
                } else {
                    poll_write(socket, batch, cx)
                };
                if accepted.is_pending() && !self.is_blocked {
                    self.is_blocked = true;
                    self.counters.blocked_since(Some(Instant::now()));
                }
                match ready!(accepted)? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    bytes => {
                        batch.buffer().advance(bytes);
                        if let Some(joined) = &mut self.joined {
                            joined.advance(bytes);
                        }
                        self.counters.wrote(bytes);
                        // A plain TCP socket has no buffer of its own to flush.
                        (self.has_progressed, self.needs_flush) = (true, self.joined.is_none());
                        #[cfg(feature = "compression")]
                        if let Some(compression) = &mut self.compression
                            && batch.buffer().is_empty()
                        {
                            compression.refill(batch.buffer())?;
                        }
                        self.is_within_batch = !batch.buffer().is_empty();
                    }
                }
                if self.is_within_batch {
                    continue;
                }
                let messages = batch.counts().total();
                if self.is_blocked {
                    self.is_blocked = false;
                    self.counters.blocked_since(None);
                }
                written = self.current.take();
                if messages > 0 {
                    self.counters.wrote_messages(messages);
                    (self.on_written)(messages);
                }
            }
            match self.queue.next(self.number, written.take(), cx.waker()) {
                Next::Write(batch) => {
                    self.current = Some(batch);
                    #[cfg(feature = "compression")]
                    if let (Some(compression), Some(taken)) =
                        (&mut self.compression, &mut self.current)
                    {
                        compression.begin(&mut taken.batch)?;
                    }
                }
                Next::Wait if self.needs_flush => {
                    ready!(Pin::new(&mut *socket).poll_flush(cx))?;
                    (self.has_progressed, self.needs_flush) = (true, false);
                    return Poll::Pending;
                }
                Next::Wait => return Poll::Pending,
                Next::End => return Poll::Ready(Ok(self.queue.detach_reason(self.number))),
            }
        }
    }
}

impl Drop for StreamWriter<'_> {
    fn drop(&mut self) {
        // The task may be aborted at any time.
        if self.is_blocked {
            self.counters.blocked_since(None);
        }
        self.queue.end(self.number, self.current.take());
    }
}

/// Writes the rest of a batch.
pub(crate) fn poll_write(
    socket: &mut BoxSocket,
    batch: &mut Batch,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    let buffer = batch.buffer();
    match buffer.slices() {
        1 => Pin::new(socket).poll_write(cx, buffer.chunk()),
        _ => with_slices(buffer, |slices| Pin::new(socket).poll_write_vectored(cx, slices)),
    }
}
