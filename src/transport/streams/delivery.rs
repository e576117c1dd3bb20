//! Reads an open stream and passes its messages to the handler.
//!
//! `reader.rs` dials and reconnects. `decoder.rs` turns the bytes into messages, and `delivery/handing.rs` calls the handler.
//!
//! Source: etcd 3.7.4, `rafthttp/stream.go:470-558` (`streamReader.decodeLoop`).

mod handing;

use super::decoder::StreamDecoder;
#[cfg(feature = "compression")]
use super::decompression::{ByteCounts, DecompressingReader};
use super::held_groups::HeldGroups;
use super::held_proposals::HeldProposals;
use super::read_threshold::ReadThreshold;
use crate::buf::{Pool, ReceiveBuffer, Space};
use crate::http::Body;
use crate::transport::context::TaskContext;
use crate::transport::net::progress::ProgressTimeout;
use crate::transport::net::socket::delay_acks;
use crate::transport::peer::Peer;
use crate::transport::protocol::MEMORY_RETRY;
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::report::message_class::ClassCounts;
use crate::transport::report::stats::StreamCounters;
use crate::transport::{BoxSocket, ConnectionError, Event, StreamKind, TransportMessage};
use crate::{GroupId, codec};
use bytes::{BufMut, Bytes};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, Sleep, sleep};

/// The reader reads again before it yields, until it has read this many bytes or decoded this many frames.
///
/// One write then carries the answers to several reads. With more frames, the peer's window would run empty, and
/// the two members would alternate instead of working at the same time.
const REREAD_BYTES_MAX: usize = 1 << 20;
const REREAD_FRAMES_MAX: u32 = 128;

/// How many reads the reader makes between two calls of [`delay_acks`].
const READS_PER_ACK_HINT: u32 = 32;

/// An open stream whose messages are delivered to the handler.
pub(super) struct Delivery<'a, M: TransportMessage> {
    context: &'a TaskContext<M>,
    peer: &'a Peer,
    kind: StreamKind,
    counters: &'a StreamCounters,
    /// The stream has the answers on a duplex connection. It may be silent, and end between any two frames.
    is_answers: bool,
    /// The time of the last poll. It is `None` for streams without proposals, and in etcd's dialects.
    polled: Option<Instant>,
    /// Whether the last poll was more than a read timeout ago, for example because the process was frozen.
    ///
    /// The stream then drops proposals and other bulk messages, and ends after this poll. Votes are still delivered, so that an old leader steps down.
    is_stale: bool,
    /// Bytes that were read together with the response head, and still have to be decoded.
    early: Bytes,
    /// Reads the body of a compressed stream. `decoder` then gets only frames.
    #[cfg(feature = "compression")]
    decompression: Option<Box<DecompressingReader>>,
    decoder: StreamDecoder<M>,
    /// The list for the next batch, if the handler takes batches.
    batch: Option<Vec<(GroupId, M)>>,
    held: HeldProposals<M>,
    held_groups: HeldGroups,
    /// The messages that were dropped and are not reported yet.
    dropped: Option<ClassCounts>,
    timeout: ProgressTimeout,
    threshold: ReadThreshold,
    /// Set while the pool has no memory.
    memory_retry: Option<Pin<Box<Sleep>>>,
    /// Only new bytes can give the reader work. It has found the socket empty, and has nothing left.
    is_idle: bool,
    reads: u32,
    since_yield: SinceYield,
}

/// What the reader has done since it last yielded.
#[derive(Clone, Copy, Default)]
struct SinceYield {
    bytes: usize,
    frames: u32,
}

/// The result of passing received messages to the handler.
enum Delivered {
    /// Frames were decoded and their messages delivered. There may be more.
    Progress,
    /// No complete message was received.
    Nothing,
    /// The handler is not ready for another message.
    NotReady,
}

impl<'a, M: TransportMessage> Delivery<'a, M> {
    pub(super) fn new(
        context: &'a TaskContext<M>,
        peer: &'a Peer,
        codec: StreamCodec,
        body: Body,
        pool: Pool,
        early: Bytes,
    ) -> Self {
        let (config, kind) = (&context.config, codec.kind());
        let codec_config =
            codec::CodecConfig { local: config.id, remote: peer.id, ..config.codec.clone() };
        let buffer = ReceiveBuffer::new(pool);
        Self {
            context,
            peer,
            kind,
            counters: peer.counters(kind),
            is_answers: false,
            polled: (kind == StreamKind::Message && context.identity.dialect.is_some())
                .then(Instant::now),
            is_stale: false,
            early,
            #[cfg(feature = "compression")]
            decompression: None,
            decoder: StreamDecoder::new(codec, codec_config, body, buffer),
            batch: (config.has_groups && context.handler.takes_batches()).then(Vec::new),
            held: HeldProposals::new(),
            held_groups: HeldGroups::new(),
            dropped: None,
            timeout: ProgressTimeout::new(config.timeouts.read),
            threshold: ReadThreshold::new(),
            memory_retry: None,
            is_idle: false,
            reads: 0,
            since_yield: SinceYield::default(),
        }
    }

    pub(super) fn of_answers(
        context: &'a TaskContext<M>,
        peer: &'a Peer,
        pool: Pool,
        early: Bytes,
    ) -> Self {
        let codec = context.identity.codec(StreamKind::Message);
        let mut delivery = Self::new(context, peer, codec, Body::chunked(), pool, early);
        (delivery.is_answers, delivery.polled) = (true, None);
        delivery
    }

    /// Lets `decompression` read the socket.
    #[cfg(feature = "compression")]
    pub(super) fn behind(mut self, decompression: DecompressingReader) -> Self {
        self.decompression = Some(Box::new(decompression));
        self
    }

    /// Delivers messages until the stream ends, and returns why it ended.
    pub(super) fn poll(
        &mut self,
        socket: &mut BoxSocket,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionError> {
        let timeout = self.context.config.timeouts.read;
        if let Some(polled) = &mut self.polled {
            let last = std::mem::replace(polled, Instant::now());
            self.is_stale = *polled - last > timeout;
        }
        match catch_unwind(AssertUnwindSafe(|| self.poll_once(socket, cx))) {
            // A panic in the handler ends this stream only.
            Err(_) => Poll::Ready(ConnectionError::Panicked),
            Ok(_) if self.is_stale => Poll::Ready(ConnectionError::Stale(timeout)),
            Ok(polled) => polled,
        }
    }

    /// Whether the peer has no reason to send.
    fn may_be_silent(&self) -> bool {
        self.is_answers && (self.is_idle || self.decoder.missing_bytes().is_none())
    }

    fn has_nothing_left(&self) -> bool {
        let is_drained = self.decoder.is_drained();
        // The decoder behind `DecompressingReader` has an `until_close` body, and so is never drained.
        #[cfg(feature = "compression")]
        let is_drained = is_drained
            || (self.decompression.as_deref().is_some_and(DecompressingReader::is_drained)
                && self.decoder.is_between_frames());
        is_drained && self.held.len() == 0 && self.held_groups.is_empty() && self.early.is_empty()
    }

    fn poll_once(&mut self, socket: &mut BoxSocket, cx: &mut Context<'_>) -> Poll<ConnectionError> {
        if !self.may_be_silent()
            && let Poll::Ready(timeout) = self.timeout.poll_expired(cx)
        {
            return Poll::Ready(ConnectionError::ReadTimeout(timeout));
        }
        // On a duplex connection, the task is often woken only to write. There is then nothing to read.
        let was_idle = self.is_idle && self.timeout.is_fresh();
        if was_idle && is_empty(socket, cx) {
            return Poll::Pending;
        }
        (self.is_idle, self.since_yield) = (false, SinceYield::default());
        let delivered = match if was_idle { Ok(Delivered::Nothing) } else { self.deliver(cx) } {
            Ok(Delivered::Nothing) => match self.poll_reads(socket, was_idle, cx) {
                Poll::Ready(delivered) => delivered,
                // An answer has begun in this poll, so no timer runs for it yet.
                Poll::Pending if self.is_answers && !self.may_be_silent() => {
                    return self.timeout.poll_expired(cx).map(ConnectionError::ReadTimeout);
                }
                Poll::Pending => return Poll::Pending,
            },
            delivered => delivered,
        };
        match delivered {
            // Let the writers send the handler's answers before the next read.
            Ok(Delivered::Progress | Delivered::Nothing) => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            Ok(Delivered::NotReady) => {
                // The read timeout is for a silent peer, not for a busy handler.
                self.timeout.excuse(cx);
                self.excuse_writer();
                Poll::Pending
            }
            Err(error) => Poll::Ready(error),
        }
    }

    /// Tells the peer that its bytes wait for the application. In etcd's dialects the peer times out, as etcd does.
    #[cold]
    fn excuse_writer(&self) {
        if self.context.identity.dialect.is_some() {
            self.peer.progress.wait(self.kind.into());
        }
    }

    /// Reads and delivers until the socket has no more bytes, or the task has to yield.
    fn poll_reads(
        &mut self,
        socket: &mut BoxSocket,
        mut was_idle: bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Delivered, ConnectionError>> {
        loop {
            let before = self.since_yield.bytes;
            let delivered = ready!(self.poll_read(socket, cx));
            let SinceYield { bytes, frames } = self.since_yield;
            let may_reread =
                bytes > before && bytes < REREAD_BYTES_MAX && frames < REREAD_FRAMES_MAX;
            if !may_reread || !matches!(delivered, Ok(Delivered::Progress | Delivered::Nothing)) {
                return Poll::Ready(delivered);
            }
            // After one read of whole frames, there is no large block to give back and no threshold to lower.
            if std::mem::take(&mut was_idle) && self.has_nothing_left() && is_empty(socket, cx) {
                self.is_idle = true;
                return Poll::Pending;
            }
        }
    }

    /// Reads from the socket, and delivers the messages that are complete.
    fn poll_read(
        &mut self,
        socket: &mut BoxSocket,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Delivered, ConnectionError>> {
        if self.decoder.is_over() {
            return Poll::Ready(Err(self.decoder.finish()));
        }
        if let Some(retry) = &mut self.memory_retry {
            ready!(retry.as_mut().poll(cx));
            self.memory_retry = None;
        }
        let now = Instant::now();
        let mut room = match self.decoder.space(now.into_std()) {
            Ok(Space::Room(room)) => room,
            Ok(Space::Decode) => return Poll::Ready(Ok(Delivered::Nothing)),
            Ok(Space::Wait { .. }) => {
                self.timeout.progress_at(now);
                self.excuse_writer();
                self.memory_retry = Some(Box::pin(sleep(MEMORY_RETRY)));
                return Poll::Ready(Ok(Delivered::Nothing));
            }
            Err(error) => return Poll::Ready(Err(error.into())),
        };
        #[cfg(feature = "compression")]
        if let Some(decompression) = &mut self.decompression {
            let len = room.remaining_mut();
            let read = decompression.poll_read(socket, room.into_inner(), len, cx);
            let missing = decompression.missing_bytes();
            return self.deliver_decompressed(read, missing, now, socket, cx);
        }
        let read = if self.early.is_empty() {
            pin!(socket.read_buf(&mut room)).poll(cx)
        } else {
            let len = self.early.len().min(room.remaining_mut());
            room.put(self.early.split_to(len));
            Poll::Ready(Ok(len))
        };
        match read {
            Poll::Ready(Ok(0)) if self.may_be_silent() => Poll::Ready(Err(ConnectionError::Closed)),
            Poll::Ready(Ok(0)) => Poll::Ready(Err(self.decoder.finish())),
            Poll::Ready(Ok(bytes)) => Poll::Ready(self.deliver_read(bytes, now, socket, cx)),
            Poll::Ready(Err(error)) => Poll::Ready(Err(ConnectionError::Io(error))),
            Poll::Pending => {
                self.wait_for(self.decoder.missing_bytes(), socket, cx);
                Poll::Pending
            }
        }
    }

    /// Handles the result of a read from a compressed stream.
    ///
    /// `missing` is the number of bytes of the current HTTP chunk that have not arrived yet.
    #[cfg(feature = "compression")]
    #[inline(never)]
    fn deliver_decompressed(
        &mut self,
        read: Poll<Result<Option<ByteCounts>, ConnectionError>>,
        missing: usize,
        now: Instant,
        socket: &BoxSocket,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Delivered, ConnectionError>> {
        let Poll::Ready(progress) = read? else {
            self.wait_for((missing > 0).then_some(missing), socket, cx);
            return Poll::Pending;
        };
        let ByteCounts { read, plain } = progress.ok_or_else(|| self.decoder.finish())?;
        // Count the expansion too, so that a few sections cannot keep the task from yielding.
        self.since_yield.bytes += plain.saturating_sub(read);
        Poll::Ready(self.deliver_read(read, now, socket, cx))
    }

    /// Records a read of `bytes`, and delivers the messages that it has completed.
    #[inline(always)]
    fn deliver_read(
        &mut self,
        bytes: usize,
        now: Instant,
        socket: &BoxSocket,
        cx: &mut Context<'_>,
    ) -> Result<Delivered, ConnectionError> {
        self.context.emit(&Event::Read { peer: self.peer.id, kind: self.kind });
        self.counters.read(bytes);
        self.peer.progress.read(self.kind.into(), bytes);
        self.since_yield.bytes += bytes;
        self.timeout.progress_at(now);
        self.threshold.received();
        let result = self.deliver(cx);
        self.reads = self.reads.wrapping_add(1);
        // Answers on a duplex connection need no delayed ACK setting, because the next append carries the TCP ACK.
        if self.reads.is_multiple_of(READS_PER_ACK_HINT) && !self.is_answers {
            delay_acks(socket);
        }
        result
    }

    /// Arranges the next wake-up after a read has found the socket empty.
    ///
    /// Also sets `is_idle` if the reader has nothing left.
    #[inline(always)]
    fn wait_for(&mut self, missing: Option<usize>, socket: &BoxSocket, cx: &mut Context<'_>) {
        self.threshold.wait_for(missing.unwrap_or(1), socket, cx);
        self.is_idle = self.has_nothing_left();
    }
}

/// Whether the socket is known to have no bytes. It then wakes the task for the next ones.
#[inline]
fn is_empty(socket: &BoxSocket, cx: &mut Context<'_>) -> bool {
    (**socket).as_tcp().is_some_and(|socket| socket.poll_read_ready(cx).is_pending())
}
