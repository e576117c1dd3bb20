//! Generates the frames of a session, as a leader would send them, with a few flaws.
//!
//! The writer follows the term and the index of the stream, so its frames reach the fast paths.
//! It uses none of the real encoders, because these write neither flaws nor unusual forms.

use super::{ETCD_2_TERM, Format};
use crate::buf::POOLED_VEC_BYTES_MAX;
use crate::codec::CodecConfig;
use crate::fuzzing::choices::Choices;
use crate::fuzzing::naive::State;
use crate::fuzzing::protobuf::{self, EMPTY_SNAPSHOT, Field, MESSAGE, miss, put_varint};
use crate::raftpb::{Dialect, Entry};

/// Which part of a session is large.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// Some payloads have about this many bytes.
    Payloads(usize),
    /// A frame has about this many entries.
    Entries(usize),
    /// The last frames repeat until there are this many.
    Frames(usize),
    /// A message is near a fixed limit of the protobuf decoder.
    Extreme,
}

impl Scale {
    /// Maps a 16-bit number to a `Scale`. Scales that are slow to check are chosen less often.
    pub(super) fn of(choice: usize) -> Self {
        match choice {
            0..42_000 => Self::Payloads(128 << (choice % 2)),
            42_000..56_000 => Self::Payloads(512 << (choice % 4)),
            56_000..61_000 => Self::Payloads(8 << 10 << (choice % 4)),
            61_000..61_100 => Self::Payloads(128 << 10 << (choice % 4)),
            61_100..61_200 => Self::Payloads(2 << 20),
            61_200..64_600 => Self::Entries(8 << (choice % 3)),
            64_600..64_900 => Self::Entries(64 << (choice % 3)),
            // A longer list counts against the memory budget.
            64_900..65_150 => Self::Entries(POOLED_VEC_BYTES_MAX / size_of::<Entry>()),
            65_150..65_170 => Self::Entries(512 << (choice % 4)),
            65_170..65_174 => Self::Entries((1 << 16) + choice % 2 * 2),
            65_174..65_440 => Self::Frames(32),
            65_440..65_470 => Self::Frames(300),
            _ => Self::Extreme,
        }
    }
}

/// A stream, and the places and sizes near which a decoder may go wrong.
#[derive(Default)]
pub(super) struct Written {
    pub(super) bytes: Vec<u8>,
    /// The offsets at which the fields of frames end. There is at least one.
    pub(super) borders: Vec<usize>,
    pub(super) frame_ends: Vec<usize>,
    pub(super) entry_sizes: Vec<u64>,
    pub(super) frame_sizes: Vec<u64>,
    pub(super) message_sizes: Vec<u64>,
    pub(super) counts: Vec<u64>,
}

/// What is wrong or unusual in a frame. A flaw is ignored if it does not apply to this kind of frame.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    /// The protobuf of one entry.
    Entry,
    /// The protobuf of a whole message, or the prefix of a group's frame.
    Head,
    /// The term or the index of one entry, and perhaps of all later ones.
    Position,
    /// The entries continue an earlier state, which a decoder may still have in its template.
    Stale,
    /// An index is the varint of the previous one plus 1, without a carry after 7 bits.
    Carry,
    /// One entry lacks its last byte or has one more. Its length in the frame is right.
    End,
    Count,
    Length,
    Bytes,
}

pub(super) struct Writer<'a> {
    choices: Choices<'a>,
    format: Format,
    scale: Scale,
    to: u64,
    from: u64,
    dialect: Dialect,
    state: State,
    /// The states before and after the last AppEntries frame with entries.
    earlier: [State; 2],
    flaw: Flaw,
    /// How many more large payloads the session may have.
    large_left: usize,
    out: Written,
}

impl<'a> Writer<'a> {
    pub(super) fn write(
        format: Format,
        config: &CodecConfig,
        scale: Scale,
        choices: Choices<'a>,
    ) -> Written {
        let mut writer = Self {
            choices,
            format,
            scale,
            to: config.local.0,
            from: config.remote.0,
            dialect: config.dialect,
            state: (0, 0),
            earlier: [(0, 0); 2],
            flaw: Flaw::None,
            large_left: if matches!(scale, Scale::Payloads(100_000..)) { 1 } else { 6 },
            out: Written::default(),
        };
        let frames = writer.choices.pick(&[2, 2, 3, 3, 3, 4, 4, 6]);
        writer.frame(true, false);
        if let Scale::Frames(count) = scale {
            let (start, period) = (writer.choices.clone(), frames / 2);
            for position in 0..count {
                if position % period == 0 {
                    writer.choices = start.clone();
                }
                writer.frame(false, false);
            }
        }
        for _ in 0..frames {
            if !writer.choices.is_empty() {
                writer.frame(false, true);
            }
        }
        writer.out
    }

    fn frame(&mut self, is_first: bool, may_have_flaw: bool) {
        use Flaw::{Bytes, Carry, Count, End, Entry, Head, Length, Position, Stale};
        const FLAWS: &[Flaw] = &[
            Entry, Entry, Entry, Entry, Head, Head, Position, Position, Stale, Carry, End, Count,
            Length, Bytes,
        ];
        let has_flaw = may_have_flaw && self.choices.one_in(3);
        self.flaw = if has_flaw { self.choices.pick(FLAWS) } else { Flaw::None };
        let has_jumped = self.earlier[1] != self.state && self.earlier[1] != (0, 0);
        if may_have_flaw && has_jumped && self.choices.one_in(3) {
            self.flaw = Stale;
        }
        if self.choices.one_in(16) {
            self.dialect = self.choices.pick(&Dialect::ETCD);
        }
        let (start, kind) = (self.out.bytes.len(), self.choices.below(16));
        let jumps = if is_first { kind > 1 } else { kind >= 12 };
        if is_first && jumps {
            self.state = (self.choices.number(), self.index());
        } else if jumps {
            self.jump();
        }
        let is_whole = self.flaw == Head || self.scale == Scale::Extreme;
        match self.format {
            Format::MsgAppV2 | Format::Groups if kind == 11 && !jumps => self.put(&[0]),
            Format::MsgAppV2 if jumps || is_whole => {
                self.put(&[2]);
                let is_append = is_first || !self.choices.one_in(4);
                self.whole(is_append);
            }
            Format::MsgAppV2 => self.app_entries(),
            Format::Message => self.whole(kind % 4 == 0),
            Format::Groups if (8..11).contains(&kind) => {
                self.group_prefix(2, &[]);
                self.whole(kind == 8);
            }
            Format::Groups if (6..8).contains(&kind) => {
                let (kind, (term, index)) = (0x80 | self.choices.byte(), self.state);
                let (log_term, commit) = (self.choices.number(), self.choices.number());
                self.group_prefix(kind, &[self.from, self.to, term, log_term, index, commit]);
            }
            Format::Groups => {
                if self.choices.one_in(8) {
                    (self.from, self.to) = (self.choices.number(), self.choices.number());
                }
                self.group_prefix(1, &[self.from, self.to, self.state.0, self.state.1]);
                self.app_entries();
            }
            Format::Etcd2 => {
                self.state.0 = ETCD_2_TERM;
                self.counted_entries();
                self.out.frame_sizes.push((self.out.bytes.len() - start) as u64);
            }
        }
        if self.flaw == Bytes {
            let mut frame = self.out.bytes.split_off(start);
            self.choices.damage(&mut frame);
            self.put(&frame);
        }
        self.out.frame_ends.push(self.out.bytes.len());
    }

    /// Changes the term or the index, as after an election or a rejected append.
    fn jump(&mut self) {
        let (term, index) = self.state;
        self.state = match self.choices.below(8) {
            0 => (term, index),
            1 => (term.wrapping_add(1), index),
            2 | 3 => (miss(&mut self.choices, term), index),
            4 | 5 => (term, miss(&mut self.choices, index)),
            6 => self.choices.pick(&self.earlier),
            _ => (self.choices.number(), self.index()),
        };
    }

    /// Returns an index just below a boundary, so that the next few entries are likely to cross that boundary.
    fn index(&mut self) -> u64 {
        self.choices.number().saturating_sub(self.choices.below(6) as u64)
    }

    fn group_prefix(&mut self, kind: u8, numbers: &[u64]) {
        self.put(&[kind]);
        for number in [self.choices.number()].iter().chain(numbers) {
            let is_wide = self.flaw == Flaw::Head && self.choices.one_in(3);
            let width = if is_wide { protobuf::width(&mut self.choices) } else { 0 };
            put_varint(&mut self.out.bytes, *number, width);
            self.out.borders.push(self.out.bytes.len());
        }
    }

    fn app_entries(&mut self) {
        let start = self.out.bytes.len();
        self.put(&[1]);
        self.counted_entries();
        let commit = self.commit();
        self.put(&commit.to_be_bytes());
        self.out.frame_sizes.push((self.out.bytes.len() - start) as u64);
    }

    fn counted_entries(&mut self) {
        let before = self.state;
        let entries = self.entries(&[1, 1, 1, 1, 1, 1, 1, 0, 0, 2, 2, 2, 3, 3, 4, 5], 2);
        self.put_size(entries.len(), self.flaw == Flaw::Count);
        let wrong = (self.flaw == Flaw::Length).then(|| self.choices.below(entries.len()));
        for (position, entry) in entries.iter().enumerate() {
            self.put_size(entry.len(), wrong == Some(position));
            self.put(entry);
            self.out.entry_sizes.push(entry.len() as u64);
            self.earlier = [before, self.state];
        }
    }

    /// Writes a whole message after its length.
    fn whole(&mut self, is_append: bool) {
        let message = if self.scale == Scale::Extreme {
            self.scale = Scale::Payloads(128);
            protobuf::extreme_message(&mut self.choices)
        } else if !is_append && self.choices.one_in(3) {
            protobuf::message(&mut self.choices, &MESSAGE, 3)
        } else {
            let fields = self.fields(is_append);
            self.encode(fields, self.flaw == Flaw::Head || self.flaw == Flaw::Entry && !is_append)
        };
        self.put_size(message.len(), self.flaw == Flaw::Length);
        self.put(&message);
        self.out.message_sizes.push(message.len() as u64);
    }

    /// Returns the fields of a `MsgApp`, or of another message as members send them.
    fn fields(&mut self, is_append: bool) -> Vec<Field> {
        let ((term, index), has_zeros) = (self.state, self.dialect != Dialect::V3_7);
        let number =
            |(number, value)| (has_zeros || value != 0).then(|| Field::number(number, value));
        let kind = if is_append { 3 } else { (self.choices.below(28) as u64 + 7) % 26 };
        let log_term = if self.choices.one_in(3) { miss(&mut self.choices, term) } else { term };
        let (to, from) = match self.choices.below(16) {
            0..14 => (self.to, self.from),
            14 => (0, 0),
            _ => (self.choices.number(), self.choices.number()),
        };
        let head = [(1, kind), (2, to), (3, from), (4, term), (5, log_term), (6, index)];
        let mut fields = Vec::with_capacity(16);
        fields.extend(head.into_iter().filter_map(number));
        if is_append || self.choices.one_in(4) {
            // A new leader also sends entries of earlier terms.
            self.state.0 = self.choices.pick(&[term, log_term]);
            let entries = self.entries(&[0, 0, 0, 0, 1, 1, 2, 3], 4);
            fields.extend(entries.into_iter().map(|entry| Field::bytes(7, entry)));
            self.state.0 = term;
        }
        fields.extend(number((8, self.commit())));
        if self.dialect == Dialect::V3_4 {
            fields.push(Field::bytes(9, EMPTY_SNAPSHOT.to_vec()));
        }
        let has_more = self.choices.one_in(if is_append { 16 } else { 2 });
        let [reject, hint, vote] = [10, 11, 13]
            .map(|field| number((field, if has_more { self.choices.number() } else { 0 })));
        fields.extend(reject);
        fields.extend(hint);
        if has_more {
            fields.extend(self.payload().map(|context| Field::bytes(12, context)));
        }
        fields.extend(vote.filter(|_| self.dialect != Dialect::V3_4));
        // Decoders copy a payload out of a block that has mostly other bytes.
        if let Scale::Payloads(border @ ..=2048) = self.scale
            && self.choices.one_in(8)
        {
            fields.push(Field::bytes(17, vec![0; 6 * border]));
        }
        fields
    }

    /// Returns the next entries. Their number comes from `counts`, or from the `Scale` with a chance of 1 in `times`.
    fn entries(&mut self, counts: &[usize], times: usize) -> Vec<Vec<u8>> {
        let count = match self.scale {
            Scale::Entries(border) if self.choices.one_in(times) => {
                // A second long list may reuse the memory of the first.
                if border > 512 || !self.choices.one_in(4) {
                    self.scale = Scale::Entries(4);
                }
                self.around(border)
            }
            _ => self.choices.pick(counts),
        };
        let (mut at, mut odd) = (self.state, None);
        match self.flaw {
            Flaw::Stale => at = self.earlier[usize::from(!self.choices.one_in(4))],
            Flaw::Entry | Flaw::Position if self.choices.one_in(4) => odd = count.checked_sub(1),
            Flaw::Entry | Flaw::Position | Flaw::End => odd = Some(self.choices.below(count)),
            _ => {}
        }
        let (mut entries, mut data) = (Vec::with_capacity(count), None);
        for position in 0..count {
            at.1 = at.1.wrapping_add(1);
            let (is_odd, mut own, mut kind) = (odd == Some(position), at, 0);
            // The entries in the middle of a long list consume no bytes of the recipe.
            if count > 1 << 15 && !is_odd {
                // Huge lists are rare. So make all entries but the last match the decoder's fast path.
                (data, kind) = (Some(vec![1; 8]), u64::from(position + 1 == count));
            } else if position < 4 || position + 1 == count || is_odd {
                data = self.payload();
                kind = self.choices.below(40).saturating_sub(36) as u64;
            } else if let Some([first, ..]) = data.as_deref_mut() {
                *first = first.wrapping_add(1);
            }
            if is_odd && self.flaw == Flaw::Position {
                let number = if self.choices.one_in(2) { &mut own.0 } else { &mut own.1 };
                *number = miss(&mut self.choices, *number);
                at = self.choices.pick(&[at, own]);
            }
            let mut fields = Vec::with_capacity(4);
            if kind != 0 || self.dialect != Dialect::V3_7 {
                fields.push(Field::number(1, kind));
            }
            fields.push(Field::number(2, own.0));
            fields.push(if self.flaw == Flaw::Carry {
                Field::without_carry(3, own.1)
            } else {
                Field::number(3, own.1)
            });
            fields.extend(data.clone().map(|data| Field::bytes(4, data)));
            let mut entry = self.encode(fields, is_odd && self.flaw == Flaw::Entry);
            // Entries above 1 MiB are rare, so give half of them a wrong length.
            let is_huge = entry.len() > 1 << 20;
            if is_odd && self.flaw == Flaw::End || is_huge && self.choices.one_in(2) {
                entry.resize(entry.len() - 1 + self.choices.pick(&[0, 0, 2]), self.choices.byte());
            }
            entries.push(entry);
        }
        self.state.1 = self.state.1.wrapping_add(count as u64);
        self.out.counts.push(count as u64);
        entries
    }

    fn payload(&mut self) -> Option<Vec<u8>> {
        let len = match (self.choices.below(16), self.scale) {
            (0..5, _) => 16 + self.choices.below(32),
            (5, _) => return None,
            (6, _) => 0,
            (11.., Scale::Payloads(border)) | (7.., Scale::Payloads(border @ 8192..))
                if self.large_left > 0 =>
            {
                self.large_left -= 1;
                self.around(border)
            }
            (15, Scale::Frames(_)) => self.around(1024),
            _ => self.choices.length(256),
        };
        Some(self.choices.payload(len))
    }

    /// Returns a size from half of `border` to one and a half times it. Most are very close to it.
    fn around(&mut self, border: usize) -> usize {
        match self.choices.below(8) {
            0..4 => border + 1 - self.choices.below(3),
            // Leave room for headers, so that the payload plus its headers may have exactly `border` bytes.
            4 | 5 => border - self.choices.below(48.min(border / 2)),
            _ => border / 2 + self.choices.below(border),
        }
    }

    fn commit(&mut self) -> u64 {
        match self.choices.below(16) {
            0..7 => self.choices.near(self.state.1),
            // At the start of a read, this looks like the start of a frame.
            7 => self.choices.pick(&[1, 1, 1, 2]) << 56,
            _ => self.choices.number(),
        }
    }

    fn encode(&mut self, fields: Vec<Field>, is_odd: bool) -> Vec<u8> {
        if is_odd {
            protobuf::encode_oddly(&mut self.choices, fields)
        } else {
            protobuf::encode(&fields)
        }
    }

    fn put_size(&mut self, size: usize, is_wrong: bool) {
        let size = if is_wrong { miss(&mut self.choices, size as u64) } else { size as u64 };
        self.put(&size.to_be_bytes());
    }

    fn put(&mut self, field: &[u8]) {
        self.out.bytes.extend_from_slice(field);
        self.out.borders.push(self.out.bytes.len());
    }
}
