//! Processes the frames of the client.

use super::{CONNECTION_WINDOW, Clock, Connection, RateCheck, SETTINGS_MAX, STOP_PING};
use crate::frame::{self, Prefix, Reason};
use crate::hpack::{self, Field, FieldsError};
use crate::inflow::Inflow;
use crate::request::{Target, check_regular, parse_timeout};
use crate::stream::{Answer, Incoming, Next, Stream};
use crate::{Error, Handler, RequestBody};
use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::unbounded_channel;

/// The largest window of HTTP/2.
const WINDOW_MAX: i64 = i32::MAX as i64;

/// What a field takes in a `HeaderMap` besides its bytes.
const FIELD_BYTES: usize = 128;

/// What a call takes besides its body. It keeps no header fields.
pub(super) const CALL_BYTES: usize = 1 << 10;

/// The codes of gRPC for a request that is late, and for one that is malformed.
const DEADLINE_EXCEEDED: &str = "4";
const INTERNAL: &str = "13";

/// What the client did wrong.
pub(super) enum Violation {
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
        while self.work_bytes_left > 0
            && self.quota.may_read()
            && let Some(prefix) = Prefix::parse(&self.input)
        {
            let result = if prefix.len > frame::PAYLOAD_BYTES_MAX {
                Err(wrong_length())
            } else if self.input.len() < frame::PREFIX_BYTES + prefix.len {
                break;
            } else {
                self.input.advance(frame::PREFIX_BYTES);
                let payload = self.input.split_to(prefix.len);
                self.process(prefix, payload)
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

    fn process(&mut self, prefix: Prefix, mut payload: BytesMut) -> Result<(), Violation> {
        let is_expected = match &self.unfinished {
            Some((first, _)) => prefix.kind == frame::CONTINUATION && prefix.stream == first.stream,
            // The first frame of a client must have its settings.
            None if self.settings_left == SETTINGS_MAX => {
                prefix.kind == frame::SETTINGS && !prefix.has(frame::ACK)
            }
            None => prefix.kind != frame::CONTINUATION,
        };
        let has_stream = match prefix.kind {
            frame::SETTINGS | frame::PING | frame::GOAWAY => prefix.stream == 0,
            frame::DATA | frame::HEADERS | frame::PRIORITY | frame::RST_STREAM => {
                prefix.stream != 0
            }
            _ => true,
        };
        if !is_expected || !has_stream {
            return Err(protocol("a frame in the wrong place"));
        }
        match prefix.kind {
            frame::DATA => self.data(prefix, payload),
            frame::HEADERS => {
                remove_padding(prefix, &mut payload)?;
                if prefix.has(frame::HAS_PRIORITY) {
                    if payload.len() < 5 {
                        return Err(wrong_length());
                    }
                    check_priority(prefix, &payload.split_to(5))?;
                }
                self.block(prefix, payload)
            }
            frame::CONTINUATION => {
                let Some((first, mut block)) = self.unfinished.take() else {
                    return Err(protocol("a frame in the wrong place"));
                };
                let is_useless = payload.is_empty() && !prefix.has(frame::END_HEADERS);
                if is_useless || block.len() + payload.len() > hpack::LIST_BYTES_MAX {
                    let what = "too many header fields";
                    return Err(Violation::Connection(Reason::EnhanceYourCalm, what));
                }
                block.extend_from_slice(&payload);
                let flags = first.flags | (prefix.flags & frame::END_HEADERS);
                self.block(Prefix { flags, ..first }, block)
            }
            frame::PRIORITY => match payload.len() {
                5 => check_priority(prefix, &payload),
                _ => Err(Violation::Stream(prefix.stream, Reason::FrameSize)),
            },
            frame::RST_STREAM => {
                if payload.len() != 4 {
                    return Err(wrong_length());
                }
                self.check_not_idle(prefix.stream)?;
                self.cancel(prefix.stream);
                Ok(())
            }
            frame::SETTINGS => self.settings(prefix, payload),
            frame::PING => {
                if payload.len() != 8 {
                    return Err(wrong_length());
                }
                if !prefix.has(frame::ACK) {
                    self.pings.receive(&payload, self.clock.is_some(), &mut self.output.frames);
                } else if self.is_stopping
                    && self.last_accepted.is_none()
                    && payload[..] == *STOP_PING
                {
                    self.write_go_away(Reason::NoError);
                }
                Ok(())
            }
            frame::WINDOW_UPDATE => self.window_update(prefix.stream, payload),
            frame::PUSH_PROMISE => Err(protocol("a promise, which only servers may send")),
            // GOAWAY: the client closes the connection. Frames of unknown kinds are ignored.
            _ => Ok(()),
        }
    }

    /// Fails if the client has never opened the stream.
    pub(super) fn check_not_idle(&self, stream: u32) -> Result<(), Violation> {
        if stream > self.last_stream || stream.is_multiple_of(2) {
            return Err(protocol("a frame for a stream that is not open"));
        }
        Ok(())
    }

    /// Processes header fields once they are complete.
    fn block(&mut self, prefix: Prefix, block: BytesMut) -> Result<(), Violation> {
        if !prefix.has(frame::END_HEADERS) {
            self.unfinished = Some((prefix, block));
            return Ok(());
        }
        self.clock.iter_mut().for_each(Clock::end_head);
        let mut fields = std::mem::take(&mut self.fields);
        fields.clear();
        let result = match self.decoder.decode(&block, &mut fields) {
            Ok(bytes) => {
                self.work_bytes_left = self.work_bytes_left.saturating_sub(bytes);
                self.open(prefix, &fields, bytes + fields.len() * FIELD_BYTES)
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
    fn open(
        &mut self,
        prefix: Prefix,
        fields: &[Field],
        field_bytes: usize,
    ) -> Result<(), Violation> {
        let id = prefix.stream;
        let malformed = || Violation::Stream(id, Reason::Protocol);
        if let Some(stream) = self.streams.get(&id) {
            if matches!(stream.request, Incoming::Over) {
                return Err(Violation::Stream(id, Reason::StreamClosed));
            }
            let are_valid = fields.iter().all(|it| check_regular(&it.name, &it.value).is_some());
            if !prefix.has(frame::END_STREAM) || !are_valid {
                return Err(malformed());
            }
            return self.end_request(id, Incoming::Over);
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
        self.quota.count_request();
        let is_full =
            self.streams.len() >= self.stream_limit.streams_max() || self.account.is_overdrawn();
        if is_full || self.last_accepted.is_some() {
            return Err(Violation::Stream(id, Reason::RefusedStream));
        }
        let target = Target::of(fields).ok_or_else(malformed)?;
        let mut deadline = None;
        if let (Some(timeout), Some(clock)) = (target.timeout, &mut self.clock) {
            match parse_timeout(timeout) {
                Some(timeout) if !timeout.is_zero() => deadline = clock.add_deadline(timeout),
                timeout => {
                    let (code, text) = match timeout {
                        Some(_) => (DEADLINE_EXCEEDED, "context deadline exceeded"),
                        None => (INTERNAL, "malformed grpc-timeout"),
                    };
                    self.refuse(prefix, code, text);
                    return Ok(());
                }
            }
        }
        let method =
            if target.method == "POST" { self.handler.method(target.path, fields) } else { None };
        let mut answer = None;
        let request = if let Some(method) = method {
            Incoming::Call(method)
        } else {
            let (sender, data) = unbounded_channel();
            let taken = self.taken_sender.clone();
            let body = RequestBody { stream: id, data, taken, is_over: false };
            let request = target.request(fields, body).ok_or_else(malformed)?;
            answer = Some(Answer::Response(self.handler.answer(request)));
            Incoming::Body(sender)
        };
        let head_bytes = if answer.is_some() { field_bytes } else { CALL_BYTES };
        let mut inflow = Inflow { has_messages: target.is_grpc, head_bytes, ..Inflow::default() };
        inflow.count(&mut self.account.unreserved);
        let stream = Stream {
            request,
            inflow,
            unpacked_bytes: 0,
            length_left: target.length,
            send_credit: 0,
            data: Bytes::new(),
            unsent_bytes: 0,
            next: Next::Nothing,
            call: None,
            is_unread: false,
            is_queued: false,
            abort: None,
            deadline,
            is_subscription: answer.is_some(),
            is_endless: false,
            rate_check: RateCheck::default(),
        };
        self.streams.insert(id, stream);
        if let Some(answer) = answer {
            self.wait_for_piece(id, answer);
        }
        if prefix.has(frame::END_STREAM) { self.end_request(id, Incoming::Over) } else { Ok(()) }
    }

    fn data(&mut self, prefix: Prefix, mut payload: BytesMut) -> Result<(), Violation> {
        self.received_bytes += prefix.len;
        if self.received_bytes >= CONNECTION_WINDOW / 2 {
            let received_bytes = std::mem::take(&mut self.received_bytes);
            self.write_window(0, received_bytes);
        }
        remove_padding(prefix, &mut payload)?;
        self.add_to_request(prefix, &payload)
    }

    fn settings(&mut self, prefix: Prefix, mut payload: BytesMut) -> Result<(), Violation> {
        if !payload.len().is_multiple_of(6) || (prefix.has(frame::ACK) && !payload.is_empty()) {
            return Err(wrong_length());
        }
        if prefix.has(frame::ACK) {
            return Ok(());
        }
        // Some clients adapt their windows for as long as the connection lives.
        let earned = self.clock.as_mut().map_or(0, Clock::earned_settings);
        self.settings_left = self.settings_left.saturating_add(earned).min(SETTINGS_MAX);
        self.settings_left = self.settings_left.checked_sub(1).ok_or(Violation::Connection(
            Reason::EnhanceYourCalm,
            "too many changes of its settings",
        ))?;
        self.clock.iter_mut().for_each(Clock::end_head);
        let old_window = self.stream_window;
        while payload.has_remaining() {
            let (setting, value) = (payload.get_u16(), payload.get_u32());
            match setting {
                // SETTINGS_HEADER_TABLE_SIZE (RFC 9113, section 4.3.1)
                1 => self.owes_table_size |= (value as usize) < hpack::TABLE_BYTES_MAX,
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
        Prefix { len: 0, flags: frame::ACK, ..prefix }.write(&mut self.output.frames);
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
fn remove_padding(prefix: Prefix, payload: &mut BytesMut) -> Result<(), Violation> {
    if !prefix.has(frame::PADDED) {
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
fn check_priority(prefix: Prefix, mut priority: &[u8]) -> Result<(), Violation> {
    if priority.get_u32() & 0x7fff_ffff == prefix.stream {
        return Err(protocol("a stream that depends on itself"));
    }
    Ok(())
}
