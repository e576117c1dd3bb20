//! Finds a value of an enum that the receiver does not know.
//!
//! prost stores an enum as an `i32`, and its getter returns the default for an unknown value. prost has no reflection.
//! But its `Debug` prints a known value by name, and an unknown one as a number.
//!
//! So this module learns what a field is from probes: tiny messages that have only that field. Each thread keeps what it has
//! learned. A received message then costs one pass over its keys, and is never printed.

use crate::format::error::FormatError;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use std::any::TypeId;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// A thread forgets all types after it has learned this many fields and values. A recursive type has no end of them.
const LEARNED_MAX: usize = 4096;

/// A probe value. Only an enum or an `int32` prints it as a negative number.
const MARK: i32 = -1_234_567_891;

/// A field is an enum if its default or one of these values has a name. In proto3, each enum has 0.
const LIKELY: [i32; 15] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 100, 200, 1000, -1];

type Key = (u32, WireType);

/// The fields of a message, by their tag and wire type.
type Fields = BTreeMap<(u32, u8), Field>;

enum Field {
    Message(Fields),
    Enum(Enum),
    Other,
}

struct Enum {
    /// What a probe prints before and after the value.
    around: (String, String),
    known: BTreeSet<i32>,
}

thread_local! {
    /// The fields of each type, and the number of all learned fields and values.
    static LEARNED: Cell<(BTreeMap<TypeId, Fields>, usize)> = Cell::default();
}

/// `T` must have decoded `bytes`.
pub(super) fn refuse_unknown<T: Message + Default + Debug + 'static>(
    mut bytes: &[u8],
) -> Result<(), FormatError> {
    let (mut types, learned) = LEARNED.take();
    let print = |bytes: &[u8]| Some(format!("{:?}", T::decode(bytes).ok()?));
    let mut walk = Walk { print, learned };
    let unknown = walk.message(&mut bytes, types.entry(TypeId::of::<T>()).or_default(), None);
    if walk.learned <= LEARNED_MAX {
        LEARNED.set((types, walk.learned));
    }
    unknown.map_or(Ok(()), Err)
}

/// The keys that lead to a field. The innermost one comes first.
struct Path<'a>(Key, Option<&'a Self>);

struct Walk {
    print: fn(&[u8]) -> Option<String>,
    learned: usize,
}

impl Walk {
    /// Returns the first unknown value in a message or a group. Bytes that are no protobuf have none.
    fn message(
        &mut self,
        bytes: &mut &[u8],
        fields: &mut Fields,
        outer: Option<&Path<'_>>,
    ) -> Option<FormatError> {
        while !bytes.is_empty() {
            let (tag, wire_type) = decode_key(bytes).ok()?;
            let len = match wire_type {
                WireType::Varint => bytes.iter().position(|byte| *byte < 0x80)? + 1,
                WireType::LengthDelimited => decode_varint(bytes).ok()?.try_into().ok()?,
                WireType::ThirtyTwoBit => 4,
                WireType::SixtyFourBit => 8,
                WireType::StartGroup => 0,
                WireType::EndGroup => break,
            };
            let (mut content, path) = (bytes.split_off(..len)?, Path((tag, wire_type), outer));
            let field = fields.entry((tag, wire_type as u8)).or_insert_with(|| self.learn(&path));
            let unknown = match field {
                Field::Message(inner) if wire_type == WireType::StartGroup => {
                    self.message(bytes, inner, Some(&path))
                }
                Field::Message(inner) => self.message(&mut content, inner, Some(&path)),
                Field::Enum(field) => self.values(content, field, &path),
                Field::Other => None,
            };
            // This message alone has exceeded the limit.
            if self.learned > 2 * LEARNED_MAX {
                fields.clear();
            }
            if unknown.is_some() {
                return unknown;
            }
        }
        None
    }

    /// Checks one value, or a packed list.
    fn values(
        &mut self,
        mut bytes: &[u8],
        field: &mut Enum,
        path: &Path<'_>,
    ) -> Option<FormatError> {
        while !bytes.is_empty() {
            #[allow(clippy::cast_possible_truncation, reason = "prost reads an enum in this way")]
            let value = decode_varint(&mut bytes).ok()? as i32;
            if field.known.contains(&value) {
                continue;
            }
            if !self.has_name(path, &field.around, Some(value)) {
                // A probe contains no user data, so each word that it prints is a name of the program.
                let mut words =
                    field.around.0.rsplit([' ', '{']).filter_map(|it| it.strip_suffix(':'));
                let name = words.find(|it| is_name(it) && *it != "false");
                let name = name.unwrap_or("a field");
                return Some(FormatError::new(format_args!(
                    "unknown value of the enum in `{name}`"
                )));
            }
            field.known.insert(value);
            self.learned += 1;
        }
        None
    }

    #[cold]
    fn learn(&mut self, path: &Path<'_>) -> Field {
        self.learned += 1;
        let is_message = match path.0.1 {
            WireType::Varint => false,
            // Zero bytes are a valid string or packed list, but an invalid message. That tells the kinds of field apart.
            WireType::LengthDelimited | WireType::StartGroup => {
                self.probe(path, &[0; 8]).is_none() && self.probe(path, &[]).is_some()
            }
            _ => return Field::Other,
        };
        if is_message {
            return Field::Message(Fields::new());
        }
        let printed = self.probe(path, &varint(Some(MARK))).unwrap_or_default();
        let Some((before, after)) = printed.split_once(&MARK.to_string()) else {
            return Field::Other;
        };
        let around = (before.to_owned(), after.to_owned());
        let mut likely = LIKELY.map(Some).into_iter().chain([None]);
        match likely.any(|value| self.has_name(path, &around, value)) {
            true => Field::Enum(Enum { around, known: BTreeSet::new() }),
            false => Field::Other,
        }
    }

    /// `None` stands for the default of the field.
    fn has_name(&self, path: &Path<'_>, around: &(String, String), value: Option<i32>) -> bool {
        let printed = self.probe(path, &varint(value)).unwrap_or_default();
        printed
            .strip_prefix(&around.0)
            .and_then(|it| it.strip_suffix(&around.1))
            .is_some_and(is_name)
    }

    /// Prints a message that has only `content`, at `path`. Returns `None` if the type refuses it.
    fn probe(&self, path: &Path<'_>, content: &[u8]) -> Option<String> {
        let mut bytes = content.to_vec();
        for &Path((tag, wire_type), _) in std::iter::successors(Some(path), |it| it.1) {
            let mut head = Vec::new();
            encode_key(tag, wire_type, &mut head);
            match wire_type {
                WireType::LengthDelimited => encode_varint(bytes.len() as u64, &mut head),
                WireType::StartGroup => encode_key(tag, WireType::EndGroup, &mut bytes),
                _ if bytes.is_empty() => continue,
                _ => {}
            }
            bytes.splice(..0, head);
        }
        // A `Debug` of the application may expect fields that a probe lacks.
        let print = self.print;
        std::panic::catch_unwind(|| print(&bytes)).ok()?
    }
}

/// Encodes 32 bits without extending the sign, so that an `int64` reads a positive number.
fn varint(value: Option<i32>) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.inspect(|it| encode_varint(it.cast_unsigned().into(), &mut bytes));
    bytes
}

fn is_name(text: &str) -> bool {
    text.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && text.chars().all(|it| it.is_alphanumeric() || it == '_')
}
