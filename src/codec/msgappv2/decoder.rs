//! Decodes `msgappv2`.
//!
//! | state | waits for | then |
//! |---|---|---|
//! | between frames | the kind, then the count of an AppEntries or a whole MsgApp | returns the frame, or goes to *partial* |
//! | partial | another entry, or the commit index | returns the frame after the commit index |
//! | waiting | memory for the entries of a MsgApp | returns the frame |
//!
//! Entries are decoded as they arrive. The decoder splits all whole entries off the block at once,
//! as one *run*. Each payload is a slice of that run.

use super::partial_frame::PartialFrame;
use super::{APP_ENTRIES, LINK_HEARTBEAT, MSG_APP, PREFIX_BYTES, State};
use crate::MemberId;
use crate::buf::{Charge, Need, PayloadSlicer, ReceiveBuffer, Span};
use crate::codec::whole_message::{self, LENGTH_BYTES, check_length, peek_length};
use crate::codec::{CodecConfig, Deviations, Frame, FrameKind, Limits};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::raftpb::{
    DecodeFailure, EntryTemplate, EntryType, Head, MessageType, Parts, ProtoReader, RaftMessage,
    RawEntry, read_entry,
};
use bytes::{Buf, Bytes, BytesMut};
use std::fmt;

/// Decodes the `msgappv2` stream of one connection.
pub struct Decoder<M: RaftMessage> {
    config: CodecConfig,
    state: State,
    /// The stream offset of the first unparsed byte.
    position: u64,
    /// The stream offset of the frame that contains the first unparsed byte.
    offset: u64,
    partial: Option<PartialFrame<M::Entry>>,
    /// A whole MsgApp frame that waits for memory.
    waiting_frame: Option<Bytes>,
    needed: Need,
    failed: Option<DecodeError>,
    /// Matches the next entry if it has the expected term and index.
    template: Option<EntryTemplate>,
}

impl<M: RaftMessage> Decoder<M> {
    /// Creates the decoder of a new connection.
    ///
    /// [`CodecConfig::local`] and [`CodecConfig::remote`] become `to` and `from` of the messages
    /// that arrive as AppEntries frames.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        Self {
            config: config.with_sane_limits(),
            state: State::default(),
            position: 0,
            offset: 0,
            partial: None,
            waiting_frame: None,
            needed: Need::Bytes(1),
            failed: None,
            template: None,
        }
    }

    /// Returns the state of the stream.
    #[must_use]
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns what [`decode`](Self::decode) needs before it can continue.
    ///
    /// Pass it to [`ReceiveBuffer::space`].
    #[must_use]
    pub fn needed(&self) -> Need {
        self.needed
    }

    /// Returns the offset of the current frame from the start of the stream.
    ///
    /// That is the frame that [`decode`](Self::decode) has begun, or else the next one.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Lets the next frame follow `state`, between these members. It begins at `offset` of the stream.
    pub(in crate::codec) fn begin(
        &mut self,
        state: State,
        from: MemberId,
        to: MemberId,
        offset: u64,
    ) {
        (self.config.remote, self.config.local) = (from, to);
        (self.state, self.position) = (state, offset);
    }

    /// Returns whether part of an AppEntries frame was decoded.
    #[cfg(feature = "net")]
    pub(crate) fn is_within_entries(&self) -> bool {
        self.partial.is_some()
    }

    /// Returns how many bytes the entries will take that have not begun to arrive.
    ///
    /// This is a prediction. It assumes that each missing entry is as long as the shortest of the last few entries.
    #[cfg(feature = "net")]
    pub(crate) fn predicted_bytes(&self) -> usize {
        const LAST: usize = 8;
        let Some(partial) = &self.partial else {
            return 0;
        };
        let last = partial.entries.iter().rev().take(LAST);
        let lengths = last.map(|entry| M::entry(entry).data.map_or(0, Bytes::len));
        let has_begun = self.needed != Need::Bytes(LENGTH_BYTES);
        let left = partial.left.saturating_sub(usize::from(has_begun));
        left.saturating_mul(LENGTH_BYTES + lengths.min().unwrap_or_default())
    }

    /// Decodes the next frame.
    ///
    /// Returns `None` if it needs more bytes or more memory; see [`needed`](Self::needed).
    ///
    /// # Errors
    ///
    /// A length or count is above its limit, the protobuf is malformed, the frame kind is unknown,
    /// or strict mode rejects the frame; see the [module](crate::codec). The stream cannot be
    /// resumed, and every further call returns the same error.
    #[inline]
    pub fn decode(
        &mut self,
        received: &mut ReceiveBuffer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let (input, slicer) = received.parts();
        self.decode_from(input, slicer)
    }

    #[inline]
    pub(crate) fn decode_from(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let Some((len, payload, commit)) = self.find_single(input) else {
            return self.decode_any(input, slicer);
        };
        let State { term, index } = self.state;
        let mut entries = Vec::new();
        if let Some(span) = payload {
            entries = M::vec_pool().take(1);
            slicer.record_item(span.end - PREFIX_BYTES);
            let data = slicer.only_payload(input, len, span);
            self.state.index = index + 1;
            entries.push(M::make_entry(EntryType::NORMAL, term, index + 1, Some(data)));
            self.template.as_mut().map(EntryTemplate::advance);
        } else {
            input.advance(len);
        }
        slicer.record_parsed(len);
        (self.offset, self.position) = (self.position, self.position + len as u64);
        let message = self.message(self.head(index, commit), entries, None);
        Ok(Some(self.frame(FrameKind::AppEntries, message, Deviations::default())))
    }

    /// Finds the common frame: a whole, valid AppEntries with at most one entry, which matches the template.
    ///
    /// Returns its length, its payload and its commit index. [`decode_any`](Self::decode_any) decodes any other frame.
    #[inline]
    fn find_single(&self, input: &[u8]) -> Option<(usize, Option<Span>, u64)> {
        let [APP_ENTRIES, 0, 0, 0, 0, 0, 0, 0, count @ (0 | 1)] = *input.first_chunk()? else {
            return None;
        };
        if self.failed.is_some() || self.partial.is_some() || self.waiting_frame.is_some() {
            return None;
        }
        let mut payload = None;
        if count == 1 {
            let next = (self.state.term, self.state.index.checked_add(1)?);
            let template = self.template.as_ref().filter(|it| (it.term(), it.index()) == next)?;
            payload = Some(template.match_entry(input, PREFIX_BYTES)?);
        }
        let end = payload.map_or(PREFIX_BYTES, |span| span.end);
        let (commit, len) = (peek_length(input, end)?, end + LENGTH_BYTES);
        // An entry is shorter than its frame. If the frame exceeds the limit for entries, the general decoder checks the exact
        // length.
        let Limits { frame_bytes_max, entry_bytes_max, entries_max, .. } = self.config.limits;
        let fits = len as u64 <= frame_bytes_max.min(entry_bytes_max) && entries_max > 0;
        fits.then_some((len, payload, commit))
    }

    /// Returns the head of an AppEntries frame whose entries follow `index`.
    #[inline]
    fn head(&self, index: u64, commit: u64) -> Head {
        let (to, from, term) = (self.config.local, self.config.remote, self.state.term);
        let message_type = MessageType::APP;
        Head { message_type, to, from, term, log_term: term, index, commit, ..Head::default() }
    }

    #[inline(never)]
    fn decode_any(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let decoded = self.decode_frame(input, slicer);
        if let Err(error) = &decoded {
            self.failed = Some(*error);
        }
        decoded
    }

    fn decode_frame(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        if let Some(partial) = self.partial.take() {
            return self.app_entries(partial, 0, input, slicer);
        }
        if let Some(frame) = self.waiting_frame.take() {
            return self.msg_app(frame, slicer);
        }
        self.offset = self.position;
        match input.first() {
            Some(&APP_ENTRIES) => {
                let Some(count) = peek_length(input, 1) else {
                    return self.wait_for(Need::Bytes(PREFIX_BYTES));
                };
                let partial = self.begin_app_entries(count)?;
                self.app_entries(partial, PREFIX_BYTES, input, slicer)
            }
            Some(&MSG_APP) => {
                let Some(length) = peek_length(input, 1) else {
                    return self.wait_for(Need::Bytes(PREFIX_BYTES));
                };
                let limit = self.config.limits.message_bytes_max;
                let length = check_length(length, limit, "MsgApp.length", self.position + 1)?;
                let len = PREFIX_BYTES + length;
                if input.len() < len {
                    return self.wait_for(Need::Bytes(len));
                }
                let frame = input.split_to(len).freeze();
                self.position += len as u64;
                self.msg_app(frame, slicer)
            }
            Some(&LINK_HEARTBEAT) => {
                input.advance(1);
                self.position += 1;
                slicer.record_parsed(1);
                let head = Head { message_type: MessageType::HEARTBEAT, ..Head::default() };
                let message = self.message(head, Vec::new(), None);
                Ok(Some(self.frame(FrameKind::LinkHeartbeat, message, Deviations::default())))
            }
            Some(&kind) => {
                let kind = DecodeErrorKind::FrameKind(kind);
                Err(DecodeError::new(kind, "frame.kind", self.position))
            }
            None => self.wait_for(Need::Bytes(1)),
        }
    }

    fn wait_for(&mut self, needed: Need) -> Result<Option<Frame<M>>, DecodeError> {
        self.needed = needed;
        Ok(None)
    }

    #[inline]
    fn message(&self, head: Head, entries: Vec<M::Entry>, charge: Option<Charge>) -> M {
        let responses = Vec::new();
        M::from_parts(Parts { head, entries, charge, context: None, snapshot: None, responses })
    }

    #[inline]
    fn frame(&mut self, kind: FrameKind, message: M, deviations: Deviations) -> Frame<M> {
        self.needed = Need::Bytes(1);
        let (offset, len) = (self.offset, self.position - self.offset);
        Frame { kind, offset, len, message, deviations }
    }

    fn begin_app_entries(&self, count: u64) -> Result<PartialFrame<M::Entry>, DecodeError> {
        let error = |kind| DecodeError::new(kind, "AppEntries.count", self.position + 1);
        // Each entry takes at least 8 bytes, so the limit of the frame also limits the count.
        let empty = (PREFIX_BYTES + LENGTH_BYTES) as u64;
        let Limits { frame_bytes_max: limit, entries_max, .. } = self.config.limits;
        check_length(empty, limit, "AppEntries.length", self.position + 1)?;
        let limit = entries_max.min((limit - empty) / LENGTH_BYTES as u64);
        let left = check_length(count, limit, "AppEntries.count", self.position + 1)?;
        let mut deviations = Deviations::default();
        if self.state.index.checked_add(count).is_none() {
            if self.config.is_strict() {
                return Err(error(DecodeErrorKind::IndexWrap));
            }
            deviations.add(Deviations::INDEX_WRAP);
        }
        let next_index = self.state.index.wrapping_add(1);
        Ok(PartialFrame::new(left, next_index, deviations))
    }

    /// Decodes the entries of an AppEntries frame that have arrived.
    ///
    /// The first `start` unparsed bytes are the prefix of the frame.
    fn app_entries(
        &mut self,
        mut partial: PartialFrame<M::Entry>,
        start: usize,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        // Find the whole entries by their lengths.
        let mut whole = 0;
        let mut at = start;
        let mut needed = None;
        let mut too_long = None;
        while whole < partial.left {
            let Some(length) = peek_length(input, at) else {
                needed = Some(at + LENGTH_BYTES);
                break;
            };
            let end = match self.entry_end(&partial, length, at, whole) {
                Ok(end) => end,
                Err(error) => {
                    // An error in an earlier entry comes first, however the stream was split.
                    too_long = Some(error);
                    break;
                }
            };
            if input.len() < end {
                needed = Some(end);
                break;
            }
            at = end;
            whole += 1;
        }
        let commit = if whole == partial.left { peek_length(input, at) } else { None };
        if whole == partial.left {
            match commit {
                Some(_) => at += LENGTH_BYTES,
                None => needed = Some(at + LENGTH_BYTES),
            }
        }
        if let Err(list_bytes) = partial.make_room(whole, slicer, M::vec_pool()) {
            self.position += start as u64;
            slicer.record_parsed(start);
            input.advance(start);
            self.partial = Some(partial);
            return self.wait_for(Need::Memory(list_bytes));
        }
        let mut run = input.split_to(at).freeze();
        let run_bytes = at;
        let base = self.position;
        self.position += run_bytes as u64;
        let (mut at, taken) = match self.template_for(&partial, &run, start, whole) {
            Some(template) => partial.take_matching::<M>(template, &mut run, start, whole, slicer),
            None => (start, 0),
        };
        for position in taken..whole {
            // The loop above checked that the length and the entry are there.
            let length = peek_length(&run, at).and_then(|length| usize::try_from(length).ok());
            let start = at + LENGTH_BYTES;
            let span = Span { start, end: start + length.unwrap_or_default() };
            at = span.end;
            slicer.record_item(LENGTH_BYTES + span.len());
            let entry = self.read_entry(&mut partial, &run, span, base)?;
            partial.entries.push(entry.make::<M>(span, |span| match position + 1 == whole {
                true => slicer.last_payload(std::mem::take(&mut run), span),
                false => slicer.payload(&run, span),
            }));
            partial.next_index = partial.next_index.wrapping_add(1);
        }
        slicer.record_parsed(run_bytes);
        if let Some(error) = too_long {
            return Err(error);
        }
        partial.left -= whole;
        let Some(commit) = commit else {
            self.partial = Some(partial);
            return self.wait_for(Need::Bytes(needed.unwrap_or_default() - run_bytes));
        };
        let index = self.state.index;
        self.state.index = index.wrapping_add(partial.entries.len() as u64);
        let message = self.message(self.head(index, commit), partial.entries, partial.charge);
        Ok(Some(self.frame(FrameKind::AppEntries, message, partial.deviations)))
    }

    /// Checks the length of an entry, and returns where the entry ends.
    ///
    /// The length lies `at` bytes into the unparsed bytes, after `whole` other entries.
    #[inline]
    fn entry_end(
        &self,
        partial: &PartialFrame<M::Entry>,
        length: u64,
        at: usize,
        whole: usize,
    ) -> Result<usize, DecodeError> {
        let limits = &self.config.limits;
        let offset = self.position + at as u64;
        let len = check_length(length, limits.entry_bytes_max, "Entry.length", offset)?;
        let end = at + LENGTH_BYTES + len;
        // At least a length for each further entry and the commit index follow.
        let rest = (partial.left - whole) * LENGTH_BYTES;
        let frame_bytes = self.position - self.offset + end as u64 + rest as u64;
        check_length(frame_bytes, limits.frame_bytes_max, "AppEntries.length", offset)?;
        Ok(end)
    }

    /// Returns the template for the next entry, which lies at `start` of `run`.
    ///
    /// In steady state this is the template that the previous frame has advanced.
    #[inline]
    fn template_for(
        &mut self,
        partial: &PartialFrame<M::Entry>,
        run: &Bytes,
        start: usize,
        whole: usize,
    ) -> Option<&mut EntryTemplate> {
        if whole == 0 {
            return None;
        }
        let first = *run.get(start + LENGTH_BYTES)?;
        let (term, index) = (self.state.term, partial.next_index);
        if !self.template.as_ref().is_some_and(|template| template.is_for(first, term, index)) {
            self.template = EntryTemplate::new(first, term, index);
        }
        self.template.as_mut()
    }

    /// Parses the entry in `span` of `run`.
    #[inline]
    fn read_entry(
        &self,
        partial: &mut PartialFrame<M::Entry>,
        run: &Bytes,
        span: Span,
        base: u64,
    ) -> Result<RawEntry, DecodeError> {
        let entry = read_entry(ProtoReader::over(run, span), self.config.dialect)
            .and_then(|entry| entry.check_type::<M>(span.start))
            .map_err(|error| error.shifted(base))?;
        if entry.index != partial.next_index || entry.term != self.state.term {
            partial.check_entry(&entry, self.state.term, &self.config, base + span.start as u64)?;
        }
        Ok(entry)
    }

    /// Decodes a whole MsgApp frame.
    fn msg_app(
        &mut self,
        frame: Bytes,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let decoded =
            whole_message::decode(&frame, PREFIX_BYTES, self.offset, &self.config, slicer);
        let message: M = match decoded {
            Ok(message) => message,
            Err(DecodeFailure::Invalid(error)) => return Err(error),
            Err(DecodeFailure::NoMemory { list_bytes }) => {
                self.waiting_frame = Some(frame);
                return self.wait_for(Need::Memory(list_bytes));
            }
        };
        slicer.record_parsed(frame.len());
        slicer.record_item(frame.len());
        let head = message.head();
        let deviations = self.check_message(&message, &head)?;
        let last = message.entries().last();
        let index = last.map_or(head.index, |entry| M::entry(entry).index);
        self.state = State { term: head.term, index };
        Ok(Some(self.frame(FrameKind::MsgApp, message, deviations)))
    }

    fn check_message(&self, message: &M, head: &Head) -> Result<Deviations, DecodeError> {
        let offset = self.offset + PREFIX_BYTES as u64;
        let mut deviations = Deviations::default();
        let mut report = |deviation, kind, field| {
            if self.config.is_strict() {
                return Err(DecodeError::new(kind, field, offset));
            }
            deviations.add(deviation);
            Ok(())
        };
        if head.message_type != MessageType::APP {
            let kind = DecodeErrorKind::NotMsgApp(head.message_type);
            report(Deviations::NOT_MSG_APP, kind, "Message.type")?;
        }
        if head.index.checked_add(message.entries().len() as u64).is_none() {
            report(Deviations::INDEX_WRAP, DecodeErrorKind::IndexWrap, "Message.index")?;
        }
        let mut expected = head.index;
        for entry in message.entries() {
            expected = expected.wrapping_add(1);
            let entry = M::entry(entry);
            if entry.index != expected {
                let kind = DecodeErrorKind::EntryIndex { expected, found: entry.index };
                report(Deviations::ENTRY_INDEX, kind, "Message.entries")?;
                break;
            }
        }
        Ok(deviations)
    }

    /// Checks how the stream ended.
    ///
    /// Call it after the peer closed the connection and [`decode`](Self::decode) returned `None`.
    /// It returns deviations only in [`Mode::AsEtcd`](crate::codec::Mode::AsEtcd).
    ///
    /// # Errors
    ///
    /// [`DecodeErrorKind::Truncated`] if the stream ended inside a frame, or the error that
    /// [`decode`](Self::decode) returned.
    pub fn finish(&self, received: &ReceiveBuffer) -> Result<Deviations, DecodeError> {
        self.finish_from(received.unparsed())
    }

    pub(crate) fn finish_from(&self, rest: &[u8]) -> Result<Deviations, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let mut deviations = Deviations::default();
        let read = rest.len();
        if read == 0 && self.partial.is_none() && self.waiting_frame.is_none() {
            return Ok(deviations);
        }
        // Go's reader treats an end between two fields as the end of the stream.
        let (between, field) = match &self.partial {
            Some(partial) if partial.left == 0 => (read == 0, "AppEntries.commit"),
            Some(_) => (read == 0 || read == LENGTH_BYTES, "AppEntries.entries"),
            None => (read == 1 || read == PREFIX_BYTES, "frame"),
        };
        if self.config.is_strict() || !between || self.waiting_frame.is_some() {
            let offset = self.position + read as u64;
            return Err(DecodeError::new(DecodeErrorKind::Truncated, field, offset));
        }
        deviations.add(Deviations::END_INSIDE_FRAME);
        Ok(deviations)
    }
}

impl<M: RaftMessage> fmt::Debug for Decoder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder")
            .field("config", &self.config)
            .field("state", &self.state)
            .field("offset", &self.position)
            .field("needed", &self.needed)
            .field("failed", &self.failed)
            .finish_non_exhaustive()
    }
}
