//! Reads a value from untrusted bytes.

use super::bulk;
use super::tags::*;
use super::text_key::TextKey;
use serde::Deserialize;
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer};
use serde::de::{EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};
use std::any::type_name;

const TRUNCATED: &str = "the bytes end within a value";

/// The name of `serde_json::value::RawValue`. It writes a map, and asks for a newtype.
pub(super) const RAW_JSON: &str = "$serde_json::private::RawValue";

/// A value, and how it was read.
pub(super) struct Reading<T> {
    pub(super) value: T,
    pub(super) style: Style,
    /// Whether the type has skipped a value, or has taken one without knowing its type.
    pub(super) may_have_dropped: bool,
    /// Whether an enum has accepted a variant that it does not list.
    pub(super) has_unlisted: bool,
    /// Whether another style may give another value.
    pub(super) is_doubtful: bool,
}

pub(super) fn read_as<T: DeserializeOwned>(
    bytes: &[u8],
    style: Style,
    depth_max: usize,
) -> Result<Reading<T>> {
    let mut reader = Reader { style, ..Reader::new(bytes, depth_max) };
    let value = T::deserialize(&mut reader).map_err(|it| it.within([type_name::<T>()]))?;
    let Reader { bytes: [], may_have_dropped, has_unlisted, has_some, has_non_json, .. } = reader
    else {
        return Err(Error::new("bytes follow the value"));
    };
    let is_doubtful = has_some || (may_have_dropped && has_non_json);
    Ok(Reading { value, style, may_have_dropped, has_unlisted, is_doubtful })
}

#[derive(Default)]
pub(super) struct Reader<'a> {
    pub(super) bytes: &'a [u8],
    /// How many bytes of a run are left.
    pub(super) run: u8,
    /// The number of list items for which memory may still be reserved in advance.
    reservable: usize,
    depth: usize,
    depth_max: usize,
    style: Style,
    may_have_dropped: bool,
    has_unlisted: bool,
    has_some: bool,
    /// Whether there were bytes, a `NONE` for a type that may not expect it, or a key that is not a string.
    has_non_json: bool,
    /// The field or variant names that are expected next.
    guesses: Names,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8], depth_max: usize) -> Self {
        Self { bytes, reservable: bytes.len(), depth_max, ..Self::default() }
    }

    /// Returns the bytes at these offsets, and does not consume them.
    pub(super) fn between(&self, start: usize, end: usize) -> Result<&'a [u8]> {
        self.bytes.get(start..end).ok_or_else(|| Error::new(TRUNCATED))
    }

    /// Returns the consumed part of `earlier`, which is an earlier value of `self.bytes`.
    pub(super) fn since(&self, earlier: &'a [u8]) -> Result<&'a [u8]> {
        let len = earlier.len().checked_sub(self.bytes.len());
        len.and_then(|len| earlier.get(..len)).ok_or_else(|| Error::new(TRUNCATED))
    }

    /// Returns the next tag.
    #[inline]
    pub(super) fn peek(&self) -> Option<u8> {
        if self.run > 0 { Some(RUN) } else { self.bytes.first().copied() }
    }

    #[inline]
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.bytes.split_first_chunk().ok_or_else(|| Error::new(TRUNCATED))?;
        self.bytes = rest;
        Ok(*taken)
    }

    /// Takes the next tag if it is `tag`.
    #[inline]
    pub(super) fn skip(&mut self, tag: u8) -> bool {
        let rest = self.bytes.strip_prefix(&[tag]).filter(|_| self.run == 0);
        rest.inspect(|rest| self.bytes = rest).is_some()
    }

    #[inline]
    pub(super) fn number(&mut self) -> Result<u128> {
        let (mut number, mut bytes) = (0_u64, self.bytes.iter());
        for at in 0..9 {
            let Some(byte) = bytes.next() else { break };
            number |= u64::from(byte & 0x7f) << (7 * at);
            if *byte < 0x80 {
                self.bytes = bytes.as_slice();
                return Ok(number.into());
            }
        }
        self.long_number()
    }

    #[cold]
    fn long_number(&mut self) -> Result<u128> {
        let mut number = 0;
        for shift in (0..u128::BITS).step_by(7) {
            let [byte] = self.take()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Error::new("a number has more than 128 bits"))
    }

    #[inline]
    fn slice(&mut self) -> Result<&'a [u8]> {
        let parts = match self.bytes {
            // In practice, each name is short enough for this path.
            [len @ ..0x80, rest @ ..] => rest.split_at_checked(usize::from(*len)),
            _ => {
                usize::try_from(self.number()?).ok().and_then(|it| self.bytes.split_at_checked(it))
            }
        };
        let (slice, rest) = parts.ok_or_else(|| Error::new(TRUNCATED))?;
        self.bytes = rest;
        Ok(slice)
    }

    #[inline]
    pub(super) fn string(&mut self) -> Result<&'a str> {
        let bytes = self.slice()?;
        // simdutf8 gives no error details. So invalid text is checked again with the standard library.
        simdutf8::basic::from_utf8(bytes).or_else(|_| str::from_utf8(bytes).map_err(Error::new))
    }

    /// Consumes the next value if it equals `name`. Comparing bytes is faster than validating UTF-8.
    #[inline(always)]
    fn skip_name(&mut self, name: &str) -> bool {
        let [STRING, len @ ..0x80, rest @ ..] = self.bytes else { return false };
        if self.run > 0 || usize::from(*len) != name.len() {
            return false;
        }
        let Some(rest) = rest.strip_prefix(name.as_bytes()) else { return false };
        self.bytes = rest;
        true
    }

    pub(super) fn nested<T>(
        &mut self,
        step: usize,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        descend(&mut self.depth, step, self.depth_max)?;
        let value = read(self);
        self.depth -= step;
        value
    }

    /// Reads the next value without a style.
    fn as_written<T: Deserialize<'a>>(&mut self) -> Result<T> {
        let style = std::mem::take(&mut self.style);
        let value = T::deserialize(&mut *self);
        self.style = style;
        value
    }

    /// Takes the next value if JSON allows it as a key.
    fn text_key(&mut self) -> Result<Option<TextKey<'a>>> {
        let text = match self.peek() {
            Some(STRING) => return Ok(Some(TextKey::new(self.as_written::<&str>()?))),
            Some(FALSE | TRUE) => self.as_written::<bool>()?.to_string(),
            Some(POSITIVE | RUN) => self.as_written::<u128>()?.to_string(),
            Some(NEGATIVE) => self.as_written::<i128>()?.to_string(),
            Some(F32) => format!("{:?}", self.as_written::<f32>()?),
            Some(F64) => format!("{:?}", self.as_written::<f64>()?),
            _ => return Ok(None),
        };
        Ok(Some(TextKey::new(text)))
    }

    /// Lets `read` take the items of a list or a map, and checks that it has taken all.
    fn items<T>(&mut self, len: u128, read: impl FnOnce(Items<'_, 'a>) -> Result<T>) -> Result<T> {
        // A type may reserve memory for the expected length, and each item has a byte of its own. Nested lists share
        // that limit, or each level could reserve for the same bytes again.
        let len = usize::try_from(len).unwrap_or(0).min(self.bytes.len()).min(self.reservable);
        self.reservable -= len;
        let value = self
            .nested(LEVEL, |reader| read(Items { reader, len, names: &[], next: &[], key: &[] }))?;
        self.skip(END).then_some(value).ok_or_else(|| Error::new("a list or a map is too long"))
    }

    fn value<V: Visitor<'a>>(&mut self, visitor: V) -> Result<V::Value> {
        if self.run > 0 {
            return self.deserialize_u8(visitor);
        }
        while self.style & NO_SOME_ELSEWHERE != 0 && self.skip(SOME) {}
        match self.take::<1>()?[0] {
            UNIT => visitor.visit_unit(),
            NONE if self.style & JSON_SCALARS != 0 => visitor.visit_unit(),
            NONE => {
                self.has_non_json = true;
                visitor.visit_none()
            }
            SOME => {
                self.has_some = true;
                self.nested(WRAPPER, |reader| visitor.visit_some(reader))
            }
            FALSE => visitor.visit_bool(false),
            TRUE => visitor.visit_bool(true),
            POSITIVE => {
                let number = self.number()?;
                match u64::try_from(number) {
                    Ok(number) => visitor.visit_u64(number),
                    Err(_) => visitor.visit_u128(number),
                }
            }
            NEGATIVE => {
                let number = !i128::try_from(self.number()?).map_err(Error::new)?;
                match i64::try_from(number) {
                    Ok(number) => visitor.visit_i64(number),
                    Err(_) => visitor.visit_i128(number),
                }
            }
            F32 => visitor.visit_f32(f32::from_le_bytes(self.take()?)),
            F64 => visitor.visit_f64(f64::from_le_bytes(self.take()?)),
            STRING => visitor.visit_borrowed_str(self.string()?),
            BYTES if self.style & BYTES_AS_LIST != 0 => {
                SeqDeserializer::new(self.slice()?.iter().copied()).deserialize_any(visitor)
            }
            BYTES => {
                self.has_non_json = true;
                visitor.visit_borrowed_bytes(self.slice()?)
            }
            RUN => {
                let [count, first] = self.take()?;
                self.run = count.checked_sub(1).ok_or_else(|| Error::new("a run is empty"))?;
                visitor.visit_u8(first)
            }
            LIST => {
                let len = self.number()?;
                self.items(len, |items| visitor.visit_seq(items))
            }
            MAP => self.items(0, |items| visitor.visit_map(items)),
            tag => Err(Error::new(format_args!("no value begins with the byte {tag}"))),
        }
    }
}

/// Defines methods that read the next value, whichever type the caller expects.
macro_rules! by_tag {
    ($($method:ident($($hint:ty),*))*) => {$(
        #[inline]
        fn $method<V: Visitor<'a>>(self, $(_: $hint,)* visitor: V) -> Result<V::Value> {
            self.value(visitor)
        }
    )*};
}

impl<'a> Deserializer<'a> for &mut Reader<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        self.may_have_dropped = true;
        self.value(visitor)
    }

    #[inline]
    fn deserialize_u8<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        let Some(left) = self.run.checked_sub(1) else { return self.value(visitor) };
        self.run = left;
        visitor.visit_u8(self.take::<1>()?[0])
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        while self.style & NO_SOME_IN_OPTION != 0 && self.skip(SOME) {}
        if self.skip(NONE) || self.skip(UNIT) {
            return visitor.visit_none();
        }
        self.has_some |= self.skip(SOME);
        self.nested(WRAPPER, |reader| visitor.visit_some(reader))
    }

    fn deserialize_u128<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if self.style & JSON_SCALARS == 0 {
            return self.value(visitor);
        }
        visitor.visit_u128(self.as_written()?)
    }

    fn deserialize_i128<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if self.style & JSON_SCALARS == 0 {
            return self.value(visitor);
        }
        visitor.visit_i128(self.as_written()?)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        name: &str,
        visitor: V,
    ) -> Result<V::Value> {
        if name == RAW_JSON {
            return self.value(visitor);
        }
        self.nested(WRAPPER, |reader| visitor.visit_newtype_struct(reader))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        if self.skip(MAP) {
            self.items(0, |items| visitor.visit_map(Items { names, next: names, ..items }))
        } else {
            self.value(visitor)
        }
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        if self.skip(STRING) {
            let name = self.string()?;
            self.has_unlisted |= !names.contains(&name);
            visitor.visit_enum(StrDeserializer::new(name))
        } else if self.skip(MAP) {
            self.items(0, |items| visitor.visit_enum(Items { names, next: names, ..items }))
        } else {
            self.value(visitor)
        }
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.guesses.iter().take(GUESSES_MAX).find(|name| self.skip_name(name)) {
            Some(name) => visitor.visit_borrowed_str(name),
            None => self.value(visitor),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if self.skip(STRING) {
            visitor.visit_borrowed_str(self.string()?)
        } else {
            self.value(visitor)
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        if !(bulk::collects_bytes::<V>() && self.skip(LIST)) {
            return self.value(visitor);
        }
        let len = self.number()?;
        bulk::collected(visitor, self.items(len, |items| items.bytes())?)
    }

    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    by_tag! {
        deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_str() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_unit_struct(&str) deserialize_map()
        deserialize_tuple(usize) deserialize_tuple_struct(&str, usize)
    }
}

/// The fields of a struct, or the variants of an enum.
type Names = &'static [&'static str];

/// How many names a key is compared with, before it is read like any other string.
const GUESSES_MAX: usize = 4;

struct Items<'r, 'a> {
    reader: &'r mut Reader<'a>,
    len: usize,
    names: Names,
    /// The remaining field or variant names, in declaration order.
    next: Names,
    /// The bytes from the last key on.
    key: &'a [u8],
}

impl<'a> Items<'_, 'a> {
    /// Returns the last key, if the type declares it.
    #[cold]
    fn name(&self) -> Option<&'static str> {
        self.names.iter().copied().find(|name| Reader::new(self.key, 0).skip_name(name))
    }

    /// Reads the value of the last key, and adds that key to an error.
    #[inline]
    fn value<T>(&mut self, read: impl FnOnce(&mut Reader<'a>) -> Result<T>) -> Result<T> {
        read(self.reader).map_err(|error| error.within(self.name()))
    }

    /// Reads the items as values of type `u8`, and copies each run as a whole.
    fn bytes(mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(self.len);
        loop {
            while let (0, [RUN, count @ 1..=u8::MAX, rest @ ..]) =
                (self.reader.run, self.reader.bytes)
                && let Some((run, rest)) = rest.split_at_checked(usize::from(*count))
            {
                bytes.extend_from_slice(run);
                self.reader.bytes = rest;
            }
            let Some(byte) = self.next_element()? else { return Ok(bytes) };
            bytes.push(byte);
        }
    }
}

impl<'a> SeqAccess<'a> for Items<'_, 'a> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.reader.run == 0 && self.reader.bytes.first() == Some(&END) {
            return Ok(None);
        }
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len)
    }
}

impl<'a> MapAccess<'a> for Items<'_, 'a> {
    type Error = Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        (self.reader.guesses, self.key) = (self.next, self.reader.bytes);
        self.next = self.next.get(1..).unwrap_or_default();
        if self.reader.style & KEYS_AS_TEXT != 0
            && let Some(key) = self.reader.text_key()?
        {
            return seed.deserialize(key).map(Some);
        }
        self.reader.has_non_json |= !matches!(self.reader.peek(), Some(STRING | END));
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<S::Value> {
        self.value(|reader| seed.deserialize(reader))
    }
}

/// A variant with content is a map with one key.
impl<'a> EnumAccess<'a> for Items<'_, 'a> {
    type Error = Error;
    type Variant = Self;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'a>>(mut self, seed: S) -> Result<(S::Value, Self)> {
        let variant = self.next_key_seed(seed)?;
        Ok((variant.ok_or_else(|| Error::new("an empty map is no enum"))?, self))
    }
}

impl<'a> VariantAccess<'a> for Items<'_, 'a> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        self.reader.has_unlisted |= self.name().is_none();
        Deserialize::deserialize(self.reader)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(mut self, seed: S) -> Result<S::Value> {
        self.value(|reader| seed.deserialize(reader))
    }

    fn tuple_variant<V: Visitor<'a>>(mut self, _: usize, visitor: V) -> Result<V::Value> {
        self.value(|reader| reader.value(visitor))
    }

    fn struct_variant<V: Visitor<'a>>(mut self, names: Names, visitor: V) -> Result<V::Value> {
        self.value(|reader| reader.deserialize_struct("", names, visitor))
    }
}
