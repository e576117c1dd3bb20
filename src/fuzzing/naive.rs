//! A simple codec for the streams, which fuzzers and property tests compare with the real one.
//!
//! It follows the wire format literally, uses prost for the messages, and behaves as etcd does.

use super::codecs::Stream;
use super::full::Full;
use super::session::{ETCD_2_TERM, Format};
use crate::codec::{CodecConfig, Deviations, Frame, FrameKind, Limits, Mode};
use crate::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Dialect, Entry, HardState, Message,
    MessageType, Snapshot, SnapshotMetadata, plain,
};
use crate::{GroupId, MemberId};
use prost::Message as _;
use std::ops::Range;

/// The state of a `msgappv2` stream: term and index.
pub type State = (u64, u64);

/// What an encoder of `msgappv2` has sent.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Sent {
    /// The state of the stream.
    pub state: State,
    /// `from` and `to` of each whole message.
    ids: Vec<(MemberId, MemberId)>,
}

/// `from` and `to` of each whole message that a decoder of `msgappv2` has received.
#[derive(Default)]
pub(super) struct Received(Vec<(MemberId, MemberId)>);

impl Received {
    /// Returns `from` and `to` of the next frame, if it is an AppEntries frame.
    pub(super) fn ids(&self, config: &CodecConfig) -> (u64, u64) {
        let set = (config.remote, config.local);
        let last = self.0.last().copied().unwrap_or(set);
        let known = |set: MemberId, last: MemberId| if set.0 == 0 { last.0 } else { set.0 };
        match config.mode {
            Mode::AsEtcd => (known(set.0, last.0), known(set.1, last.1)),
            Mode::Strict if set != Default::default() && self.0.contains(&set) => {
                (set.0.0, set.1.0)
            }
            Mode::Strict => (last.0.0, last.1.0),
        }
    }

    pub(super) fn add(&mut self, frame: &Frame<Message>) {
        if frame.kind == FrameKind::MsgApp {
            self.0.push((frame.message.from, frame.message.to));
        }
    }
}

/// How a stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "private")]
pub enum End {
    /// Between two frames.
    Clean,
    /// Between two fields of a frame.
    BetweenFields,
    /// Inside a field.
    InsideField,
    /// At malformed bytes.
    Malformed,
    /// At a message that is nested more deeply than prost supports.
    TooDeep,
}

/// Encodes one frame, and updates the state.
#[must_use]
pub fn encode(
    stream: Stream,
    sent: &mut Sent,
    message: &Message,
    config: &CodecConfig,
) -> (FrameKind, Vec<u8>) {
    let dialect = config.dialect;
    let body = plain_message(message, dialect).encode_to_vec();
    let length = (body.len() as u64).to_be_bytes();
    if stream == Stream::Message {
        return (FrameKind::Message, [&length[..], &body].concat());
    }
    if is_link_heartbeat(message, config) {
        return (FrameKind::LinkHeartbeat, vec![0]);
    }
    if follows(sent, message, config) {
        let mut bytes = vec![1];
        bytes.extend((message.entries.len() as u64).to_be_bytes());
        for entry in &message.entries {
            let entry = plain_entry(entry, dialect, message.message_type).encode_to_vec();
            bytes.extend((entry.len() as u64).to_be_bytes());
            bytes.extend(entry);
        }
        bytes.extend(message.commit.to_be_bytes());
        sent.state.1 = sent.state.1.wrapping_add(message.entries.len() as u64);
        return (FrameKind::AppEntries, bytes);
    }
    let last = message.entries.last();
    sent.state = (message.term, last.map_or(message.index, |entry| entry.index));
    sent.ids.push((message.from, message.to));
    (FrameKind::MsgApp, [&[2], &length[..], &body].concat())
}

/// Returns whether `message` becomes a link heartbeat. In strict mode, no field may be lost.
fn is_link_heartbeat(message: &Message, config: &CodecConfig) -> bool {
    let bare = link_heartbeat().1;
    match config.mode {
        Mode::Strict => Full::of(message) == Full::of(&bare),
        Mode::AsEtcd => {
            (message.message_type, message.from, message.to)
                == (bare.message_type, bare.from, bare.to)
        }
    }
}

/// Returns whether `message` becomes an AppEntries frame. In strict mode, no field may be lost.
fn follows(sent: &Sent, message: &Message, config: &CodecConfig) -> bool {
    let carried = Message {
        snapshot: None,
        reject: false,
        reject_hint: 0,
        context: None,
        vote: MemberId(0),
        responses: Vec::new(),
        ..message.clone()
    };
    let (from, to) = (config.local, config.remote);
    let knows_ids = from != MemberId(0) && to != MemberId(0);
    let ids = (message.from, message.to);
    let loses = carried != *message
        || (knows_ids && ids != (from, to))
        || sent.ids.iter().any(|earlier| *earlier != ids)
        || message.index == 0;
    sent.state == (message.log_term, message.index)
        && message.log_term == message.term
        && (config.mode == Mode::AsEtcd || !loses)
}

/// Returns whether the dialect has all fields of `message`.
fn has_fields(message: &Message, dialect: Dialect) -> bool {
    let may_vote = dialect != Dialect::V3_4 && message.message_type != MessageType::APP_RESP;
    (may_vote || message.vote == MemberId(0))
        && message.responses.iter().all(|it| dialect != Dialect::V3_4 && has_fields(it, dialect))
}

/// Returns whether strict mode accepts `message` in this state.
#[must_use]
pub fn is_strict(stream: Stream, sent: &Sent, message: &Message, config: &CodecConfig) -> bool {
    if stream == Stream::Message {
        let is_empty = plain_message(message, config.dialect).encoded_len() == 0;
        return has_fields(message, config.dialect) && !is_empty;
    }
    if is_link_heartbeat(message, config) {
        return true;
    }
    let follows = follows(sent, message, config);
    let mut index = u128::from(message.index);
    message.message_type == MessageType::APP
        && has_fields(message, config.dialect)
        && message.entries.iter().all(|entry| {
            index += 1;
            u128::from(entry.index) == index
                && (!follows || !config.check_entry_terms || entry.term == sent.state.0)
        })
}

/// Decodes a whole stream, which is then closed.
#[must_use]
pub fn decode(
    stream: Stream,
    bytes: &[u8],
    limits: &Limits,
    local: u64,
    remote: u64,
) -> (Vec<(FrameKind, Message)>, End) {
    let mut config = CodecConfig::new(MemberId(local), MemberId(remote));
    (config.limits, config.mode) = (*limits, Mode::AsEtcd);
    let Decoded { frames, end, .. } = frames(stream.into(), &config, bytes);
    (frames.into_iter().map(|(_, frame)| (frame.kind, frame.message)).collect(), end)
}

/// What the naive decoder found in a stream.
pub(super) struct Decoded {
    pub(super) frames: Vec<(GroupId, Frame<Message>)>,
    pub(super) end: End,
    /// The offsets of the last field that was read. In a malformed stream, the error is in this field.
    pub(super) last_field: Range<u64>,
}

/// Decodes a whole stream, and reports deviations in either mode. Without groups, the group is 0.
pub(super) fn frames(format: Format, config: &CodecConfig, bytes: &[u8]) -> Decoded {
    let (limits, local, remote) = (&config.limits, config.local.0, config.remote.0);
    let mut reader = StreamReader { rest: bytes, last_field: bytes };
    let (mut state, mut offset) = ((0, 0), 0);
    let (mut frames, mut received) = (Vec::with_capacity(8), Received::default());
    while !reader.rest.is_empty() {
        let mut group = GroupId(0);
        let read = match format {
            Format::MsgAppV2 => {
                let (from, to) = received.ids(config);
                reader.msgappv2(state, limits, to, from)
            }
            Format::Message => reader.message(limits).map(|message| (FrameKind::Message, message)),
            Format::Groups => reader.groups(&mut group, limits),
            Format::Etcd2 => reader.etcd_2(limits, local, remote),
        };
        let (kind, message) = match read {
            Ok(read) => read,
            Err(end) => {
                let [start, stop] =
                    [reader.last_field, reader.rest].map(|rest| (bytes.len() - rest.len()) as u64);
                return Decoded { frames, end, last_field: start..stop };
            }
        };
        let len = (bytes.len() - reader.rest.len()) as u64 - offset;
        let mut deviations = deviations(format, kind, &message);
        let is_first = received.0.is_empty() && state == (0, 0) && format == Format::MsgAppV2;
        if is_first && kind == FrameKind::AppEntries && message.entries.is_empty() {
            deviations.add(Deviations::NO_STATE);
        }
        if kind == FrameKind::Message && reader.last_field.len() == reader.rest.len() {
            deviations.add(Deviations::EMPTY);
        }
        let frame = Frame { kind, offset, len, deviations, message };
        received.add(&frame);
        (state, offset) = (state_after(state, &frame), offset + len);
        frames.push((group, frame));
    }
    Decoded { frames, end: End::Clean, last_field: offset..offset }
}

/// Returns the state of a `msgappv2` stream after `frame`.
pub(super) fn state_after(state: State, frame: &Frame<Message>) -> State {
    let Message { term, index, ref entries, .. } = frame.message;
    match frame.kind {
        FrameKind::AppEntries => (state.0, state.1.wrapping_add(entries.len() as u64)),
        FrameKind::MsgApp => (term, entries.last().map_or(index, |entry| entry.index)),
        FrameKind::LinkHeartbeat | FrameKind::Message => state,
    }
}

fn deviations(format: Format, kind: FrameKind, message: &Message) -> Deviations {
    let mut found = Deviations::default();
    if matches!(kind, FrameKind::LinkHeartbeat | FrameKind::Message) {
        return found;
    }
    if message.message_type != MessageType::APP {
        found.add(Deviations::NOT_MSG_APP);
    }
    // In etcd 2 the first entry sets the index. If it has the index 0, it should have had 1.
    let mut index =
        if (format, message.index) == (Format::Etcd2, u64::MAX) { 0 } else { message.index };
    for entry in &message.entries {
        index = index.wrapping_add(1);
        if index == 0 {
            found.add(Deviations::INDEX_WRAP);
        }
        if entry.index != index {
            found.add(Deviations::ENTRY_INDEX);
        }
        if entry.term != message.term && kind == FrameKind::AppEntries {
            found.add(Deviations::ENTRY_TERM);
        }
    }
    found
}

type Read = Result<(FrameKind, Message), End>;

struct StreamReader<'a> {
    rest: &'a [u8],
    /// The stream from the start of the last field that was read.
    last_field: &'a [u8],
}

impl<'a> StreamReader<'a> {
    fn take(&mut self, count: u64) -> Result<&'a [u8], End> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            let between = self.rest.is_empty();
            return Err(if between { End::BetweenFields } else { End::InsideField });
        };
        (self.last_field, self.rest) = (self.rest, rest);
        Ok(taken)
    }

    fn number(&mut self) -> Result<u64, End> {
        Ok(u64::from_be_bytes(self.take(8)?.try_into().expect("8 bytes")))
    }

    fn varint(&mut self) -> Result<u64, End> {
        let (start, mut number) = (self.rest, 0);
        for position in 0..10 {
            let byte = self.take(1)?[0];
            self.last_field = start;
            number |= u128::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                return u64::try_from(number).map_err(|_| End::Malformed);
            }
        }
        Err(End::Malformed)
    }

    fn message(&mut self, limits: &Limits) -> Result<Message, End> {
        let length = self.number()?;
        if length > limits.message_bytes_max {
            return Err(End::Malformed);
        }
        let message = plain::Message::decode(self.take(length)?);
        let message = message.map_err(|error| malformed(&error))?.into();
        if entries(&message) > limits.entries_max {
            return Err(End::Malformed);
        }
        Ok(message)
    }

    /// Reads `count` entries of a frame whose other fields take `fixed_bytes`.
    fn entries(
        &mut self,
        count: u64,
        fixed_bytes: u128,
        limits: &Limits,
    ) -> Result<Vec<Entry>, End> {
        let mut frame_bytes = fixed_bytes + 8 * u128::from(count);
        let mut entries = Vec::new();
        for _ in 0..count {
            let length = self.number()?;
            frame_bytes += u128::from(length);
            if length > limits.entry_bytes_max || frame_bytes > u128::from(limits.frame_bytes_max) {
                return Err(End::Malformed);
            }
            let entry = plain::Entry::decode(self.take(length)?);
            entries.push(entry.map_err(|error| malformed(&error))?.into());
        }
        Ok(entries)
    }

    /// Reads a count of entries, whose lengths must fit into a frame together with `fixed_bytes`.
    fn count(&mut self, fixed_bytes: u128, limits: &Limits) -> Result<u64, End> {
        let count = self.number()?;
        let fits = fixed_bytes + 8 * u128::from(count) <= u128::from(limits.frame_bytes_max);
        if fits && count <= limits.entries_max { Ok(count) } else { Err(End::Malformed) }
    }

    fn msgappv2(&mut self, state: State, limits: &Limits, to: u64, from: u64) -> Read {
        match self.take(1)?[0] {
            0 => Ok(link_heartbeat()),
            1 => {
                // The kind, the count and the commit index take 17 bytes.
                let count = self.count(17, limits)?;
                Ok(append(state, to, from, self.entries(count, 17, limits)?, self.number()?))
            }
            2 => Ok((FrameKind::MsgApp, self.message(limits)?)),
            _ => Err(End::Malformed),
        }
    }

    fn groups(&mut self, group: &mut GroupId, limits: &Limits) -> Read {
        match self.take(1)?[0] {
            0 => Ok(link_heartbeat()),
            1 => {
                group.0 = self.varint()?;
                let (from, to) = (self.varint()?, self.varint()?);
                let state = (self.varint()?, self.varint()?);
                match self.rest {
                    [] | [1, ..] => self.msgappv2(state, limits, to, from),
                    _ => self.take(1).and(Err(End::Malformed)),
                }
            }
            2 => {
                group.0 = self.varint()?;
                Ok((FrameKind::Message, self.message(limits)?))
            }
            // 0x87 would be a `MsgSnap`.
            kind @ (0x80..=0x86 | 0x88..) => {
                group.0 = self.varint()?;
                let message = Message {
                    message_type: MessageType(i32::from(kind) - 0x80),
                    from: MemberId(self.varint()?),
                    to: MemberId(self.varint()?),
                    term: self.varint()?,
                    log_term: self.varint()?,
                    index: self.varint()?,
                    commit: self.varint()?,
                    ..Message::default()
                };
                Ok((FrameKind::Message, message))
            }
            _ => Err(End::Malformed),
        }
    }

    fn etcd_2(&mut self, limits: &Limits, to: u64, from: u64) -> Read {
        // Limits do not apply to link heartbeats. So the count's 8 bytes are checked only if the frame has entries.
        let count = self.count(0, limits)?;
        let entries = self.entries(count, 8, limits)?;
        let Some(first) = entries.first() else { return Ok(link_heartbeat()) };
        Ok(append((ETCD_2_TERM, first.index.wrapping_sub(1)), to, from, entries, 0))
    }
}

fn link_heartbeat() -> (FrameKind, Message) {
    let message_type = MessageType::HEARTBEAT;
    (FrameKind::LinkHeartbeat, Message { message_type, ..Message::default() })
}

fn append(
    (term, index): State,
    to: u64,
    from: u64,
    entries: Vec<Entry>,
    commit: u64,
) -> (FrameKind, Message) {
    let message = Message {
        message_type: MessageType::APP,
        to: MemberId(to),
        from: MemberId(from),
        term,
        log_term: term,
        index,
        entries: entries.into(),
        commit,
        ..Message::default()
    };
    (FrameKind::AppEntries, message)
}

/// Counts the entries of `message`, at all depths.
fn entries(message: &Message) -> u64 {
    message.entries.len() as u64 + message.responses.iter().map(entries).sum::<u64>()
}

fn malformed(error: &prost::DecodeError) -> End {
    if is_too_deep(error) { End::TooDeep } else { End::Malformed }
}

/// Sets the fields that this dialect writes.
///
/// gogo protobuf writes all fields that are not pointers. 3.7 writes those that are set.
#[must_use]
pub fn plain_message(message: &Message, dialect: Dialect) -> plain::Message {
    use MessageType as T;
    let zeros = dialect != Dialect::V3_7;
    let kind = message.message_type;
    let heartbeat =
        kind == T::HEARTBEAT && message.from == MemberId(0) && message.to == MemberId(0);
    let untouched = *message == Message::default();
    let rejects = kind == T::APP_RESP && message.reject;
    // In 3.7, raft always sets type, to and from. It sets the others if the message needs them.
    let some = |value: u64, sets: bool| {
        let sets = sets && !heartbeat && !untouched;
        (zeros || value != 0 || sets).then_some(value)
    };
    let votes = matches!(kind, T::VOTE | T::PRE_VOTE);
    let app = kind == T::APP;
    let since_3_6 = dialect != Dialect::V3_4;
    let empty_snapshot = || (dialect == Dialect::V3_4).then(Snapshot::default);
    plain::Message {
        r#type: (zeros || kind.0 != 0 || !untouched).then_some(kind.0),
        to: some(message.to.0, true),
        from: some(message.from.0, true),
        term: some(message.term, !matches!(kind, T::PROP | T::READ_INDEX)),
        log_term: some(message.log_term, app || votes || rejects),
        index: some(message.index, app || votes || rejects || kind == T::READ_INDEX_RESP),
        entries: message.entries.iter().map(|entry| plain_entry(entry, dialect, kind)).collect(),
        commit: some(message.commit, app || kind == T::HEARTBEAT),
        snapshot: message
            .snapshot
            .as_deref()
            .cloned()
            .or_else(empty_snapshot)
            .map(|snapshot| plain_snapshot(&snapshot, dialect)),
        reject: (zeros || message.reject).then_some(message.reject),
        reject_hint: some(message.reject_hint, rejects),
        context: message.context.clone(),
        vote: some(message.vote.0, false).filter(|_| since_3_6),
        responses: message
            .responses
            .iter()
            .filter(|_| since_3_6)
            .map(|response| plain_message(response, dialect))
            .collect(),
    }
}

/// In 3.7, an entry of the log has term and index. A proposed one has only fields that are not 0.
#[must_use]
pub fn plain_entry(entry: &Entry, dialect: Dialect, of: MessageType) -> plain::Entry {
    use MessageType as T;
    let zeros = dialect != Dialect::V3_7;
    let appended = !matches!(of, T::PROP | T::READ_INDEX | T::READ_INDEX_RESP);
    plain::Entry {
        r#type: (zeros || entry.entry_type.0 != 0).then_some(entry.entry_type.0),
        term: (zeros || appended || entry.term != 0).then_some(entry.term),
        index: (zeros || appended || entry.index != 0).then_some(entry.index),
        data: entry.data.clone(),
    }
}

/// Sets the fields that this dialect writes. 3.7 writes all of them, or none if nothing is set.
#[must_use]
pub fn plain_snapshot(snapshot: &Snapshot, dialect: Dialect) -> plain::Snapshot {
    let sets = dialect != Dialect::V3_7 || snapshot.metadata != SnapshotMetadata::default();
    plain::Snapshot {
        data: snapshot.data.clone(),
        metadata: sets.then(|| plain::SnapshotMetadata {
            conf_state: (dialect != Dialect::V3_7
                || snapshot.metadata.conf_state != ConfState::default())
            .then(|| plain_conf_state(&snapshot.metadata.conf_state, dialect)),
            index: Some(snapshot.metadata.index),
            term: Some(snapshot.metadata.term),
        }),
    }
}

/// See [`plain_snapshot`].
#[must_use]
pub fn plain_conf_state(state: &ConfState, dialect: Dialect) -> plain::ConfState {
    let ids = |ids: &[MemberId]| ids.iter().map(|id| id.0).collect();
    let sets = dialect != Dialect::V3_7 || *state != ConfState::default();
    plain::ConfState {
        voters: ids(&state.voters),
        learners: ids(&state.learners),
        voters_outgoing: ids(&state.voters_outgoing),
        learners_next: ids(&state.learners_next),
        auto_leave: sets.then_some(state.auto_leave),
    }
}

/// See [`plain_snapshot`].
#[must_use]
pub fn plain_hard_state(state: &HardState, dialect: Dialect) -> plain::HardState {
    let sets = dialect != Dialect::V3_7 || *state != HardState::default();
    plain::HardState {
        term: sets.then_some(state.term),
        vote: sets.then_some(state.vote.0),
        commit: sets.then_some(state.commit),
    }
}

/// See [`plain_snapshot`].
#[must_use]
pub fn plain_conf_change(change: &ConfChange, dialect: Dialect) -> plain::ConfChange {
    let sets = dialect != Dialect::V3_7 || *change != ConfChange::default();
    plain::ConfChange {
        id: sets.then_some(change.id),
        r#type: sets.then_some(change.change_type.0),
        node_id: sets.then_some(change.node_id.0),
        context: change.context.clone(),
    }
}

/// See [`plain_snapshot`].
#[must_use]
pub fn plain_conf_change_v2(change: &ConfChangeV2, dialect: Dialect) -> plain::ConfChangeV2 {
    let zeros = dialect != Dialect::V3_7;
    let single = |change: &ConfChangeSingle| {
        let sets = zeros || *change != ConfChangeSingle::default();
        plain::ConfChangeSingle {
            r#type: sets.then_some(change.change_type.0),
            node_id: sets.then_some(change.node_id.0),
        }
    };
    let sets = zeros || *change != ConfChangeV2::default();
    plain::ConfChangeV2 {
        transition: sets.then_some(change.transition.0),
        changes: change.changes.iter().map(single).collect(),
        context: change.context.clone(),
    }
}

/// Returns whether a message is nested too deeply for prost.
///
/// Checks the text, because prost has no error kinds.
pub(super) fn is_too_deep(error: &prost::DecodeError) -> bool {
    error.to_string().contains("recursion limit")
}
