//! Writes the answers.

use super::{Connection, ENDED_EARLY_MAX, OUTPUT_BYTES_MAX, STREAMS_MAX, UNREAD_RESPONSES_MAX};
use crate::frame::{self, Head, Reason};
use crate::hpack::write_field;
use crate::stream::{Answer, Call, Incoming, Next, NextPart, Part, Stream};
use crate::{Handler, Reply};
use bytes::{BufMut, BytesMut};
use futures_util::StreamExt;
use futures_util::future::abortable;
use http::{HeaderMap, StatusCode};
use http_body::Body;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// The fields of a successful call: `:status: 200` and `content-type: application/grpc`.
const CALL_HEAD: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The trailers of a successful call.
const CALL_TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

/// How much data a stream sends before the others have their turn.
const TURN_BYTES: usize = 64 << 10;

impl<H: Handler> Stream<H> {
    /// Returns whether the stream has data and has to be added to the queue.
    pub(super) fn enqueue(&mut self) -> bool {
        !self.data.is_empty() && !std::mem::replace(&mut self.is_queued, true)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Collects answers, while there is room for them.
    pub(super) fn answer(&mut self, cx: &mut Context<'_>) {
        while let Poll::Ready(Some((stream, bytes))) = self.taken.poll_recv(cx) {
            self.release(stream, bytes);
        }
        // Long answers fill only half of the buffer. So short answers do not wait for them.
        while self.window > 0
            && self.output.len() < OUTPUT_BYTES_MAX / 2
            && let Some(id) = self.queue.pop_front()
        {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.is_queued = false;
                self.send(id);
            }
        }
        while self.unread_responses < UNREAD_RESPONSES_MAX
            && let Some(id) = self.waiting_calls.pop_front()
        {
            // The client may have canceled the call.
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let Some((method, body)) = stream.call.take() else { continue };
            let reply = self.handler.call(method, body);
            let (call, abort) = abortable(Call { stream: id, reply });
            stream.abort = Some(abort);
            self.calls.push(call);
        }
        while self.has_room()
            && self.unread_responses < UNREAD_RESPONSES_MAX
            && let Poll::Ready(Some(reply)) = self.calls.poll_next_unpin(cx)
        {
            // The client may have canceled the call.
            if let Ok((stream, reply)) = reply {
                self.reply(stream, reply);
            }
        }
        while self.has_room()
            && let Poll::Ready(Some(next)) = self.parts.poll_next_unpin(cx)
        {
            if let Ok(Some((stream, answer, part))) = next {
                self.part(stream, answer, part);
            }
        }
    }

    /// Sends the answer to a call.
    fn reply(&mut self, id: u32, reply: Reply<H::Body>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match reply {
            Ok(body) => {
                frame::write_fields(&mut self.output, id, CALL_HEAD, 0);
                stream.data = body;
                stream.next = Next::Success;
                self.send(id);
            }
            Err(response) => {
                let (head, body) = response.into_parts();
                let is_last = body.is_end_stream();
                self.part(id, Answer::Body(body), Part::Head { head, is_last });
            }
        }
    }

    /// Sends a part of any other answer.
    fn part(&mut self, id: u32, answer: Answer<H::Body>, part: Part) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match part {
            Part::Head { head, is_last } => {
                let flags = if is_last { frame::END_STREAM } else { 0 };
                let fields = fields(head.status, &head.headers);
                frame::write_fields(&mut self.output, id, &fields, flags);
                if is_last {
                    self.finish(id);
                } else {
                    self.wait_for_part(id, answer);
                }
            }
            Part::Data(data) => {
                stream.data = data;
                stream.next = Next::Part(answer);
                self.send(id);
            }
            Part::Trailers(trailers) => {
                let mut fields = BytesMut::new();
                write_map(&mut fields, &trailers);
                frame::write_fields(&mut self.output, id, &fields, frame::END_STREAM);
                self.finish(id);
            }
            Part::End => {
                Head { len: 0, kind: frame::DATA, flags: frame::END_STREAM, stream: id }
                    .write(&mut self.output);
                self.finish(id);
            }
            Part::Failed => self.reset(id, Reason::Internal),
        }
    }

    pub(super) fn wait_for_part(&mut self, id: u32, answer: Answer<H::Body>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (part, abort) = abortable(NextPart { stream: id, answer: Some(answer) });
        stream.abort = Some(abort);
        self.parts.push(part);
    }

    /// Sends as much data of a stream as the client accepts, and what follows it.
    fn send(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let mut turn_bytes = TURN_BYTES;
        while !stream.data.is_empty() {
            let window = self.window.min(self.stream_window + stream.send_credit);
            let len = stream.data.len().min(frame::PAYLOAD_BYTES_MAX).min(turn_bytes);
            let len = len.min(usize::try_from(window).unwrap_or_default());
            if len == 0 {
                // If only the window of the stream is empty, the client's next WINDOW_UPDATE adds it to the queue.
                let is_ready = turn_bytes == 0 || self.window <= 0;
                if is_ready && stream.enqueue() {
                    self.queue.push_back(id);
                }
                if matches!(stream.next, Next::Success) && !stream.is_unread {
                    stream.is_unread = true;
                    self.unread_responses += 1;
                }
                return;
            }
            Head { len, kind: frame::DATA, flags: 0, stream: id }.write(&mut self.output);
            self.output.put_slice(&stream.data.split_to(len));
            turn_bytes -= len;
            // This never fails, because a frame is short.
            let sent = i64::try_from(len).unwrap_or_default();
            self.window -= sent;
            stream.send_credit -= sent;
        }
        match std::mem::replace(&mut stream.next, Next::Nothing) {
            Next::Success => {
                frame::write_fields(&mut self.output, id, CALL_TRAILERS, frame::END_STREAM);
                self.finish(id);
            }
            Next::Part(answer) => self.wait_for_part(id, answer),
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

    /// Ends a stream early.
    pub(super) fn reset(&mut self, id: u32, reason: Reason) {
        let stream = self.remove(id);
        if stream.is_none_or(|stream| !matches!(stream.request, Incoming::Over)) {
            self.ended_early.truncate(ENDED_EARLY_MAX - 1);
            self.ended_early.push_front(id);
        }
        frame::write_number(&mut self.output, frame::RST_STREAM, id, reason as u32);
    }

    pub(super) fn remove(&mut self, id: u32) -> Option<Stream<H>> {
        let stream = self.streams.remove(&id)?;
        self.held_bytes -= stream.held_bytes;
        self.unread_responses -= usize::from(stream.is_unread);
        // Streams that have ended stay in the lists until their turn.
        for list in [&mut self.waiting_calls, &mut self.queue] {
            if list.len() > 2 * STREAMS_MAX as usize {
                list.retain(|id| self.streams.contains_key(id));
            }
        }
        if let Some(abort) = &stream.abort {
            abort.abort();
        }
        Some(stream)
    }

    pub(super) fn write_window(&mut self, stream: u32, bytes: usize) {
        // Windows have 31 bits.
        let bytes = u32::try_from(bytes).unwrap_or_default();
        frame::write_number(&mut self.output, frame::WINDOW_UPDATE, stream, bytes);
    }

    pub(super) fn write_go_away(&mut self, reason: Reason) {
        Head { len: 8, kind: frame::GOAWAY, flags: 0, stream: 0 }.write(&mut self.output);
        self.output.put_u32(*self.last_accepted.get_or_insert(self.last_stream));
        self.output.put_u32(reason as u32);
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
