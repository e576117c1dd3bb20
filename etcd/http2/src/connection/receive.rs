//! Processes the frames of the client.

use super::{
    CONNECTION_WINDOW, Connection, HELD_BYTES_MAX, SETTINGS_MAX, STREAM_WINDOW, STREAMS_MAX,
};
use crate::frame::{self, Head, Reason};
use crate::hpack::{self, Field, FieldsError};
use crate::request::{Target, check_regular};
use crate::stream::{Answer, Incoming, Next, Stream};
use crate::{Error, Handler, RequestBody};
use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::unbounded_channel;

/// The largest window of HTTP/2.
const WINDOW_MAX: i64 = i32::MAX as i64;

/// What a field takes in a `HeaderMap` besides its bytes.
const FIELD_BYTES: usize = 128;

/// What a piece of a body takes besides its bytes.
const PIECE_BYTES: usize = 64;

/// What the client did wrong.
enum Violation {
    /// Only this stream ends.
    Stream(u32, Reason),
    Connection(Reason, &'static str),
}

fn protocol(what: &'static str) -> Violation {
    Violation::Connection(Reason::Protocol, what)
}

fn wrong_length() -> Violation {
    Violation::Connection(Reason::FrameSize, "a frame of the wrong length")
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Processes the frames that have arrived.
    pub(super) fn receive(&mut self) -> Result<(), Error> {
        while self.field_bytes_left > 0
            && let Some(head) = Head::parse(&self.input)
        {
            let result = if head.len > frame::PAYLOAD_BYTES_MAX {
                Err(wrong_length())
            } else if self.input.len() < frame::HEAD_BYTES + head.len {
                break;
            } else {
                self.input.advance(frame::HEAD_BYTES);
                let payload = self.input.split_to(head.len);
                self.process(head, payload)
            };
            match result {
                Ok(()) => {}
                Err(Violation::Stream(stream, reason)) => self.reset(stream, reason),
                Err(Violation::Connection(reason, what)) => {
                    return Err(Error::Protocol { reason, what });
                }
            }
        }
        Ok(())
    }

    fn process(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Violation> {
        let is_expected = match &self.unfinished {
            Some((first, _)) => head.kind == frame::CONTINUATION && head.stream == first.stream,
            // The first frame of a client must have its settings.
            None if self.settings_left == SETTINGS_MAX => {
                head.kind == frame::SETTINGS && !head.has(frame::ACK)
            }
            None => head.kind != frame::CONTINUATION,
        };
        let has_stream = match head.kind {
            frame::SETTINGS | frame::PING | frame::GOAWAY => head.stream == 0,
            frame::DATA | frame::HEADERS | frame::PRIORITY | frame::RST_STREAM => head.stream != 0,
            _ => true,
        };
        if !is_expected || !has_stream {
            return Err(protocol("a frame in the wrong place"));
        }
        match head.kind {
            frame::DATA => self.data(head, payload),
            frame::HEADERS => {
                remove_padding(head, &mut payload)?;
                if head.has(frame::HAS_PRIORITY) {
                    if payload.len() < 5 {
                        return Err(wrong_length());
                    }
                    check_priority(head, &payload.split_to(5))?;
                }
                self.block(head, payload)
            }
            frame::CONTINUATION => {
                let Some((first, mut block)) = self.unfinished.take() else {
                    return Err(protocol("a frame in the wrong place"));
                };
                let is_useless = payload.is_empty() && !head.has(frame::END_HEADERS);
                if is_useless || block.len() + payload.len() > hpack::LIST_BYTES_MAX {
                    let what = "too many header fields";
                    return Err(Violation::Connection(Reason::EnhanceYourCalm, what));
                }
                block.extend_from_slice(&payload);
                let flags = first.flags | (head.flags & frame::END_HEADERS);
                self.block(Head { flags, ..first }, block)
            }
            frame::PRIORITY => match payload.len() {
                5 => check_priority(head, &payload),
                _ => Err(Violation::Stream(head.stream, Reason::FrameSize)),
            },
            frame::RST_STREAM => {
                if payload.len() != 4 {
                    return Err(wrong_length());
                }
                self.check_not_idle(head.stream)?;
                self.remove(head.stream);
                Ok(())
            }
            frame::SETTINGS => self.settings(head, payload),
            frame::PING => {
                if payload.len() != 8 {
                    return Err(wrong_length());
                }
                if !head.has(frame::ACK) {
                    Head { flags: frame::ACK, ..head }.write(&mut self.output);
                    self.output.extend_from_slice(&payload);
                }
                Ok(())
            }
            frame::WINDOW_UPDATE => self.window_update(head.stream, payload),
            frame::PUSH_PROMISE => Err(protocol("a promise, which only servers may send")),
            // GOAWAY: the client closes the connection. Frames of unknown kinds are ignored.
            _ => Ok(()),
        }
    }

    /// Fails if the client has never opened the stream.
    fn check_not_idle(&self, stream: u32) -> Result<(), Violation> {
        if stream > self.last_stream || stream.is_multiple_of(2) {
            return Err(protocol("a frame for a stream that is not open"));
        }
        Ok(())
    }

    /// Processes header fields once they are complete.
    fn block(&mut self, head: Head, block: BytesMut) -> Result<(), Violation> {
        if !head.has(frame::END_HEADERS) {
            self.unfinished = Some((head, block));
            return Ok(());
        }
        let mut fields = std::mem::take(&mut self.fields);
        fields.clear();
        let result = match self.decoder.decode(&block, &mut fields) {
            Ok(bytes) => {
                self.field_bytes_left = self.field_bytes_left.saturating_sub(bytes);
                self.open(head, &fields, bytes + fields.len() * FIELD_BYTES)
            }
            Err(FieldsError::Invalid) => {
                Err(Violation::Connection(Reason::Compression, "invalid header fields"))
            }
            Err(FieldsError::TooLong) => {
                Err(Violation::Connection(Reason::EnhanceYourCalm, "too many header fields"))
            }
        };
        self.fields = fields;
        result
    }

    /// Opens a stream for a request. On an open stream, the fields are trailers.
    fn open(&mut self, head: Head, fields: &[Field], field_bytes: usize) -> Result<(), Violation> {
        let id = head.stream;
        let malformed = || Violation::Stream(id, Reason::Protocol);
        if let Some(stream) = self.streams.get(&id) {
            if matches!(stream.request, Incoming::Over) {
                return Err(Violation::Stream(id, Reason::StreamClosed));
            }
            let are_valid = fields.iter().all(|it| check_regular(&it.name, &it.value).is_some());
            if !head.has(frame::END_STREAM) || !are_valid {
                return Err(malformed());
            }
            return self.end_request(id);
        }
        if id.is_multiple_of(2) {
            return Err(protocol("a request on a stream of the server"));
        }
        if self.ended_early.contains(&id) {
            return Ok(());
        }
        if id <= self.last_stream {
            let what = "a request on a stream that has ended";
            return Err(Violation::Connection(Reason::StreamClosed, what));
        }
        self.last_stream = id;
        let is_full =
            self.streams.len() >= STREAMS_MAX as usize || self.held_bytes > HELD_BYTES_MAX;
        if is_full || self.last_accepted.is_some() {
            return Err(Violation::Stream(id, Reason::RefusedStream));
        }
        let target = Target::of(fields).ok_or_else(malformed)?;
        let method =
            if target.method == "POST" { self.handler.method(target.path, fields) } else { None };
        let mut answer = None;
        let request = if let Some(method) = method {
            Incoming::Call { method, body: BytesMut::new() }
        } else {
            let (sender, data) = unbounded_channel();
            let taken = self.taken_sender.clone();
            let body = RequestBody { stream: id, data, taken, is_over: false };
            let request = target.request(fields, body).ok_or_else(malformed)?;
            answer = Some(Answer::Response(self.handler.answer(request)));
            Incoming::Body(sender)
        };
        let stream = Stream {
            request,
            held_bytes: field_bytes,
            receive_window: STREAM_WINDOW,
            taken_bytes: 0,
            length_left: target.length,
            send_credit: 0,
            data: Bytes::new(),
            next: Next::Nothing,
            call: None,
            is_unread: false,
            is_queued: false,
            abort: None,
        };
        self.held_bytes += field_bytes;
        self.streams.insert(id, stream);
        if let Some(answer) = answer {
            self.wait_for_part(id, answer);
        }
        if head.has(frame::END_STREAM) { self.end_request(id) } else { Ok(()) }
    }

    fn data(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Violation> {
        let frame_bytes = payload.len();
        self.received_bytes += frame_bytes;
        if self.received_bytes >= CONNECTION_WINDOW / 2 {
            let received_bytes = std::mem::take(&mut self.received_bytes);
            self.write_window(0, received_bytes);
        }
        remove_padding(head, &mut payload)?;
        let error = |reason| Violation::Stream(head.stream, reason);
        let Some(stream) = self.streams.get_mut(&head.stream) else {
            self.check_not_idle(head.stream)?;
            let is_expected = self.ended_early.contains(&head.stream);
            return if is_expected { Ok(()) } else { Err(error(Reason::StreamClosed)) };
        };
        let window = stream.receive_window.checked_sub(frame_bytes);
        stream.receive_window = window.ok_or_else(|| error(Reason::FlowControl))?;
        stream.taken_bytes += frame_bytes - payload.len();
        if let Some(left) = &mut stream.length_left {
            let rest = left.checked_sub(payload.len() as u64);
            *left = rest.ok_or_else(|| error(Reason::Protocol))?;
        }
        let is_last = head.has(frame::END_STREAM);
        let mut is_too_long = false;
        let mut beyond_limit = Reason::EnhanceYourCalm;
        let held_bytes = match &mut stream.request {
            Incoming::Call { body, .. } => {
                // The call has not begun, so the client may repeat it.
                beyond_limit = Reason::RefusedStream;
                // This copies the payload, which is a part of a larger buffer and would keep all of it in memory.
                body.extend_from_slice(&payload);
                is_too_long = body.len() > self.handler.call_bytes_max();
                stream.taken_bytes += payload.len();
                payload.len()
            }
            Incoming::Body(_) if payload.is_empty() => 0,
            Incoming::Body(sender) => {
                // This copies the payload for the same reason. Sending fails if the handler has dropped the body.
                let _ = sender.send(Some(Bytes::copy_from_slice(&payload)));
                payload.len() + PIECE_BYTES
            }
            Incoming::Ignored => 0,
            Incoming::Over => return Err(error(Reason::StreamClosed)),
        };
        stream.held_bytes += held_bytes;
        self.held_bytes += held_bytes;
        if self.held_bytes > HELD_BYTES_MAX {
            return Err(error(beyond_limit));
        }
        if is_last {
            self.end_request(head.stream)
        } else if is_too_long && let Incoming::Call { method, body } = stream.take_request() {
            stream.call = Some((method, body.freeze()));
            stream.request = Incoming::Ignored;
            self.waiting_calls.push_back(head.stream);
            Ok(())
        } else {
            self.open_window(head.stream);
            Ok(())
        }
    }

    /// Processes the end of a request.
    fn end_request(&mut self, id: u32) -> Result<(), Violation> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if stream.length_left.is_some_and(|left| left > 0) {
            return Err(Violation::Stream(id, Reason::Protocol));
        }
        match stream.take_request() {
            Incoming::Call { method, body } => {
                stream.call = Some((method, body.freeze()));
                self.waiting_calls.push_back(id);
            }
            // Sending fails if the handler has dropped the body.
            Incoming::Body(sender) => drop(sender.send(None)),
            Incoming::Ignored => {}
            Incoming::Over => return Err(Violation::Stream(id, Reason::StreamClosed)),
        }
        Ok(())
    }

    /// Lets the client send as many further bytes as the handler of a stream has read.
    pub(super) fn release(&mut self, id: u32, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.held_bytes -= bytes + PIECE_BYTES;
        self.held_bytes -= bytes + PIECE_BYTES;
        stream.taken_bytes += bytes;
        self.open_window(id);
    }

    /// Lets the client send more on a stream, once half of the window is free again.
    fn open_window(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let is_read = matches!(stream.request, Incoming::Call { .. } | Incoming::Body(_));
        if stream.taken_bytes >= STREAM_WINDOW / 2 && is_read {
            let bytes = std::mem::take(&mut stream.taken_bytes);
            stream.receive_window += bytes;
            self.write_window(id, bytes);
        }
    }

    fn settings(&mut self, head: Head, mut payload: BytesMut) -> Result<(), Violation> {
        if !payload.len().is_multiple_of(6) || (head.has(frame::ACK) && !payload.is_empty()) {
            return Err(wrong_length());
        }
        if head.has(frame::ACK) {
            return Ok(());
        }
        self.settings_left = self.settings_left.checked_sub(1).ok_or(Violation::Connection(
            Reason::EnhanceYourCalm,
            "too many changes of its settings",
        ))?;
        let old_window = self.stream_window;
        while payload.has_remaining() {
            let (setting, value) = (payload.get_u16(), payload.get_u32());
            match setting {
                // SETTINGS_ENABLE_PUSH
                2 if value > 1 => return Err(protocol("an invalid setting")),
                // SETTINGS_INITIAL_WINDOW_SIZE
                4 if i64::from(value) > WINDOW_MAX => {
                    return Err(Violation::Connection(Reason::FlowControl, "an invalid setting"));
                }
                4 => self.stream_window = value.into(),
                // SETTINGS_MAX_FRAME_SIZE
                5 if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(protocol("an invalid setting"));
                }
                _ => {}
            }
        }
        if self.stream_window > old_window {
            let streams = self.streams.iter_mut();
            self.queue.extend(streams.filter_map(|(id, it)| it.enqueue().then_some(*id)));
        }
        Head { len: 0, flags: frame::ACK, ..head }.write(&mut self.output);
        Ok(())
    }

    fn window_update(&mut self, id: u32, mut payload: BytesMut) -> Result<(), Violation> {
        if payload.len() != 4 {
            return Err(wrong_length());
        }
        let bytes = i64::from(payload.get_u32() & 0x7fff_ffff);
        if id == 0 {
            self.window += bytes;
            return match bytes {
                0 => Err(protocol("an empty window")),
                _ if self.window > WINDOW_MAX => {
                    Err(Violation::Connection(Reason::FlowControl, "a window that is too large"))
                }
                _ => Ok(()),
            };
        }
        self.check_not_idle(id)?;
        if bytes == 0 {
            return Err(Violation::Stream(id, Reason::Protocol));
        }
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        stream.send_credit += bytes;
        if self.stream_window + stream.send_credit > WINDOW_MAX {
            return Err(Violation::Stream(id, Reason::FlowControl));
        }
        if stream.enqueue() {
            self.queue.push_back(id);
        }
        Ok(())
    }
}

/// Removes the padding of a DATA or HEADERS frame.
fn remove_padding(head: Head, payload: &mut BytesMut) -> Result<(), Violation> {
    if !head.has(frame::PADDED) {
        return Ok(());
    }
    let padding = payload.first().map(|padding| usize::from(*padding));
    let len = padding.and_then(|padding| payload.len().checked_sub(1 + padding));
    let len = len.ok_or_else(|| protocol("more padding than the frame has"))?;
    payload.advance(1);
    payload.truncate(len);
    Ok(())
}

/// Checks the priority of a stream, which is not used.
fn check_priority(head: Head, mut priority: &[u8]) -> Result<(), Violation> {
    if priority.get_u32() & 0x7fff_ffff == head.stream {
        return Err(protocol("a stream that depends on itself"));
    }
    Ok(())
}
