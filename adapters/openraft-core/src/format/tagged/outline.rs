//! Lists what is in the bytes of a value, without its type.

use super::read::Reader;
use super::*;
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Default)]
pub(super) struct Outline<'a> {
    /// All entries whose key is a string, in the order of the bytes.
    pub(super) fields: Vec<Field<'a>>,
    /// For each map, the index of the innermost field that contains it.
    pub(super) parents: Vec<Option<usize>>,
    /// Each value that a style would change, with the flags of that style. The list is sorted.
    pub(super) doubts: Vec<(Style, &'a [u8])>,
}

pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    /// An index into `parents`.
    pub(super) map: usize,
    /// The value, if it is a string.
    pub(super) text: Option<&'a str>,
    /// How many bytes are left before the value, and after it.
    pub(super) left: (usize, usize),
    /// How many bytes of a run follow the value.
    pub(super) run: u8,
}

impl<'a> Outline<'a> {
    pub(super) fn of(bytes: &'a [u8], depth_max: usize) -> Result<Self> {
        let mut outline = Self::default();
        outline.value(&mut Reader::new(bytes, depth_max), None)?;
        outline.doubts.sort_unstable();
        Ok(outline)
    }

    fn value(&mut self, reader: &mut Reader<'a>, parent: Option<usize>) -> Result {
        if reader.skip(MAP) {
            return reader.nested(LEVEL, |reader| self.map(reader, parent));
        }
        if reader.skip(LIST) {
            reader.number()?;
            return reader.nested(LEVEL, |reader| {
                while !reader.skip(END) {
                    self.value(reader, parent)?;
                }
                Ok(())
            });
        }
        let (tag, start) = (reader.peek(), reader.bytes);
        IgnoredAny::deserialize(&mut *reader)?;
        let bytes = &start[..start.len() - reader.bytes.len()];
        match tag {
            Some(SOME) => self.doubts.push((NO_SOME_IN_OPTION | NO_SOME_ELSEWHERE, bytes)),
            Some(BYTES) => self.doubts.push((BYTES_AS_LIST, bytes)),
            Some(NONE) => self.doubts.push((JSON_SCALARS, bytes)),
            _ => {}
        }
        Ok(())
    }

    fn map(&mut self, reader: &mut Reader<'a>, parent: Option<usize>) -> Result {
        let map = self.parents.len();
        self.parents.push(parent);
        while !reader.skip(END) {
            if !reader.skip(STRING) {
                self.doubts.push((KEYS_AS_TEXT, &[]));
                self.value(reader, parent)?;
                self.value(reader, parent)?;
                continue;
            }
            let (name, at, before) = (reader.string()?, self.fields.len(), reader.bytes.len());
            self.fields.push(Field { name, map, text: None, left: (0, 0), run: 0 });
            if reader.skip(STRING) {
                self.fields[at].text = Some(reader.string()?);
            } else {
                self.value(reader, Some(at))?;
            }
            (self.fields[at].left, self.fields[at].run) =
                ((before, reader.bytes.len()), reader.run);
        }
        Ok(())
    }
}
