//! Decodes raftpb messages.
//!
//! Messages and entries, which the streams carry, have decoders written for speed. All other types
//! share the small trait [`Merge`].
//!
//! The decoders do not copy payloads. A [`PayloadSource`] returns each payload, and decides whether
//! to share the input or to copy.
//!
//! `proto_reader.rs` reads the fields and checks their bounds. The frames around a message are in `codec`.

use super::proto_reader::ProtoReader;
use super::{
    CONF_STATE_IDS_MAX, ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType,
    ConfChangeV2, ConfState, Dialect, EntryType, Extras, HardState, Head, MessageType, Parts,
    RESPONSES_MAX, RaftMessage, Snapshot, SnapshotMetadata,
};
use crate::MemberId;
use crate::buf::{Charge, Span};
use crate::error::{DecodeError, DecodeErrorKind};
use bytes::Bytes;

type Result<T> = std::result::Result<T, DecodeError>;

/// Provides the payloads and the memory of a message while it is decoded.
pub(crate) trait PayloadSource {
    /// Returns the payload that lies in `span`.
    fn payload(&mut self, span: Span) -> Bytes;

    /// Returns how many more ids the `ConfState`s of this message may hold.
    fn ids_left(&mut self) -> &mut usize;

    /// Charges a list of `count` entries, which takes `bytes` of memory and begins at byte `at`.
    fn charge_list(
        &mut self,
        count: usize,
        bytes: usize,
        at: usize,
    ) -> std::result::Result<Option<Charge>, DecodeFailure>;
}

/// Shares every payload, without a memory budget.
#[derive(Debug)]
pub(crate) struct SharedPayloads<'a> {
    bytes: &'a Bytes,
    ids_left: usize,
}

impl<'a> SharedPayloads<'a> {
    pub(crate) fn new(bytes: &'a Bytes) -> Self {
        Self { bytes, ids_left: CONF_STATE_IDS_MAX }
    }
}

impl PayloadSource for SharedPayloads<'_> {
    fn payload(&mut self, span: Span) -> Bytes {
        self.bytes.slice(span.start..span.end)
    }

    fn ids_left(&mut self) -> &mut usize {
        &mut self.ids_left
    }

    fn charge_list(
        &mut self,
        _count: usize,
        _bytes: usize,
        _at: usize,
    ) -> std::result::Result<Option<Charge>, DecodeFailure> {
        Ok(None)
    }
}

/// Why a message could not be decoded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DecodeFailure {
    Invalid(DecodeError),
    /// The memory budget has no room for the message's lists now.
    NoMemory {
        /// The memory of the lists, up to the one that did not fit.
        list_bytes: usize,
    },
}

impl From<DecodeError> for DecodeFailure {
    fn from(error: DecodeError) -> Self {
        Self::Invalid(error)
    }
}

/// An entry whose payloads are positions in the input.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RawEntry {
    pub(crate) entry_type: EntryType,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) data: Option<Span>,
    /// Only raft-rs has this field and the context.
    pub(crate) sync_log: bool,
    pub(crate) context: Option<Span>,
}

impl RawEntry {
    /// Rejects an entry type that `M` does not know. The entry begins at `start`.
    #[inline(always)]
    pub(crate) fn check_type<M: RaftMessage>(self, start: usize) -> Result<Self> {
        if M::knows_entry_type(self.entry_type) {
            return Ok(self);
        }
        let kind = DecodeErrorKind::EntryType(self.entry_type);
        Err(DecodeError::new(kind, "Entry.Type", start as u64))
    }

    /// Creates the entry that lies in `span`.
    ///
    /// Calls `cut` once: for the data, or for the whole entry if it has extras.
    #[inline(always)]
    pub(crate) fn make<M: RaftMessage>(
        self,
        span: Span,
        cut: impl FnOnce(Span) -> Bytes,
    ) -> M::Entry {
        let Self { entry_type, term, index, data, sync_log, context } = self;
        if !sync_log && context.is_none() {
            return M::make_entry(entry_type, term, index, data.map(cut));
        }
        let whole = cut(span);
        let slice = |part: Span| whole.slice(part.start - span.start..part.end - span.start);
        let mut entry = M::make_entry(entry_type, term, index, data.map(slice));
        M::set_entry_extras(&mut entry, sync_log, context.map(slice));
        entry
    }
}

/// Reads one entry.
#[inline]
pub(crate) fn read_entry(mut reader: ProtoReader<'_>, dialect: Dialect) -> Result<RawEntry> {
    // Every encoder writes fields 1 to 4 in order, each at most once. The general decoder reads
    // everything else from the start.
    let general = reader.clone();
    let mut entry = RawEntry::default();
    if reader.take(0x08) {
        match reader.small() {
            Some(entry_type) => entry.entry_type = EntryType(i32::from(entry_type)),
            None => return read_any_entry(general, dialect),
        }
    }
    if reader.take(0x10) {
        entry.term = reader.varint("Entry.Term")?;
    }
    if reader.take(0x18) {
        entry.index = reader.varint("Entry.Index")?;
    }
    if reader.take(0x22) {
        entry.data = Some(reader.expect_bytes(super::proto_reader::BYTES, "Entry.Data")?);
    }
    if reader.is_empty() { Ok(entry) } else { read_any_entry(general, dialect) }
}

#[cold]
fn read_any_entry(mut reader: ProtoReader<'_>, dialect: Dialect) -> Result<RawEntry> {
    let mut entry = RawEntry::default();
    while !reader.is_empty() {
        let (number, wire_type) = reader.key("Entry")?;
        match number {
            1 => {
                entry.entry_type =
                    EntryType(enum_number(reader.expect_varint(wire_type, "Entry.Type")?));
            }
            2 => entry.term = reader.expect_varint(wire_type, "Entry.Term")?,
            3 => entry.index = reader.expect_varint(wire_type, "Entry.Index")?,
            4 => entry.data = Some(reader.expect_bytes(wire_type, "Entry.Data")?),
            5 if dialect.has_extras() => {
                entry.sync_log = reader.expect_varint(wire_type, "Entry.sync_log")? != 0;
            }
            6 if dialect.has_extras() => {
                entry.context = Some(reader.expect_bytes(wire_type, "Entry.context")?);
            }
            _ => reader.skip(number, wire_type, "Entry")?,
        }
    }
    Ok(entry)
}

/// Converts the varint of an enum. Drops the bits above 32, as every protobuf library does.
///
/// Negative numbers are sign-extended to ten bytes on the wire.
#[allow(clippy::cast_possible_truncation, reason = "protobuf truncates enums")]
pub(super) const fn enum_number(varint: u64) -> i32 {
    varint as i32
}

/// An empty snapshot field. Up to etcd 3.5, every message without a snapshot has it.
pub(crate) const NO_SNAPSHOT: [u8; 12] = [0x4a, 10, 0x12, 8, 0x0a, 2, 0x28, 0, 0x10, 0, 0x18, 0];

/// Reads one message.
///
/// Does not compare the entries with the head, because fields may come in any order. The codec
/// does.
pub(crate) fn decode_message<M: RaftMessage>(
    reader: ProtoReader<'_>,
    dialect: Dialect,
    payloads: &mut impl PayloadSource,
) -> std::result::Result<M, DecodeFailure> {
    let mut nested = RESPONSES_MAX;
    decode_nested(reader, dialect, payloads, &mut nested)
}

fn decode_nested<M: RaftMessage>(
    mut reader: ProtoReader<'_>,
    dialect: Dialect,
    payloads: &mut impl PayloadSource,
    nested: &mut usize,
) -> std::result::Result<M, DecodeFailure> {
    let start = reader.position();
    let mut head = Head::default();
    let mut extras = Extras::default();
    let mut entries = Vec::new();
    let mut charge: Option<Charge> = None;
    let mut context = None;
    let mut snapshot: Option<Box<Snapshot>> = None;
    let mut no_snapshot = false;
    let mut responses = Vec::new();
    while !reader.is_empty() {
        let (number, wire) = reader.key("Message")?;
        match number {
            1 => {
                let number = reader.expect_varint(wire, "Message.type")?;
                head.message_type = MessageType(enum_number(number));
            }
            2 => head.to = MemberId(reader.expect_varint(wire, "Message.to")?),
            3 => head.from = MemberId(reader.expect_varint(wire, "Message.from")?),
            4 => head.term = reader.expect_varint(wire, "Message.term")?,
            5 => head.log_term = reader.expect_varint(wire, "Message.logTerm")?,
            6 => head.index = reader.expect_varint(wire, "Message.index")?,
            7 => {
                let span = reader.expect_bytes(wire, "Message.entries")?;
                // Allocate the list once, for the entries that are there. Doubling would cost up to
                // three times the memory.
                if entries.capacity() == 0 {
                    let count = 1 + reader.clone().count_of(7);
                    let bytes = count.saturating_mul(size_of::<M::Entry>());
                    charge = payloads.charge_list(count, bytes, span.start)?;
                    entries = M::vec_pool().take(count);
                    if let Some(charge) = &mut charge {
                        charge.cover(&mut entries, count);
                    }
                }
                let inner = reader.enter(span, "Message.entries")?;
                let raw = read_entry(inner, dialect)?.check_type::<M>(span.start)?;
                entries.push(raw.make::<M>(span, |span| payloads.payload(span)));
            }
            8 => head.commit = reader.expect_varint(wire, "Message.commit")?,
            9 => {
                let span = reader.expect_bytes(wire, "Message.snapshot")?;
                let is_none = !dialect.has_extras() && reader.is_at(span, &NO_SNAPSHOT[2..]);
                if snapshot.is_none() && is_none {
                    no_snapshot = true;
                } else {
                    let inner = reader.enter(span, "Message.snapshot")?;
                    merge(&mut **snapshot.get_or_insert_default(), inner, payloads)?;
                }
            }
            10 => head.reject = reader.expect_varint(wire, "Message.reject")? != 0,
            11 => head.reject_hint = reader.expect_varint(wire, "Message.rejectHint")?,
            12 => {
                let span = reader.expect_bytes(wire, "Message.context")?;
                context = Some(payloads.payload(span));
            }
            13 if dialect.has_extras() => {
                extras.request_snapshot = reader.expect_varint(wire, "Message.request_snapshot")?;
            }
            14 if dialect.has_extras() => {
                extras.deprecated_priority =
                    reader.expect_varint(wire, "Message.deprecated_priority")?;
            }
            15 if dialect.has_extras() => {
                extras.commit_term = reader.expect_varint(wire, "Message.commit_term")?;
            }
            16 if dialect.has_extras() => {
                let number = reader.expect_varint(wire, "Message.priority")?;
                extras.priority = number.cast_signed();
            }
            13 => head.vote = MemberId(reader.expect_varint(wire, "Message.vote")?),
            14 => {
                let span = reader.expect_bytes(wire, "Message.responses")?;
                let inner = reader.enter(span, "Message.responses")?;
                let Some(left) = nested.checked_sub(1) else {
                    let limit = RESPONSES_MAX as u64;
                    let kind = DecodeErrorKind::Limit { announced: limit + 1, limit };
                    return Err(
                        DecodeError::new(kind, "Message.responses", span.start as u64).into()
                    );
                };
                *nested = left;
                responses.push(decode_nested(inner, dialect, payloads, nested)?);
            }
            _ => reader.skip(number, wire, "Message")?,
        }
    }
    if !M::knows_message_type(head.message_type) {
        let kind = DecodeErrorKind::MessageType(head.message_type);
        return Err(DecodeError::new(kind, "Message.type", start as u64).into());
    }
    // In etcd's dialects an empty snapshot means no snapshot, except in a MsgSnap.
    if head.message_type == MessageType::SNAP {
        if no_snapshot {
            snapshot.get_or_insert_default();
        }
    } else if !dialect.has_extras() && snapshot.as_deref().is_some_and(Snapshot::is_empty) {
        snapshot = None;
    }
    let mut message = M::from_parts(Parts { head, entries, charge, context, snapshot, responses });
    if !extras.is_empty() {
        message.set_extras(extras);
    }
    Ok(message)
}

/// A message that is decoded field by field. If it occurs twice, the second one merges into the
/// first.
pub(crate) trait Merge: Default {
    /// The name of the message in errors.
    const NAME: &'static str;

    /// Reads the value of field `number`. Returns `false` if the message has no such field.
    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool>;
}

/// Decodes a message into `message`.
pub(crate) fn merge<T: Merge>(
    message: &mut T,
    mut reader: ProtoReader<'_>,
    payloads: &mut impl PayloadSource,
) -> Result<()> {
    while !reader.is_empty() {
        let (number, wire) = reader.key(T::NAME)?;
        if !message.merge_field(number, wire, &mut reader, payloads)? {
            reader.skip(number, wire, T::NAME)?;
        }
    }
    Ok(())
}

impl Merge for Snapshot {
    const NAME: &'static str = "Snapshot";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => self.data = Some(payloads.payload(reader.expect_bytes(wire, "Snapshot.data")?)),
            2 => {
                let span = reader.expect_bytes(wire, "Snapshot.metadata")?;
                merge(&mut self.metadata, reader.enter(span, "Snapshot.metadata")?, payloads)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Merge for SnapshotMetadata {
    const NAME: &'static str = "SnapshotMetadata";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => {
                let span = reader.expect_bytes(wire, "SnapshotMetadata.conf_state")?;
                let inner = reader.enter(span, "SnapshotMetadata.conf_state")?;
                merge(&mut self.conf_state, inner, payloads)?;
            }
            2 => self.index = reader.expect_varint(wire, "SnapshotMetadata.index")?,
            3 => self.term = reader.expect_varint(wire, "SnapshotMetadata.term")?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Merge for ConfState {
    const NAME: &'static str = "ConfState";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => read_ids(&mut self.voters, wire, reader, payloads.ids_left(), "ConfState.voters")?,
            2 => read_ids(
                &mut self.learners,
                wire,
                reader,
                payloads.ids_left(),
                "ConfState.learners",
            )?,
            3 => read_ids(
                &mut self.voters_outgoing,
                wire,
                reader,
                payloads.ids_left(),
                "ConfState.voters_outgoing",
            )?,
            4 => read_ids(
                &mut self.learners_next,
                wire,
                reader,
                payloads.ids_left(),
                "ConfState.learners_next",
            )?,
            5 => self.auto_leave = reader.expect_varint(wire, "ConfState.auto_leave")? != 0,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Reads one id, or a packed list of ids.
fn read_ids(
    ids: &mut Vec<MemberId>,
    wire: u8,
    reader: &mut ProtoReader<'_>,
    left: &mut usize,
    field: &'static str,
) -> Result<()> {
    let mut push = |id, at: usize| {
        let Some(fewer) = left.checked_sub(1) else {
            let limit = CONF_STATE_IDS_MAX as u64;
            let kind = DecodeErrorKind::Limit { announced: limit + 1, limit };
            return Err(DecodeError::new(kind, field, at as u64));
        };
        *left = fewer;
        ids.push(MemberId(id));
        Ok(())
    };
    if wire == super::proto_reader::BYTES {
        let span = reader.expect_bytes(wire, field)?;
        let mut packed = reader.within(span);
        while !packed.is_empty() {
            let at = packed.position();
            push(packed.varint(field)?, at)?;
        }
        Ok(())
    } else {
        let at = reader.position();
        push(reader.expect_varint(wire, field)?, at)
    }
}

impl Merge for HardState {
    const NAME: &'static str = "HardState";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        _payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => self.term = reader.expect_varint(wire, "HardState.term")?,
            2 => self.vote = MemberId(reader.expect_varint(wire, "HardState.vote")?),
            3 => self.commit = reader.expect_varint(wire, "HardState.commit")?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Merge for ConfChange {
    const NAME: &'static str = "ConfChange";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => self.id = reader.expect_varint(wire, "ConfChange.id")?,
            2 => {
                let number = reader.expect_varint(wire, "ConfChange.type")?;
                self.change_type = ConfChangeType(enum_number(number));
            }
            3 => self.node_id = MemberId(reader.expect_varint(wire, "ConfChange.node_id")?),
            4 => {
                let span = reader.expect_bytes(wire, "ConfChange.context")?;
                self.context = Some(payloads.payload(span));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Merge for ConfChangeSingle {
    const NAME: &'static str = "ConfChangeSingle";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        _payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => {
                let number = reader.expect_varint(wire, "ConfChangeSingle.type")?;
                self.change_type = ConfChangeType(enum_number(number));
            }
            2 => self.node_id = MemberId(reader.expect_varint(wire, "ConfChangeSingle.node_id")?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl Merge for ConfChangeV2 {
    const NAME: &'static str = "ConfChangeV2";

    fn merge_field(
        &mut self,
        number: u32,
        wire: u8,
        reader: &mut ProtoReader<'_>,
        payloads: &mut impl PayloadSource,
    ) -> Result<bool> {
        match number {
            1 => {
                let number = reader.expect_varint(wire, "ConfChangeV2.transition")?;
                self.transition = ConfChangeTransition(enum_number(number));
            }
            2 => {
                let span = reader.expect_bytes(wire, "ConfChangeV2.changes")?;
                let mut change = ConfChangeSingle::default();
                merge(&mut change, reader.enter(span, "ConfChangeV2.changes")?, payloads)?;
                self.changes.push(change);
            }
            3 => {
                let span = reader.expect_bytes(wire, "ConfChangeV2.context")?;
                self.context = Some(payloads.payload(span));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
