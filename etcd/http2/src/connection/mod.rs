//! The connection of a client.
//!
//! ```text
//! receive   processes frames
//! messages  passes the bodies of requests to the handler
//! flow      decides how much the client may send
//! collect   takes answers from the handler, in rounds
//! streams   limits how many streams are open
//! quota     limits the calls of a poll
//! send      writes them
//! output    holds them until the socket takes them
//! pings     answers pings
//! clock     ends what takes too long
//! ```

mod clock;
mod collect;
mod flow;
mod messages;
mod output;
mod pings;
mod quota;
mod receive;
mod send;
mod streams;

pub(crate) use clock::RateCheck;

use self::streams::StreamLimit;
use crate::budget::Account;
use crate::frame::{self, Prefix};
use crate::stream::{Call, NextPiece, Stream};
use crate::{Error, Handler, Limits, PREFACE, hpack};
use bytes::{Buf, BufMut, BytesMut};
use clock::Clock;
use flow::{PendingReservation, STREAM_WINDOW};
use futures_util::future::Abortable;
use futures_util::stream::FuturesUnordered;
use output::Output;
use pings::Pings;
use quota::Quota;
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;

/// The size of the buffer for received bytes. The larger one is for clients that fill the smaller one.
const READ_BYTES_MAX: usize = 64 << 10;
const READ_BYTES: usize = 4 << 10;

/// The buffer for frames to send is freed when it is empty, if it is larger than this.
const OUTPUT_BYTES_KEPT: usize = 16 << 10;

/// How many slices of the output one write takes.
const SLICES_MAX: usize = 64;

/// How often a connection reads before the other tasks of the thread run.
const READS_PER_POLL: u32 = 16;

/// How many bytes a connection unpacks before the other tasks run. A single byte may stand for a header field of
/// 4 KiB, or for 1 KiB of a message.
const WORK_BYTES_PER_POLL: usize = 1 << 20;

/// While so many bytes wait for the socket, the connection reads no requests.
const OUTPUT_BYTES_MAX: usize = 256 << 10;

/// While the client has not read this many responses to calls, no other call begins.
const UNREAD_RESPONSES_MAX: usize = 16;

/// How many bytes a client may send on all streams together before it needs a WINDOW_UPDATE.
///
/// So much may still arrive after the connection has shrunk the windows of its streams.
const CONNECTION_WINDOW: usize = 4 << 20;

/// The size of each window until the client's SETTINGS arrive.
const WINDOW: u16 = u16::MAX;

/// How often a client may change its settings in a burst. Each change may concern all streams.
const SETTINGS_MAX: u32 = 1000;

/// How many streams are remembered that ended before their request was complete. Its rest may still arrive.
const ENDED_EARLY_MAX: usize = 100;

/// The payload of the PING that follows the first GOAWAY.
const STOP_PING: &[u8; 8] = b"stopping";

/// Serves a client until it closes the connection.
///
/// `received` has the first bytes of the client, which begin with the [`PREFACE`].
///
/// When `stop` resolves, the client is told to send new requests elsewhere. Open requests go on, and so
/// do those that the client sent before it knew.
///
/// With `limits`, each request also ends after its `grpc-timeout`. Without them, the connection has the default
/// [`Limits`] and a budget of its own. It then limits no time, and needs no timer.
///
/// # Errors
///
/// The socket failed, or the client violated the protocol, or it was silent for too long.
///
/// # Panics
///
/// There are `limits`, and the runtime has no timers.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin, H: Handler>(
    socket: S,
    received: BytesMut,
    handler: H,
    stop: impl Future<Output = ()>,
    limits: Option<&Limits>,
) -> Result<(), Error> {
    let mut connection = match limits {
        Some(limits) => {
            Connection::new(socket, received, handler, limits, Some(Clock::new(limits)))
        }
        None => Connection::new(socket, received, handler, &Limits::default(), None),
    };
    let mut stop = pin!(stop);
    let serving = poll_fn(|cx| {
        if !connection.is_stopping && stop.as_mut().poll(cx).is_ready() {
            connection.announce_stop();
        }
        let ended = connection.poll(cx);
        if connection.is_stopping {
            let owes_answers = connection.owes_answers();
            connection.handler.set_owes_answers(owes_answers);
        }
        ended
    });
    // One task answers hundreds of calls at once, which is more than tokio's budget for a task.
    let result = unconstrained(serving).await;
    if let Err(Error::Protocol { reason, .. }) = &result {
        connection.write_go_away(*reason);
    }
    // This does not wait, because the client may have stopped reading.
    poll_fn(|cx| {
        let _ = connection.poll_write(cx);
        let _ = Pin::new(&mut connection.socket).poll_shutdown(cx);
        Poll::Ready(())
    })
    .await;
    result
}

struct Connection<S, H: Handler> {
    socket: S,
    handler: H,
    stream_limit: StreamLimit,
    account: Account,
    /// `None` if no time is limited.
    clock: Option<Clock>,

    /// Received bytes that were not processed.
    input: BytesMut,
    /// Whether the last read took all the room, so that more may wait.
    has_filled_input: bool,
    decoder: hpack::Decoder,
    /// An empty list, whose memory the next request uses.
    fields: Vec<hpack::Field>,
    /// How many bytes may still be unpacked in this poll.
    work_bytes_left: usize,
    /// A HEADERS frame that CONTINUATION frames complete.
    unfinished: Option<(Prefix, BytesMut)>,
    /// How often the client may still change its settings.
    settings_left: u32,
    last_stream: u32,
    /// Whether the client was told to send no new requests.
    is_stopping: bool,
    /// The last stream before the final GOAWAY. Later ones are refused.
    last_accepted: Option<u32>,
    streams: HashMap<u32, Stream<H>>,
    /// Streams whose request was not complete when they ended.
    ended_early: VecDeque<u32>,
    /// How much data the client may send on a new stream.
    receive_window: usize,
    /// Streams that need a reservation.
    waiting_for_memory: VecDeque<u32>,
    pending: Option<PendingReservation>,
    /// Whether a body has grown since the last tick of the clock.
    has_received_data: bool,
    /// How many bytes have arrived since the last WINDOW_UPDATE for the connection.
    received_bytes: usize,
    /// The streams whose handlers have read a piece of the request, and how many bytes.
    taken: UnboundedReceiver<(u32, usize)>,
    taken_sender: UnboundedSender<(u32, usize)>,

    /// Streams with a call that has not begun.
    waiting_calls: VecDeque<u32>,
    quota: Quota,
    calls: FuturesUnordered<Abortable<Call<H::Body>>>,
    pieces: FuturesUnordered<Abortable<NextPiece<H::Body>>>,
    /// How many bytes the canceled requests in `calls` and `pieces` hold at most.
    canceled_bytes: usize,

    /// Frames that were not written.
    output: Output,
    pings: Pings,
    needs_flush: bool,
    /// Whether the socket has refused the last write.
    is_socket_full: bool,
    /// Whether the next header fields must tell the size of their table.
    owes_table_size: bool,
    /// How much data the client accepts on all streams together.
    window: i64,
    /// How much data the client accepts on a new stream.
    stream_window: i64,
    /// Streams with data that the client accepts. They take turns, and each sends one piece per turn.
    queue: VecDeque<u32>,
    /// How many responses to calls the client has not read completely.
    unread_responses: usize,
    /// How much the client has read since its calls were last polled.
    rate_check: RateCheck,
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    fn new(
        socket: S,
        mut input: BytesMut,
        handler: H,
        limits: &Limits,
        clock: Option<Clock>,
    ) -> Self {
        input.advance(PREFACE.len().min(input.len()));
        let stream_limit = StreamLimit::new(limits);
        let (taken_sender, taken) = unbounded_channel();
        let mut output = Output::default();
        // 3: SETTINGS_MAX_CONCURRENT_STREAMS, 4: SETTINGS_INITIAL_WINDOW_SIZE, 6: SETTINGS_MAX_HEADER_LIST_SIZE.
        let settings =
            [(3, stream_limit.streams_max()), (4, STREAM_WINDOW), (6, hpack::LIST_BYTES_MAX)];
        Prefix { len: 6 * settings.len(), kind: frame::SETTINGS, flags: 0, stream: 0 }
            .write(&mut output.frames);
        for (setting, value) in settings {
            output.frames.put_u16(setting);
            output.frames.put_uint(value as u64, 4);
        }
        let mut connection = Self {
            socket,
            handler,
            stream_limit,
            account: Account::new(&limits.budget),
            clock,
            input,
            has_filled_input: false,
            decoder: hpack::Decoder::new(),
            fields: Vec::new(),
            work_bytes_left: 0,
            unfinished: None,
            settings_left: SETTINGS_MAX,
            last_stream: 0,
            is_stopping: false,
            last_accepted: None,
            streams: HashMap::new(),
            ended_early: VecDeque::new(),
            receive_window: STREAM_WINDOW,
            waiting_for_memory: VecDeque::new(),
            pending: None,
            has_received_data: false,
            received_bytes: 0,
            taken,
            taken_sender,
            waiting_calls: VecDeque::new(),
            quota: Quota::new(&limits.budget),
            calls: FuturesUnordered::new(),
            pieces: FuturesUnordered::new(),
            canceled_bytes: 0,
            output,
            pings: Pings::default(),
            needs_flush: false,
            is_socket_full: false,
            owes_table_size: false,
            window: WINDOW.into(),
            stream_window: WINDOW.into(),
            queue: VecDeque::new(),
            unread_responses: 0,
            rate_check: RateCheck::default(),
        };
        connection.write_window(0, CONNECTION_WINDOW - usize::from(WINDOW));
        connection
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.quota.begin_poll(cx);
        let ended = self.exchange(cx);
        self.quota.end_poll(cx);
        // The clock comes last, so that it sees all that the client has sent.
        if ended.is_pending() && self.poll_clock(cx)? {
            cx.waker().wake_by_ref();
        }
        ended
    }

    fn exchange(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.work_bytes_left = WORK_BYTES_PER_POLL;
        for _ in 0..READS_PER_POLL {
            self.receive()?;
            let has_more = self.answer(cx);
            let is_written = self.poll_write(cx)?.is_ready();
            if self.work_bytes_left == 0 || !self.quota.may_read() {
                break;
            }
            if self.has_room() {
                match self.poll_read(cx)? {
                    Poll::Ready(0) => return Poll::Ready(Ok(())),
                    Poll::Ready(_) => continue,
                    Poll::Pending => {}
                }
            }
            if !(has_more && (is_written || self.may_collect())) {
                return Poll::Pending;
            }
        }
        // This wakes the task after the runtime has looked at the sockets.
        let _ = pin!(yield_now()).poll(cx);
        Poll::Pending
    }

    fn owes_answers(&self) -> bool {
        self.output.len() > 0 || self.needs_flush || self.streams.values().any(|it| !it.is_endless)
    }

    fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_BYTES_MAX
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<Poll<usize>, Error> {
        let room = self.input.capacity() - self.input.len();
        if room < READ_BYTES / 2 {
            self.input.reserve(if self.has_filled_input { READ_BYTES_MAX } else { READ_BYTES });
        }
        let room = self.input.capacity() - self.input.len();
        Ok(match pin!(self.socket.read_buf(&mut self.input)).poll(cx) {
            Poll::Ready(read) => {
                let read = read?;
                self.has_filled_input = read == room;
                self.clock.iter_mut().for_each(Clock::hear);
                Poll::Ready(read)
            }
            Poll::Pending => {
                // An idle connection keeps only a small buffer.
                if self.input.is_empty() && self.input.try_reclaim(READ_BYTES + 1) {
                    self.input = BytesMut::new();
                }
                Poll::Pending
            }
        })
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<Poll<()>, Error> {
        let mut write = |cx: &mut Context<'_>| {
            while self.output.has_remaining() {
                let socket = Pin::new(&mut self.socket);
                let written = if self.output.has_lent() {
                    let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                    let count = self.output.chunks_vectored(&mut slices);
                    socket.poll_write_vectored(cx, &slices[..count])
                } else {
                    socket.poll_write(cx, &self.output.frames)
                };
                let was_full = std::mem::replace(&mut self.is_socket_full, written.is_pending());
                let written = ready!(written)?;
                // The client has read. Its answer to a PING may be far behind.
                if was_full {
                    self.clock.iter_mut().for_each(Clock::hear);
                }
                self.rate_check.add(written);
                if written == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.output.advance(written);
                self.needs_flush = true;
            }
            if self.output.frames.try_reclaim(OUTPUT_BYTES_KEPT + 1) {
                self.output = Output::default();
            }
            if self.needs_flush {
                ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
                self.needs_flush = false;
            }
            Poll::Ready(io::Result::Ok(()))
        };
        Ok(match write(cx) {
            Poll::Ready(written) => Poll::Ready(written?),
            Poll::Pending => {
                self.output.copy_lent();
                Poll::Pending
            }
        })
    }
}

#[cfg(test)]
mod tests;
