//! Writes the answers.

use super::output::LENT_BYTES_MIN;
use super::receive::CALL_BYTES;
use super::{
    Connection, ENDED_EARLY_MAX, OUTPUT_BYTES_KEPT, OUTPUT_BYTES_MAX, RateCheck, STOP_PING,
};
use crate::frame::{self, Prefix, Reason};
use crate::hpack::{NO_TABLE, write_field};
use crate::stream::{Answer, Incoming, Next, NextPiece, Piece, Stream};
use crate::{Download, Handler, Reply, Subscription};
use bytes::{BufMut, BytesMut};
use futures_util::future::abortable;
use http::{HeaderMap, StatusCode};
use http_body::Body;
use tokio::io::{AsyncRead, AsyncWrite};

/// The fields of a successful call: `:status: 200` and `content-type: application/grpc`.
const CALL_HEAD: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The trailers of a successful call.
const CALL_TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

/// How much data a stream sends before the next one sends.
pub(super) const SHARE_BYTES: usize = 64 << 10;

/// How much of a response the account counts. Otherwise one very long response would stop all others until its end.
///
/// The handler limits longer responses.
const COUNTED_BYTES_MAX: usize = 2 << 20;

/// How many streams that have ended may stay in a list, besides one for each open stream.
const ENDED_IN_LIST_MAX: usize = 1000;

impl<H: Handler> Stream<H> {
    /// Returns whether the stream has data and has to be added to the queue.
    pub(super) fn enqueue(&mut self) -> bool {
        !self.data.is_empty() && !std::mem::replace(&mut self.is_queued, true)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Sends the answer to a call.
    pub(super) fn reply(&mut self, id: u32, reply: Reply<H::Body>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match reply {
            Ok(body) => {
                stream.data = body;
                stream.next = Next::Success;
                self.write_fields(id, CALL_HEAD, 0);
                self.send(id);
            }
            Err(response) => {
                let (head, body) = response.into_parts();
                let is_last = body.is_end_stream();
                self.piece(id, Answer::Body(body), Piece::Head { head, is_last });
            }
        }
    }

    /// Sends a piece of any other answer.
    pub(super) fn piece(&mut self, id: u32, answer: Answer<H::Body>, piece: Piece) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match piece {
            Piece::Head { head, is_last } => {
                stream.is_endless = head.extensions.get::<Subscription>().is_some();
                stream.is_subscription |= stream.is_endless;
                stream.is_subscription &= head.extensions.get::<Download>().is_none();
                // The handler has no more use for the head of the request.
                stream.inflow.head_bytes = 0;
                stream.inflow.count(&mut self.account.unreserved);
                if stream.is_endless
                    && let Some(streams_max) = self.stream_limit.add_subscription()
                {
                    let frames = &mut self.output.frames;
                    Prefix { len: 6, kind: frame::SETTINGS, flags: 0, stream: 0 }.write(frames);
                    // SETTINGS_MAX_CONCURRENT_STREAMS
                    frames.put_u16(3);
                    frames.put_u32(streams_max);
                }
                let flags = if is_last { frame::END_STREAM } else { 0 };
                let fields = fields(head.status, &head.headers);
                self.write_fields(id, &fields, flags);
                if is_last {
                    self.finish(id);
                } else {
                    self.wait_for_piece(id, answer);
                }
            }
            Piece::Data(data) => {
                stream.data = data;
                stream.next = Next::Piece(answer);
                self.send(id);
            }
            Piece::Trailers(trailers) => {
                let mut fields = BytesMut::new();
                write_map(&mut fields, &trailers);
                self.write_fields(id, &fields, frame::END_STREAM);
                self.finish(id);
            }
            Piece::End => {
                Prefix { len: 0, kind: frame::DATA, flags: frame::END_STREAM, stream: id }
                    .write(&mut self.output.frames);
                self.finish(id);
            }
            Piece::Failed => self.reset(id, Reason::Internal),
        }
    }

    pub(super) fn wait_for_piece(&mut self, id: u32, answer: Answer<H::Body>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (piece, abort) = abortable(NextPiece { stream: id, answer: Some(answer) });
        stream.abort = Some(abort);
        self.pieces.push(piece);
    }

    /// Sends as much data of a stream as the client accepts, and what follows it.
    pub(super) fn send(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (mut share_bytes, data_bytes) = (SHARE_BYTES, stream.data.len());
        while !stream.data.is_empty() {
            let window = self.window.min(self.stream_window + stream.send_credit);
            let len = stream.data.len().min(frame::PAYLOAD_BYTES_MAX).min(share_bytes);
            let len = len.min(usize::try_from(window).unwrap_or_default());
            if len == 0 {
                // If only the window of the stream is empty, the client's next WINDOW_UPDATE adds it to the queue.
                let is_ready = share_bytes == 0 || self.window <= 0;
                if is_ready && stream.enqueue() {
                    self.queue.push_back(id);
                }
                if matches!(stream.next, Next::Success) && !stream.is_unread {
                    stream.is_unread = true;
                    self.unread_responses += 1;
                }
                if stream.unsent_bytes == 0 {
                    self.account
                        .unsent
                        .set(&mut stream.unsent_bytes, data_bytes.min(COUNTED_BYTES_MAX));
                }
                stream.rate_check.add(data_bytes - stream.data.len());
                return;
            }
            Prefix { len, kind: frame::DATA, flags: 0, stream: id }.write(&mut self.output.frames);
            let payload = stream.data.split_to(len);
            if len >= LENT_BYTES_MIN && !self.is_socket_full && self.socket.is_write_vectored() {
                self.output.lend(payload);
            } else {
                // Growing step by step would copy the output again and again.
                let frames = &mut self.output.frames;
                if frames.len() + len > OUTPUT_BYTES_KEPT.max(frames.capacity()) {
                    frames.reserve((OUTPUT_BYTES_MAX + SHARE_BYTES).saturating_sub(frames.len()));
                }
                frames.put_slice(&payload);
            }
            self.pings.count(len, &mut self.output.frames);
            share_bytes -= len;
            // This never fails, because a frame is short.
            let sent = i64::try_from(len).unwrap_or_default();
            self.window -= sent;
            stream.send_credit -= sent;
        }
        if stream.unsent_bytes > 0 {
            self.account.unsent.set(&mut stream.unsent_bytes, 0);
            stream.rate_check = RateCheck::default();
        }
        match std::mem::replace(&mut stream.next, Next::Nothing) {
            Next::Success => {
                self.write_fields(id, CALL_TRAILERS, frame::END_STREAM);
                self.finish(id);
            }
            Next::Piece(answer) => self.wait_for_piece(id, answer),
            Next::Nothing => {}
        }
    }

    /// Ends a stream whose answer is complete.
    fn finish(&mut self, id: u32) {
        match self.streams.get(&id).map(|stream| &stream.request) {
            None | Some(Incoming::Over) => drop(self.remove(id)),
            // This tells the client to stop sending the request.
            Some(_) => self.reset(id, Reason::NoError),
        }
    }

    /// Answers a request with an error of gRPC, without the handler.
    pub(super) fn refuse(&mut self, request: Prefix, code: &str, text: &str) {
        let mut fields = BytesMut::from(CALL_HEAD);
        write_field(&mut fields, b"grpc-status", code.as_bytes());
        write_field(&mut fields, b"grpc-message", text.as_bytes());
        self.write_fields(request.stream, &fields, frame::END_STREAM);
        if !request.has(frame::END_STREAM) {
            self.reset(request.stream, Reason::NoError);
        }
    }

    /// Ends a stream early.
    pub(super) fn reset(&mut self, id: u32, reason: Reason) {
        let stream = self.cancel(id);
        if stream.is_none_or(|stream| !matches!(stream.request, Incoming::Over)) {
            self.ended_early.truncate(ENDED_EARLY_MAX - 1);
            self.ended_early.push_front(id);
        }
        frame::write_number(&mut self.output.frames, frame::RST_STREAM, id, reason as u32);
    }

    /// Removes a stream for which the handler may still work.
    pub(super) fn cancel(&mut self, id: u32) -> Option<Stream<H>> {
        let inflow = &self.streams.get(&id)?.inflow;
        let reserved = inflow.reservation.as_ref().map_or(0, |reservation| reservation.bytes);
        let bytes = CALL_BYTES + inflow.counted_bytes + reserved;
        self.canceled_bytes = self.canceled_bytes.saturating_add(bytes);
        self.remove(id)
    }

    fn remove(&mut self, id: u32) -> Option<Stream<H>> {
        let mut stream = self.streams.remove(&id)?;
        self.account.unreserved.set(&mut stream.inflow.counted_bytes, 0);
        self.account.unsent.set(&mut stream.unsent_bytes, 0);
        self.account.release(stream.inflow.reservation.take());
        self.unread_responses -= usize::from(stream.is_unread);
        if stream.is_endless {
            self.stream_limit.remove_subscription();
        }
        // Streams that have ended stay in the lists until they reach the front.
        for list in [&mut self.waiting_calls, &mut self.waiting_for_memory, &mut self.queue] {
            if list.len() > 2 * self.streams.len() + ENDED_IN_LIST_MAX {
                list.retain(|id| self.streams.contains_key(id));
            }
        }
        if let Some(abort) = &stream.abort {
            abort.abort();
        }
        Some(stream)
    }

    fn write_fields(&mut self, stream: u32, fields: &[u8], flags: u8) {
        if std::mem::take(&mut self.owes_table_size) {
            frame::write_fields(
                &mut self.output.frames,
                stream,
                &[NO_TABLE, fields].concat(),
                flags,
            );
        } else {
            frame::write_fields(&mut self.output.frames, stream, fields, flags);
        }
    }

    pub(super) fn write_window(&mut self, stream: u32, bytes: usize) {
        // Windows have 31 bits.
        let bytes = u32::try_from(bytes).unwrap_or_default();
        frame::write_number(&mut self.output.frames, frame::WINDOW_UPDATE, stream, bytes);
    }

    /// Sends a GOAWAY that refuses no stream, and a PING (RFC 9113, section 6.8).
    ///
    /// The answer to the PING arrives after all requests that were on their way. Then the final GOAWAY follows.
    pub(super) fn announce_stop(&mut self) {
        self.is_stopping = true;
        Prefix { len: 8, kind: frame::GOAWAY, flags: 0, stream: 0 }.write(&mut self.output.frames);
        self.output.frames.put_i32(i32::MAX);
        self.output.frames.put_u32(Reason::NoError as u32);
        Prefix { len: 8, kind: frame::PING, flags: 0, stream: 0 }.write(&mut self.output.frames);
        self.output.frames.put_slice(STOP_PING);
    }

    pub(super) fn write_go_away(&mut self, reason: Reason) {
        Prefix { len: 8, kind: frame::GOAWAY, flags: 0, stream: 0 }.write(&mut self.output.frames);
        self.output.frames.put_u32(*self.last_accepted.get_or_insert(self.last_stream));
        self.output.frames.put_u32(reason as u32);
    }
}

/// Returns the header fields of a response.
fn fields(status: StatusCode, headers: &HeaderMap) -> BytesMut {
    let mut fields = BytesMut::new();
    // The name is entry 8 of the table. That entry has the value 200, too.
    match status {
        StatusCode::OK => fields.put_u8(0x88),
        _ => {
            fields.put_slice(&[0x08, 3]);
            fields.put_slice(status.as_str().as_bytes());
        }
    }
    write_map(&mut fields, headers);
    fields
}

fn write_map(out: &mut BytesMut, headers: &HeaderMap) {
    for (name, value) in headers {
        write_field(out, name.as_str().as_bytes(), value.as_bytes());
    }
}
