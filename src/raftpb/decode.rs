//! Decodes raftpb messages.
//!
//! Messages and entries, which the streams carry, have decoders written for speed. All other types
//! share the small trait [`Merge`].
//!
//! The decoders do not copy payloads. A [`PayloadSource`] returns each payload, and decides whether
//! to share the input or to copy.
//!
//! `proto_reader.rs` reads the fields. The frames around a message are in `codec`.

use super::proto_reader::{ProtoReader, error_at};
use super::raft_message::{Outline, is_same_snapshot, payload_len};
use super::{
    CONF_STATE_IDS_MAX, ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Dialect, EntryType,
    Extras, HardState, Head, MessageType, Parts, RESPONSES_MAX, RaftMessage, Snapshot,
    SnapshotMetadata,
};
use crate::MemberId;
use crate::buf::{Charge, Reader, Span};
use crate::error::{DecodeError, DecodeErrorKind};
use bytes::Bytes;

type Result<T> = std::result::Result<T, DecodeError>;

/// How to read a message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reading {
    pub(crate) dialect: Dialect,
    /// Whether a field of another dialect is an error.
    pub(crate) is_strict: bool,
}

/// Provides the payloads and the memory of a message while it is decoded.
pub(crate) trait PayloadSource {
    /// Returns [`Reading::is_strict`] for the message.
    fn is_strict(&self) -> bool {
        false
    }

    /// Returns whether the message type may lose a field.
    fn may_drop_fields(&self) -> bool {
        true
    }

    /// Returns the payload that lies in `span`.
    fn payload(&mut self, span: Span) -> Bytes;

    /// Adds the payloads of a finished message to the charge of its `list`.
    fn charge_message(&mut self, list: Option<Charge>) -> Option<Charge> {
        list
    }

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

/// Returns payloads as slices of their message, without a memory budget.
#[derive(Debug)]
pub(crate) struct SharedPayloads<'a> {
    bytes: &'a Bytes,
    /// A payload below this length is copied.
    copies_below: usize,
    ids_left: usize,
    entries: u64,
    entries_max: u64,
}

impl<'a> SharedPayloads<'a> {
    /// Shares every payload, and accepts any number of entries.
    pub(crate) fn new(bytes: &'a Bytes) -> Self {
        let (ids_left, entries_max) = (CONF_STATE_IDS_MAX, u64::MAX);
        Self { bytes, copies_below: 0, ids_left, entries: 0, entries_max }
    }

    /// Reads a received message whose payloads the user may keep.
    ///
    /// If `bytes` has its own allocation, small payloads are copied. A slice would keep the whole allocation alive.
    pub(crate) fn detached(bytes: &'a Bytes, entries_max: u64) -> Self {
        let copies_below = if bytes.is_unique() { bytes.len() / 2 } else { 0 };
        Self { copies_below, entries_max, ..Self::new(bytes) }
    }
}

impl PayloadSource for SharedPayloads<'_> {
    fn payload(&mut self, span: Span) -> Bytes {
        if span.len() < self.copies_below {
            return Bytes::copy_from_slice(Reader::over(self.bytes, span).rest());
        }
        self.bytes.slice(span.start..span.end)
    }

    fn ids_left(&mut self) -> &mut usize {
        &mut self.ids_left
    }

    fn charge_list(
        &mut self,
        count: usize,
        _bytes: usize,
        at: usize,
    ) -> std::result::Result<Option<Charge>, DecodeFailure> {
        self.entries += count as u64;
        if self.entries > self.entries_max {
            let kind = DecodeErrorKind::Limit { announced: self.entries, limit: self.entries_max };
            return Err(DecodeError::new(kind, "Message.entries", at as u64).into());
        }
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
    /// Reads an entry, and rejects a type that `M` does not know.
    #[inline(always)]
    pub(crate) fn read<M: RaftMessage>(reader: ProtoReader<'_>, reading: Reading) -> Result<Self> {
        let start = reader.input;
        let entry = read_entry(reader, reading)?;
        if !M::knows_entry_type(entry.entry_type) {
            return Err(error_at(
                start,
                DecodeErrorKind::EntryType(entry.entry_type),
                "Entry.Type",
            ));
        }
        Ok(entry)
    }

    /// Creates the entry that lies in `span`. With `must_keep`, rejects an entry of which `M` loses a field.
    ///
    /// Calls `cut` once: for the data, or for the whole entry if it has extras.
    #[inline(always)]
    pub(crate) fn make<M: RaftMessage>(
        self,
        span: Span,
        must_keep: bool,
        cut: impl FnOnce(Span) -> Bytes,
    ) -> Result<M::Entry> {
        let Self { entry_type, term, index, data, sync_log, context } = self;
        let check = |is_lost: bool, field| match is_lost && must_keep {
            true => Err(DecodeError::new(DecodeErrorKind::NoField, field, span.start as u64)),
            false => Ok(()),
        };
        let check_type = |made: &M::Entry| {
            check(!M::KEEPS_ETCD_FIELDS && M::entry(made).entry_type != entry_type, "Entry.Type")
        };
        if !sync_log && context.is_none() {
            let entry = M::make_entry(entry_type, term, index, data.map(cut));
            check_type(&entry)?;
            return Ok(entry);
        }
        let whole = cut(span);
        let slice = |part: Span| whole.slice(part.start - span.start..part.end - span.start);
        let mut entry = M::make_entry(entry_type, term, index, data.map(slice));
        M::set_entry_extras(&mut entry, sync_log, context.map(slice));
        check_type(&entry)?;
        let kept = M::entry_extras(&entry);
        check(payload_len(kept.context) != context.map_or(0, |it| it.len()), "Entry.context")?;
        check(kept.sync_log != sync_log, "Entry.sync_log")?;
        Ok(entry)
    }
}

/// Reads one entry.
#[inline]
pub(crate) fn read_entry(reader: ProtoReader<'_>, reading: Reading) -> Result<RawEntry> {
    read_usual_entry(reader.input).map_or_else(|| read_any_entry(reader, reading), Ok)
}

/// Reads fields 1 to 4 in order, each at most once, as every encoder writes them.
#[inline]
pub(super) fn read_usual_entry(mut input: Reader<'_>) -> Option<RawEntry> {
    let entry_type = EntryType(enum_number(input.varint_after(0x08)?));
    let mut entry = RawEntry { entry_type, ..RawEntry::default() };
    if input.skip(&[0x10]) {
        entry.term = input.varint()?;
    }
    if input.skip(&[0x18]) {
        entry.index = input.varint()?;
    }
    if input.skip(&[0x22]) {
        let length = usize::try_from(input.varint()?).ok()?;
        entry.data = Some(input.take(length)?.span());
    }
    input.finish(entry)
}

#[cold]
fn read_any_entry(mut reader: ProtoReader<'_>, reading: Reading) -> Result<RawEntry> {
    let Reading { dialect, is_strict } = reading;
    let mut entry = RawEntry::default();
    while let Some(number) = reader.next_field("Entry")? {
        match number {
            1 => {
                entry.entry_type = EntryType(enum_number(reader.number("Entry.Type")?));
            }
            2 => entry.term = reader.number("Entry.Term")?,
            3 => entry.index = reader.number("Entry.Index")?,
            4 => entry.data = Some(reader.bytes("Entry.Data")?.span()),
            5 if dialect.has_extras() => {
                entry.sync_log = reader.number("Entry.sync_log")? != 0;
            }
            6 if dialect.has_extras() => {
                entry.context = Some(reader.bytes("Entry.context")?.span());
            }
            5 if is_strict && reader.has_number() => {
                return Err(other_dialect(reader, "Entry", "Entry.sync_log"));
            }
            6 if is_strict && reader.has_bytes() => {
                return Err(other_dialect(reader, "Entry", "Entry.context"));
            }
            _ => reader.skip("Entry")?,
        }
    }
    Ok(entry)
}

/// Returns the error for the current field of `parent`, which only raft-rs has. A malformed value has its own error.
#[cold]
fn other_dialect(
    mut reader: ProtoReader<'_>,
    parent: &'static str,
    field: &'static str,
) -> DecodeError {
    let error = error_at(reader.input, DecodeErrorKind::OtherDialect, field);
    reader.skip(parent).err().unwrap_or(error)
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
    let (start, is_strict) = (reader.input, payloads.is_strict());
    let mut head = Head::default();
    let mut extras = Extras::default();
    let mut entries = Vec::new();
    let mut charge: Option<Charge> = None;
    let mut context = None;
    let mut snapshot: Option<Box<Snapshot>> = None;
    let mut no_snapshot = false;
    let mut responses = Vec::new();
    while let Some(number) = reader.next_field("Message")? {
        match number {
            1 => head.message_type = MessageType(enum_number(reader.number("Message.type")?)),
            2 => head.to = MemberId(reader.number("Message.to")?),
            3 => head.from = MemberId(reader.number("Message.from")?),
            4 => head.term = reader.number("Message.term")?,
            5 => head.log_term = reader.number("Message.logTerm")?,
            6 => head.index = reader.number("Message.index")?,
            7 => {
                let value = reader.bytes("Message.entries")?;
                let span = value.span();
                // Allocate the list once, for the entries that are there. Doubling would cost up to
                // three times the memory.
                if entries.capacity() == 0 {
                    let count = 1 + reader.count_repetitions();
                    let bytes = count.saturating_mul(size_of::<M::Entry>());
                    charge = payloads.charge_list(count, bytes, span.start)?;
                    entries = M::vec_pool().take(count);
                    if let Some(charge) = &mut charge {
                        charge.cover(&mut entries, count);
                    }
                }
                let fields = reader.enter(value, "Message.entries")?;
                let raw = RawEntry::read::<M>(fields, Reading { dialect, is_strict })?;
                let must_keep = !payloads.may_drop_fields();
                entries.push(raw.make::<M>(span, must_keep, |span| payloads.payload(span))?);
            }
            8 => head.commit = reader.number("Message.commit")?,
            9 => {
                let value = reader.bytes("Message.snapshot")?;
                let [_key, _length, empty @ ..] = NO_SNAPSHOT;
                // raft-rs writes no zeros, so these bytes come from etcd's dialect, whatever the decoder's is.
                if snapshot.is_none() && value.rest() == empty {
                    no_snapshot = true;
                } else {
                    let inner = reader.enter(value, "Message.snapshot")?;
                    snapshot.get_or_insert_default().merge(inner, payloads)?;
                }
            }
            10 => head.reject = reader.number("Message.reject")? != 0,
            11 => head.reject_hint = reader.number("Message.rejectHint")?,
            12 => context = Some(payloads.payload(reader.bytes("Message.context")?.span())),
            13 if dialect.has_extras() => {
                extras.request_snapshot = reader.number("Message.request_snapshot")?;
            }
            14 if dialect.has_extras() => {
                extras.deprecated_priority = reader.number("Message.deprecated_priority")?;
            }
            15 if dialect.has_extras() || reader.has_number() => {
                extras.commit_term = reader.number("Message.commit_term")?;
            }
            16 if dialect.has_extras() => {
                extras.priority = reader.number("Message.priority")?.cast_signed();
            }
            13 => head.vote = MemberId(reader.number("Message.vote")?),
            14 => {
                let inner = reader.message("Message.responses")?;
                count_down(nested, RESPONSES_MAX, inner.input, "Message.responses")?;
                responses.push(decode_nested(inner, dialect, payloads, nested)?);
            }
            16 if is_strict && reader.has_number() => {
                return Err(other_dialect(reader, "Message", "Message.priority").into());
            }
            _ => reader.skip("Message")?,
        }
    }
    if !M::knows_message_type(head.message_type) {
        let kind = DecodeErrorKind::MessageType(head.message_type);
        return Err(error_at(start, kind, "Message.type").into());
    }
    // In etcd's dialects an empty snapshot means no snapshot, except in a MsgSnap.
    if head.message_type == MessageType::SNAP {
        if no_snapshot {
            snapshot.get_or_insert_default();
        }
    } else if !dialect.has_extras() && snapshot.as_deref().is_some_and(Snapshot::is_empty) {
        snapshot = None;
    }
    if is_strict && let Some(field) = super::encode::ambiguous_field(&head, &extras) {
        return Err(error_at(start, DecodeErrorKind::OtherDialect, field).into());
    }
    let charge = payloads.charge_message(charge);
    let parts = Parts { head, entries, charge, context, snapshot, responses };
    let lost = |field| error_at(start, DecodeErrorKind::NoField, field);
    let mut message = match !M::KEEPS_ETCD_FIELDS && !payloads.may_drop_fields() {
        true => from_all_parts(parts).map_err(lost)?,
        false => M::from_parts(parts),
    };
    if !extras.is_empty() {
        message.set_extras(extras);
        // In etcd's dialects the receiver may lose `commit_term`, because that field is only a hint.
        if !payloads.may_drop_fields()
            && let Some(field) = extras.difference(&message.extras(), dialect.has_extras())
        {
            return Err(lost(field).into());
        }
    }
    Ok(message)
}

/// Creates a message, or returns a field that `M` loses.
fn from_all_parts<M: RaftMessage>(parts: Parts<M>) -> std::result::Result<M, &'static str> {
    let context_len = payload_len(parts.context.as_ref());
    let outline = Outline { head: parts.head, entry_count: parts.entries.len(), context_len };
    let (snapshot, responses) = (parts.snapshot.as_deref().cloned(), parts.responses.len());
    let message = M::from_parts(parts);
    if let Some(field) = outline.lost_by(&message) {
        Err(field)
    } else if snapshot.is_some_and(|it| !is_same_snapshot(Some(&it), message.snapshot().as_deref()))
    {
        Err("Message.snapshot")
    } else if message.responses().len() != responses {
        Err("Message.responses")
    } else {
        Ok(message)
    }
}

/// Counts the item that begins at `input` against `limit`, of which `left` is left.
fn count_down(left: &mut usize, limit: usize, input: Reader<'_>, name: &'static str) -> Result<()> {
    let kind = DecodeErrorKind::Limit { announced: limit as u64 + 1, limit: limit as u64 };
    *left = left.checked_sub(1).ok_or_else(|| error_at(input, kind, name))?;
    Ok(())
}

/// A message that is decoded field by field.
pub(crate) trait Merge: Default {
    /// Sets the fields that `reader` has. So a message that occurs twice merges into the first one.
    fn merge(&mut self, reader: ProtoReader<'_>, source: &mut impl PayloadSource) -> Result<()>;
}

impl Merge for Snapshot {
    fn merge(
        &mut self,
        mut reader: ProtoReader<'_>,
        source: &mut impl PayloadSource,
    ) -> Result<()> {
        while let Some(number) = reader.next_field("Snapshot")? {
            match number {
                1 => self.data = Some(source.payload(reader.bytes("Snapshot.data")?.span())),
                2 => self.metadata.merge(reader.message("Snapshot.metadata")?, source)?,
                _ => reader.skip("Snapshot")?,
            }
        }
        Ok(())
    }
}

impl Merge for SnapshotMetadata {
    fn merge(
        &mut self,
        mut reader: ProtoReader<'_>,
        source: &mut impl PayloadSource,
    ) -> Result<()> {
        while let Some(number) = reader.next_field("SnapshotMetadata")? {
            match number {
                1 => {
                    self.conf_state.merge(reader.message("SnapshotMetadata.conf_state")?, source)?
                }
                2 => self.index = reader.number("SnapshotMetadata.index")?,
                3 => self.term = reader.number("SnapshotMetadata.term")?,
                _ => reader.skip("SnapshotMetadata")?,
            }
        }
        Ok(())
    }
}

impl Merge for ConfState {
    fn merge(
        &mut self,
        mut reader: ProtoReader<'_>,
        source: &mut impl PayloadSource,
    ) -> Result<()> {
        while let Some(number) = reader.next_field("ConfState")? {
            let mut read = |ids, name| read_ids(ids, &mut reader, source.ids_left(), name);
            match number {
                1 => read(&mut self.voters, "ConfState.voters")?,
                2 => read(&mut self.learners, "ConfState.learners")?,
                3 => read(&mut self.voters_outgoing, "ConfState.voters_outgoing")?,
                4 => read(&mut self.learners_next, "ConfState.learners_next")?,
                5 => self.auto_leave = reader.number("ConfState.auto_leave")? != 0,
                _ => reader.skip("ConfState")?,
            }
        }
        Ok(())
    }
}

impl Merge for HardState {
    fn merge(&mut self, mut reader: ProtoReader<'_>, _: &mut impl PayloadSource) -> Result<()> {
        while let Some(number) = reader.next_field("HardState")? {
            match number {
                1 => self.term = reader.number("HardState.term")?,
                2 => self.vote = MemberId(reader.number("HardState.vote")?),
                3 => self.commit = reader.number("HardState.commit")?,
                _ => reader.skip("HardState")?,
            }
        }
        Ok(())
    }
}

impl Merge for ConfChange {
    fn merge(
        &mut self,
        mut reader: ProtoReader<'_>,
        source: &mut impl PayloadSource,
    ) -> Result<()> {
        while let Some(number) = reader.next_field("ConfChange")? {
            match number {
                1 => self.id = reader.number("ConfChange.id")?,
                2 => self.change_type.0 = enum_number(reader.number("ConfChange.type")?),
                3 => self.node_id = MemberId(reader.number("ConfChange.node_id")?),
                4 => {
                    self.context = Some(source.payload(reader.bytes("ConfChange.context")?.span()))
                }
                _ => reader.skip("ConfChange")?,
            }
        }
        Ok(())
    }
}

impl Merge for ConfChangeSingle {
    fn merge(&mut self, mut reader: ProtoReader<'_>, _: &mut impl PayloadSource) -> Result<()> {
        while let Some(number) = reader.next_field("ConfChangeSingle")? {
            match number {
                1 => self.change_type.0 = enum_number(reader.number("ConfChangeSingle.type")?),
                2 => self.node_id = MemberId(reader.number("ConfChangeSingle.node_id")?),
                _ => reader.skip("ConfChangeSingle")?,
            }
        }
        Ok(())
    }
}

impl Merge for ConfChangeV2 {
    fn merge(
        &mut self,
        mut reader: ProtoReader<'_>,
        source: &mut impl PayloadSource,
    ) -> Result<()> {
        while let Some(number) = reader.next_field("ConfChangeV2")? {
            match number {
                1 => self.transition.0 = enum_number(reader.number("ConfChangeV2.transition")?),
                2 => {
                    let mut change = ConfChangeSingle::default();
                    change.merge(reader.message("ConfChangeV2.changes")?, source)?;
                    self.changes.push(change);
                }
                3 => {
                    self.context =
                        Some(source.payload(reader.bytes("ConfChangeV2.context")?.span()))
                }
                _ => reader.skip("ConfChangeV2")?,
            }
        }
        Ok(())
    }
}

/// Reads one id, or a packed list of ids.
fn read_ids(
    ids: &mut Vec<MemberId>,
    reader: &mut ProtoReader<'_>,
    left: &mut usize,
    name: &'static str,
) -> Result<()> {
    let mut push = |start, id| {
        count_down(left, CONF_STATE_IDS_MAX, start, name).map(|()| ids.push(MemberId(id)))
    };
    if !reader.has_bytes() {
        return push(reader.input, reader.number(name)?);
    }
    let mut packed = ProtoReader::new(reader.bytes(name)?);
    while !packed.input.rest().is_empty() {
        push(packed.input, packed.varint(name)?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftpb::{Message, Wire};
    use std::assert_matches;

    fn decode(bytes: &'static [u8], dialect: Dialect) -> Option<Message> {
        let reader = ProtoReader::new(Reader::new(bytes));
        decode_message(reader, dialect, &mut SharedPayloads::new(&bytes.into())).ok()
    }

    #[test]
    fn a_usual_entry_takes_the_fast_path() {
        assert!(read_usual_entry(Reader::new(&[0x08, 0, 0x10, 1, 0x18, 2, 0x22, 1, 7])).is_some());
    }

    #[test]
    fn field_16_must_be_a_number_only_for_raft_rs() {
        let empty_bytes = &[0x82, 0x01, 0];
        assert_eq!(decode(empty_bytes, Dialect::V3_6), Some(Message::default()));
        assert_eq!(decode(empty_bytes, Dialect::RaftRs), None);
    }

    #[test]
    fn keeps_an_empty_snapshot_only_for_raft_rs() {
        assert!(decode(&NO_SNAPSHOT, Dialect::V3_4).unwrap().snapshot.is_none());
        assert!(decode(&NO_SNAPSHOT, Dialect::RaftRs).unwrap().snapshot.is_none());
        assert!(decode(&[0x4a, 0], Dialect::V3_4).unwrap().snapshot.is_none());
        assert!(decode(&[0x4a, 0], Dialect::RaftRs).unwrap().snapshot.is_some());
    }

    #[test]
    fn limits_the_ids_of_a_conf_state_outside_of_a_stream() {
        let voters = [0x08, 1].repeat(CONF_STATE_IDS_MAX + 1);
        let error = ConfState::decode(&voters.into()).unwrap_err();
        assert_matches!(error.kind, DecodeErrorKind::Limit { .. }, "{error}");
    }
}
