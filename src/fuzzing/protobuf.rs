//! Generates protobuf: as encoders write it, in unusual forms that are still valid, and with flaws.
//!
//! It shares no code with `raftpb`. `session/writer.rs` puts the messages into frames.

use super::choices::Choices;
use crate::raftpb::{CONF_STATE_IDS_MAX, NESTING_MAX, RESPONSES_MAX};
use Type::{Bytes, Enum, Ids, List, Nested, Number};

/// The type of a field. A schema lists the types of the fields 1, 2 and so on.
#[derive(Clone, Copy)]
pub(super) enum Type {
    Number,
    /// An enum or a bool, with this many known values.
    Enum(usize),
    Bytes,
    Ids,
    Nested(&'static [Self]),
    List(&'static [Self]),
}

pub(super) const ENTRY: &[Type] = &[Enum(3), Number, Number, Bytes];
pub(super) const CONF_STATE: &[Type] = &[Ids, Ids, Ids, Ids, Enum(2)];
pub(super) const SNAPSHOT: &[Type] = &[Bytes, Nested(&[Nested(CONF_STATE), Number, Number])];
pub(super) const HARD_STATE: &[Type] = &[Number; 3];
pub(super) const CONF_CHANGE: &[Type] = &[Number, Enum(4), Number, Bytes];
pub(super) const CONF_CHANGE_V2: &[Type] = &[Enum(3), List(&[Enum(4), Number]), Bytes];
#[rustfmt::skip]
pub(super) static MESSAGE: [Type; 14] = [
    Enum(24), Number, Number, Number, Number, Number, List(ENTRY), Number,
    Nested(SNAPSHOT), Enum(2), Number, Bytes, Number, List(&MESSAGE),
];

/// The snapshot of each message of etcd 3.4 that has none.
pub(super) const EMPTY_SNAPSHOT: &[u8] = &[0x12, 8, 0x0a, 2, 0x28, 0, 0x10, 0, 0x18, 0];

/// A key, a varint that is a value or a length, and the bytes after these.
#[derive(Clone, Default)]
pub(super) struct Field {
    key: u64,
    varint: Option<u64>,
    bytes: Vec<u8>,
    /// How many bytes the key and the varint take at least.
    widths: [usize; 2],
}

impl Field {
    pub(super) fn number(number: u64, value: u64) -> Self {
        Self { key: number << 3, varint: Some(value), ..Self::default() }
    }

    pub(super) fn bytes(number: u64, bytes: Vec<u8>) -> Self {
        Self { key: number << 3 | 2, varint: Some(bytes.len() as u64), bytes, widths: [0; 2] }
    }

    /// Increments the varint of `value - 1` as if it were a plain number. That is wrong for each 128th value.
    pub(super) fn without_carry(number: u64, value: u64) -> Self {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, value.wrapping_sub(1), 0);
        for byte in &mut bytes {
            *byte = byte.wrapping_add(1);
            if *byte != 0 {
                break;
            }
        }
        Self { key: number << 3, bytes, ..Self::default() }
    }

    /// Returns a field of any wire type. Its number may be known, unknown, or known only to raft-rs.
    fn any(choices: &mut Choices<'_>) -> Self {
        let low = choices.below(18) as u64;
        let number = choices.pick(&[17, 5, 6, 15, 16, low, low, 32 + low, (1 << 29) - 9 + low]);
        let (wire_type, bytes) = match choices.below(8) {
            0..3 => return Self::number(number, choices.number()),
            3 | 4 => return Self::bytes(number, payload(choices)),
            5 => (1, choices.payload(8)),
            6 => (5, choices.payload(4)),
            _ => {
                let end = Self { key: number << 3 | 4, ..Self::default() };
                (3, encode(&[Self::any(choices), end]))
            }
        };
        Self { key: number << 3 | wire_type, bytes, ..Self::default() }
    }
}

pub(super) fn encode(fields: &[Field]) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    for field in fields {
        put_varint(&mut out, field.key, field.widths[0]);
        if let Some(varint) = field.varint {
            put_varint(&mut out, varint, field.widths[1]);
        }
        out.extend_from_slice(&field.bytes);
    }
    out
}

/// Encodes `fields` with one change or a few. Most results are still valid protobuf.
pub(super) fn encode_oddly(choices: &mut Choices<'_>, mut fields: Vec<Field>) -> Vec<u8> {
    for _ in 0..choices.pick(&[1, 1, 1, 2]) {
        let Some(last) = fields.len().checked_sub(1) else { break };
        // Fast paths are most likely to overlook something at the end.
        let at = choices.below(fields.len() + 1).min(last);
        let to = choices.below(2 * fields.len()).min(fields.len());
        match choices.below(16) {
            0..3 => fields[at].widths[1] = width(choices),
            3 => fields[at].widths[0] = width(choices),
            4 => fields.swap(at, to.min(last)),
            5 => drop(fields.remove(at)),
            6..9 => fields.insert(to, Field::any(choices)),
            9 => fields.insert(to, fields[at].clone()),
            10 => {
                let again = match (fields[at].key >> 3, fields[at].key & 7) {
                    (number, 0) => Field::number(number, choices.number()),
                    (number, _) => Field::bytes(number, payload(choices)),
                };
                fields.insert(to, again);
            }
            11 | 12 => fields[at].varint = fields[at].varint.map(|value| miss(choices, value)),
            13 => fields[at].key ^= 1 << choices.pick(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 32]),
            14 => {
                // The tenth byte of a varint has room for only one bit.
                let mut varint = Vec::new();
                put_varint(&mut varint, fields[at].varint.take().unwrap_or_default(), 10);
                varint[9] ^= 1 << choices.pick(&[0, 1, 1, 6]);
                fields[at].bytes = [&varint[..], &fields[at].bytes].concat();
            }
            _ => {
                let mut bytes = encode(&fields);
                choices.damage(&mut bytes);
                return bytes;
            }
        }
    }
    encode(&fields)
}

/// Returns a message of this schema, with up to `levels` levels of other messages.
pub(super) fn message(choices: &mut Choices<'_>, schema: &[Type], levels: u32) -> Vec<u8> {
    let mut fields = Vec::new();
    for (number, field) in (1..).zip(schema) {
        let count = match field {
            Nested(_) | List(_) if levels == 0 => 0,
            List(_) => choices.pick(&[0, 0, 0, 0, 1, 2]),
            Nested(_) | Ids => choices.pick(&[0, 0, 1, 1, 2]),
            _ => choices.below(2),
        };
        fields.extend((0..count).map(|_| match *field {
            Enum(values) if !choices.one_in(8) => {
                Field::number(number, choices.below(values) as u64)
            }
            Ids if choices.one_in(2) => {
                let mut packed = Vec::new();
                (0..choices.below(4)).for_each(|_| put_varint(&mut packed, choices.number(), 0));
                Field::bytes(number, packed)
            }
            Number | Enum(_) | Ids => Field::number(number, choices.number()),
            Bytes => Field::bytes(number, payload(choices)),
            Nested(_) if number == 9 && choices.one_in(2) => {
                Field::bytes(9, EMPTY_SNAPSHOT.to_vec())
            }
            Nested(inner) | List(inner) => {
                Field::bytes(number, message(choices, inner, levels - 1))
            }
        }));
    }
    if choices.one_in(4) { encode_oddly(choices, fields) } else { encode(&fields) }
}

/// Returns a raft message near one of the fixed limits: for nesting, for responses, or for ids.
pub(super) fn extreme_message(choices: &mut Choices<'_>) -> Vec<u8> {
    let wrap = |bytes, number| encode(&[Field::bytes(number, bytes)]);
    let (kind, step) = (choices.below(32), choices.below(3));
    let levels = NESTING_MAX as usize + 1 - step;
    match kind {
        // The start and the end of a group with the number 15.
        0..24 => [vec![0x7b; levels], vec![0x7c; levels]].concat(),
        24..30 => std::iter::repeat_n(14, levels).fold(message(choices, &MESSAGE, 1), wrap),
        30 => wrap(Vec::new(), 14).repeat(RESPONSES_MAX + 1 - step),
        _ => [1, 1, 2, 9].into_iter().fold(vec![1; CONF_STATE_IDS_MAX + 1 - step], wrap),
    }
}

/// Returns a number that is similar to `value`. A faulty comparison might treat the two as equal.
pub(super) fn miss(choices: &mut Choices<'_>, value: u64) -> u64 {
    match choices.below(8) {
        0..3 => value.wrapping_add_signed(choices.pick(&[1, -1, 1, -1, 2, -8, 8, -128])),
        3 | 4 => value ^ 1 << choices.below((value | 1).ilog2() as usize + 1),
        5 => value ^ 1 << (8 * choices.below(8)),
        6 => value ^ 1 << choices.below(64),
        _ => choices.number(),
    }
}

/// Returns the length of a varint that is longer than necessary. More than 10 bytes are invalid.
pub(super) fn width(choices: &mut Choices<'_>) -> usize {
    choices.pick(&[2, 2, 2, 3, 3, 3, 4, 4, 5, 6, 7, 8, 9, 10, 10, 11])
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut value: u64, mut width: usize) {
    while value >= 0x80 || width > 1 {
        out.push((value & 0x7f) as u8 | 0x80);
        (value, width) = (value >> 7, width.saturating_sub(1));
    }
    out.push((value & 0x7f) as u8);
}

fn payload(choices: &mut Choices<'_>) -> Vec<u8> {
    let len = choices.length(300);
    choices.payload(len)
}
