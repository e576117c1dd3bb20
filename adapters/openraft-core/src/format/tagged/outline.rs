//! Lists the fields and collections in an encoded value, without knowing its type.

use super::digest::{Shape, hash, mix};
use super::read::Reader;
use super::tags::*;
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Default)]
pub(super) struct Outline<'a> {
    /// All entries whose key is a string, in the order of the bytes.
    pub(super) fields: Vec<Field<'a>>,
    /// All strings that are not keys.
    pub(super) texts: Vec<Text<'a>>,
    /// For each map, the index of the innermost field that contains it.
    pub(super) parents: Vec<Option<usize>>,
    /// Each value that a style would change, with its position. The list is sorted.
    pub(super) doubts: Vec<(Doubt<'a>, Position)>,
    /// The long lists and maps that contain a field. An inner one comes before the one around it.
    pub(super) collections: Vec<Collection>,
}

/// The flags of the style that would change a value, and the bytes of the value.
pub(super) type Doubt<'a> = (Style, &'a [u8]);

/// A hash of the keys and indexes that lead to a value.
pub(super) type Position = u64;

/// serde supports tuples up to this length. So all items of a longer list have the same type.
pub(super) const TUPLE_MAX: usize = 16;

pub(super) struct Collection {
    /// An index into `parents`, if the collection is a map.
    pub(super) map: Option<usize>,
    /// How many bytes are left before each item, and after the last one.
    pub(super) left: Vec<usize>,
}

pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    pub(super) position: Position,
    /// An index into `parents`.
    pub(super) map: usize,
    /// The value, if it is a string.
    pub(super) text: Option<&'a str>,
    /// The encoded value.
    pub(super) value: &'a [u8],
    /// How many bytes are left after the value.
    pub(super) left: usize,
    /// How many bytes of a run follow the value.
    pub(super) run: u8,
}

pub(super) struct Text<'a> {
    pub(super) text: &'a str,
    pub(super) position: Position,
    /// The index of the innermost field that contains the string.
    pub(super) field: Option<usize>,
    /// How many bytes are left before and after the encoded string.
    pub(super) left: (usize, usize),
}

impl<'a> Outline<'a> {
    pub(super) fn of(bytes: &'a [u8], depth_max: usize) -> Result<Self> {
        let mut outline = Self::default();
        outline.value(&mut Reader::new(bytes, depth_max), None, 0)?;
        outline.doubts.sort_unstable();
        Ok(outline)
    }

    /// Returns an error for a place in this field. It names the fields around the place that the type declares.
    pub(super) fn fault(&self, cause: &str, field: Option<usize>, shape: &Shape) -> Error {
        let outer = |it: &&Field<'_>| self.fields.get((*self.parents.get(it.map)?)?);
        let fields = std::iter::successors(field.and_then(|it| self.fields.get(it)), outer);
        Error::new(cause).within(fields.filter_map(|it| shape.declared.get(it.name).copied()))
    }

    fn value(&mut self, reader: &mut Reader<'a>, parent: Option<usize>, at: Position) -> Result {
        if reader.skip(MAP) {
            let map = self.parents.len();
            self.parents.push(parent);
            return self.items(reader, Some(map), |this, reader, _| this.entry(reader, map, at));
        }
        if reader.skip(LIST) {
            reader.number()?;
            return self.items(reader, None, |this, reader, index| {
                this.value(reader, parent, mix(at, index))
            });
        }
        let (tag, start) = (reader.peek(), reader.bytes);
        if reader.skip(STRING) {
            let (text, left) = (reader.string()?, (start.len(), reader.bytes.len()));
            self.texts.push(Text { text, position: at, field: parent, left });
            return Ok(());
        }
        IgnoredAny::deserialize(&mut *reader)?;
        let style = match tag {
            Some(SOME) => NO_SOME_IN_OPTION | NO_SOME_ELSEWHERE,
            Some(BYTES) => BYTES_AS_LIST,
            Some(NONE) => JSON_SCALARS,
            _ => return Ok(()),
        };
        self.doubts.push(((style, reader.since(start)?), at));
        Ok(())
    }

    /// Calls `item` with the index of each item of a list or a map.
    fn items(
        &mut self,
        reader: &mut Reader<'a>,
        map: Option<usize>,
        item: impl Fn(&mut Self, &mut Reader<'a>, u64) -> Result,
    ) -> Result {
        let (fields, mut left, mut index) = (self.fields.len(), Vec::new(), 0);
        // An item that begins within a run cannot be cut out.
        let mut is_divisible = true;
        reader.nested(LEVEL, |reader| {
            loop {
                is_divisible &= reader.run == 0;
                left.extend(is_divisible.then_some(reader.bytes.len()));
                if reader.skip(END) {
                    return Ok(());
                }
                item(self, reader, index)?;
                index += 1;
            }
        })?;
        if is_divisible && left.len() > TUPLE_MAX + 1 && self.fields.len() > fields {
            self.collections.push(Collection { map, left });
        }
        Ok(())
    }

    #[allow(clippy::indexing_slicing, reason = "the outline has numbered its own maps and fields")]
    fn entry(&mut self, reader: &mut Reader<'a>, map: usize, at: Position) -> Result {
        if !reader.skip(STRING) {
            let (parent, start) = (self.parents[map], reader.bytes);
            self.doubts.push(((KEYS_AS_TEXT, &[]), at));
            self.value(reader, parent, at)?;
            let key = reader.since(start)?;
            return self.value(reader, parent, mix(at, hash(key)));
        }
        let (name, index, before) = (reader.string()?, self.fields.len(), reader.bytes);
        let position = mix(at, hash(name));
        self.fields.push(Field { name, position, map, text: None, value: &[], left: 0, run: 0 });
        let is_text = reader.peek() == Some(STRING);
        self.value(reader, Some(index), position)?;
        let field = &mut self.fields[index];
        field.text = self.texts.last().filter(|_| is_text).map(|it| it.text);
        field.value = reader.since(before)?;
        (field.left, field.run) = (reader.bytes.len(), reader.run);
        Ok(())
    }
}
