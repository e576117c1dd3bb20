//! Writes a value.

use super::bulk;
use super::tags::*;
use bytes::BytesMut;
use serde::ser::{self, Serialize, Serializer};
use std::any::type_name;

#[cfg(any(test, feature = "__fuzzing"))]
pub(super) fn write(value: &impl Serialize) -> Result<Vec<u8>> {
    write_within(value, DEPTH_MAX)
}

pub(in crate::format) fn write_within(value: &impl Serialize, depth_max: usize) -> Result<Vec<u8>> {
    let mut bytes = BytesMut::with_capacity(128);
    write_to(value, &mut bytes, depth_max)?;
    Ok(bytes.into())
}

/// Facts about a value that the writer collects while encoding it.
pub(super) struct Written {
    /// Whether the value has `BYTES`, `SOME`, or a key that is not a string. `NONE` does not count, because it is common,
    /// and only a hand-written visitor can lack it.
    pub(super) is_doubtful: bool,
    /// A hash of the value's types. Two values with the same bytes and the same types have the same digest.
    pub(super) types: u64,
}

/// Appends a value to `out`.
#[inline]
pub(super) fn write_to(
    value: &impl Serialize,
    out: &mut BytesMut,
    depth_max: usize,
) -> Result<Written> {
    let (start, bytes) = (out.len(), std::mem::take(out));
    let written = Written { is_doubtful: false, types: 0 };
    let mut writer = Writer { bytes, start, run: None, depth: 0, depth_max, written };
    let result = value.serialize(&mut writer);
    *out = writer.bytes;
    result.map(|()| writer.written)
}

struct Writer {
    bytes: BytesMut,
    /// The position at which the value begins.
    start: usize,
    /// The position of the count, while the bytes end with a run.
    run: Option<usize>,
    depth: usize,
    depth_max: usize,
    written: Written,
}

impl Writer {
    /// Adds a type name to the hash of types. It hashes the name's address, which is faster than hashing its text.
    #[inline]
    fn typed(&mut self, name: &'static str) -> &mut Self {
        let (position, types) = ((self.bytes.len() - self.start) as u64, &mut self.written.types);
        let name = name.as_ptr().addr() as u64 ^ (name.len() as u64) << 48;
        for word in [name, position] {
            *types = (*types ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
        }
        self
    }

    /// Writes values of type `u8` as `serialize_u8` would, but a run at a time.
    fn runs(&mut self, mut values: impl Iterator<Item: Serialize>) -> Result {
        let mut run = [0; u8::MAX as usize];
        loop {
            let mut count = 0;
            for (byte, value) in run.iter_mut().zip(&mut values) {
                *byte = bulk::byte(value)?;
                count += 1;
            }
            if count > 0 {
                self.put(RUN, &[count])?;
                self.bytes.extend_from_slice(&run[..count.into()]);
            }
            if count < u8::MAX {
                return Ok(());
            }
        }
    }

    #[inline]
    fn push(&mut self, byte: u8) {
        self.bytes.extend_from_slice(&[byte]);
    }

    #[inline]
    fn put(&mut self, tag: u8, rest: &[u8]) -> Result {
        self.run = None;
        self.push(tag);
        self.bytes.extend_from_slice(rest);
        Ok(())
    }

    #[inline(always)]
    fn number(&mut self, tag: u8, number: u128) -> Result {
        self.run = None;
        match u8::try_from(number) {
            Ok(small @ ..0x80) => self.bytes.extend_from_slice(&[tag, small]),
            _ => self.long_number(tag, number),
        }
        Ok(())
    }

    fn long_number(&mut self, tag: u8, mut number: u128) {
        // A number of 128 bits takes 19 bytes.
        let (mut bytes, mut last) = ([tag; 20], 1);
        while number >= 0x80 {
            bytes[last] = number.to_le_bytes()[0] | 0x80;
            (number, last) = (number >> 7, last + 1);
        }
        bytes[last] = number.to_le_bytes()[0];
        self.bytes.extend_from_slice(&bytes[..=last]);
    }

    // Inlining lets the compiler copy constant field names without calling `memcpy`.
    #[inline(always)]
    fn slice(&mut self, tag: u8, bytes: &[u8]) -> Result {
        self.number(tag, bytes.len() as u128)?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Begins a map with one key.
    #[inline(always)]
    fn variant(&mut self, name: &'static str, variant: &str) -> Result<&mut Self> {
        self.typed("enum").typed(name).serialize_map(None)?.serialize_str(variant)?;
        Ok(self)
    }

    /// Ends lists and maps.
    #[inline]
    fn close(&mut self, levels: usize) -> Result {
        self.depth -= levels * LEVEL;
        (0..levels).try_for_each(|_| self.put(END, &[]))
    }

    /// Writes a value that has no tag of its own, but takes room on the reader's stack.
    fn wrapped(&mut self, value: &(impl Serialize + ?Sized)) -> Result {
        descend(&mut self.depth, WRAPPER, self.depth_max)?;
        value.serialize(&mut *self)?;
        self.depth -= WRAPPER;
        Ok(())
    }
}

macro_rules! widen {
    ($($method:ident($type:ty) => $wider:ident,)*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result {
            self.typed(stringify!($type)).$wider(value.into())
        }
    )*};
}

impl Serializer for &mut Writer {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    widen! {
        serialize_u16(u16) => serialize_u128,
        serialize_u32(u32) => serialize_u128,
        serialize_u64(u64) => serialize_u128,
        serialize_i8(i8) => serialize_i128,
        serialize_i16(i16) => serialize_i128,
        serialize_i32(i32) => serialize_i128,
        serialize_i64(i64) => serialize_i128,
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Result {
        match self.run.and_then(|at| self.bytes.get_mut(at)).filter(|count| **count < u8::MAX) {
            Some(count) => *count += 1,
            None => {
                self.put(RUN, &[1])?;
                self.run = Some(self.bytes.len() - 1);
            }
        }
        self.push(value);
        Ok(())
    }

    #[inline]
    fn serialize_u128(self, value: u128) -> Result {
        self.number(POSITIVE, value)
    }

    #[inline]
    fn serialize_i128(self, value: i128) -> Result {
        let (tag, value) = if value < 0 { (NEGATIVE, !value) } else { (POSITIVE, value) };
        self.typed("signed").number(tag, value.cast_unsigned())
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result {
        self.put(if value { TRUE } else { FALSE }, &[])
    }

    fn serialize_f32(self, value: f32) -> Result {
        self.put(F32, &value.to_le_bytes())
    }

    fn serialize_f64(self, value: f64) -> Result {
        self.put(F64, &value.to_le_bytes())
    }

    fn serialize_char(self, value: char) -> Result {
        self.typed("char").serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    #[inline(always)]
    fn serialize_str(self, value: &str) -> Result {
        self.slice(STRING, value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result {
        self.written.is_doubtful = true;
        self.slice(BYTES, value)
    }

    #[inline]
    fn serialize_none(self) -> Result {
        self.put(NONE, &[])
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        // The value must begin with a tag.
        self.run = None;
        let start = self.bytes.len();
        self.typed("Some").wrapped(value)?;
        if self.bytes.get(start).is_some_and(|tag| *tag <= SOME) {
            self.written.is_doubtful = true;
            self.push(SOME);
            self.bytes[start..].rotate_right(1);
        }
        Ok(())
    }

    fn serialize_unit(self) -> Result {
        self.put(UNIT, &[])
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result {
        self.typed("()").typed(name).serialize_unit()
    }

    fn serialize_unit_variant(self, name: &'static str, _: u32, variant: &str) -> Result {
        self.typed("enum").typed(name).serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result {
        self.typed("newtype").typed(name).wrapped(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result {
        value.serialize(self.typed("(_)").variant(name, variant)?)?;
        self.close(1)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Self> {
        descend(&mut self.depth, LEVEL, self.depth_max)?;
        self.number(LIST, len.unwrap_or(0) as u128)?;
        Ok(self)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, values: I) -> Result {
        let mut values = values.into_iter();
        let (least, most) = values.size_hint();
        self.typed(type_name::<I>()).serialize_seq(most.filter(|most| *most == least))?;
        if bulk::is_byte::<I::Item>() {
            self.runs(values)?;
        } else {
            values.try_for_each(|value| value.serialize(&mut *self))?;
        }
        self.close(1)
    }

    fn serialize_tuple(self, len: usize) -> Result<Self> {
        self.typed("(,)").serialize_seq(Some(len))
    }

    fn serialize_tuple_struct(self, name: &'static str, len: usize) -> Result<Self> {
        self.typed(name).serialize_tuple(len)
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &str,
        len: usize,
    ) -> Result<Self> {
        self.variant(name, variant)?.serialize_tuple(len)
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Self> {
        descend(&mut self.depth, LEVEL, self.depth_max)?;
        self.put(MAP, &[])?;
        Ok(self)
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Self> {
        self.typed(name).serialize_map(None)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Self> {
        self.variant(name, variant)?.serialize_map(None)
    }
}

impl ser::SerializeMap for &mut Writer {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        let start = self.bytes.len();
        key.serialize(&mut **self)?;
        self.written.is_doubtful |= self.run.is_some() || self.bytes.get(start) != Some(&STRING);
        Ok(())
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(&mut **self)
    }

    #[inline]
    fn end(self) -> Result {
        self.close(1)
    }
}

/// Implements a trait for the items of a list or a map, whose end closes so many levels.
macro_rules! items {
    ($($trait:ident { $method:ident($($key:ident)?) } $levels:literal;)*) => {$(
        impl ser::$trait for &mut Writer {
            type Ok = ();
            type Error = Error;

            #[inline(always)]
            fn $method<T: Serialize + ?Sized>(&mut self, $($key: &str,)? value: &T) -> Result {
                $(self.serialize_str($key)?;)?
                value.serialize(&mut **self)
            }

            #[inline]
            fn end(self) -> Result {
                self.close($levels)
            }
        }
    )*};
}

items! {
    SerializeSeq { serialize_element() } 1;
    SerializeTuple { serialize_element() } 1;
    SerializeTupleStruct { serialize_field() } 1;
    SerializeTupleVariant { serialize_field() } 2;
    SerializeStruct { serialize_field(key) } 1;
    SerializeStructVariant { serialize_field(key) } 2;
}
