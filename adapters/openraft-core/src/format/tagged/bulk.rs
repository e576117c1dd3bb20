//! Recognizes a sequence of bytes, so that it can be copied as a whole.
//!
//! serde passes a `Vec<u8>` as single values. The compiler evaluates these tests of types, so other types pay nothing.

use super::tags::{Error, Result};
use serde::de::{Deserialize, Deserializer, Visitor};
use serde::ser::{self, Impossible, Serialize, Serializer};
use std::any::TypeId;
use std::fmt;

#[inline]
pub(in crate::format) fn is_byte<T>() -> bool {
    typeid::of::<T>() == TypeId::of::<&u8>() || typeid::of::<T>() == TypeId::of::<u8>()
}

/// Returns the value of a type that passes [`is_byte`].
#[inline]
pub(in crate::format) fn byte(value: impl Serialize) -> Result<u8> {
    value.serialize(OnlyByte).map_err(<Error as ser::Error>::custom)
}

/// Returns whether `V` is serde's own visitor for a `Vec<u8>`. Another visitor may change the bytes that it collects.
#[inline]
pub(in crate::format) fn collects_bytes<V>() -> bool {
    let mut visitor = None;
    let _ = Vec::<u8>::deserialize(VisitorOf(&mut visitor));
    visitor == Some(typeid::of::<V>())
}

/// Records the type of its visitor, and gives it an empty list.
struct VisitorOf<'a>(&'a mut Option<TypeId>);

impl<'de> Deserializer<'de> for VisitorOf<'_> {
    type Error = Error;

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        *self.0 = Some(typeid::of::<V>());
        empty(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// Returns `bytes` as the value of a visitor that passes [`collects_bytes`].
#[inline]
pub(in crate::format) fn collected<'de, V: Visitor<'de>>(
    visitor: V,
    bytes: Vec<u8>,
) -> Result<V::Value> {
    let mut value = empty(visitor)?;
    let list = castaway::cast!(&mut value, &mut Vec<u8>);
    *list.map_err(|_| Error::new("serde has made no Vec<u8>"))? = bytes;
    Ok(value)
}

/// Returns what `visitor` makes of an empty list.
#[inline]
fn empty<'de, V: Visitor<'de>>(visitor: V) -> Result<V::Value> {
    visitor.visit_seq(serde::de::value::SeqDeserializer::new(std::iter::empty::<u8>()))
}

/// Returns a `u8`, and fails for any other value.
struct OnlyByte;

type Never = Impossible<u8, fmt::Error>;

macro_rules! refuse {
    ($result:ty: $($method:ident$(<$value:ident>)?($($argument:ty),*))*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(self, $(_: $argument),*) -> Result<$result, fmt::Error> {
            Err(fmt::Error)
        }
    )*};
}

impl Serializer for OnlyByte {
    type Ok = u8;
    type Error = fmt::Error;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline]
    fn serialize_u8(self, value: u8) -> Result<u8, fmt::Error> {
        Ok(value)
    }

    refuse! { u8:
        serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_str(&str) serialize_bytes(&[u8]) serialize_none() serialize_some<T>(&T)
        serialize_unit() serialize_unit_struct(&str) serialize_unit_variant(&str, u32, &str)
        serialize_newtype_struct<T>(&str, &T) serialize_newtype_variant<T>(&str, u32, &str, &T)
    }

    refuse! { Never:
        serialize_seq(Option<usize>) serialize_tuple(usize) serialize_tuple_struct(&str, usize)
        serialize_tuple_variant(&str, u32, &str, usize) serialize_map(Option<usize>)
        serialize_struct(&str, usize) serialize_struct_variant(&str, u32, &str, usize)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::cause;
    use super::super::{DEPTH_MAX, check, decode, write};
    use super::*;
    use serde::de::SeqAccess;
    use std::collections::VecDeque;

    /// serde passes it as a `u8`, but the bulk paths do not recognize it.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(transparent)]
    struct Single(u8);

    #[test]
    fn bytes_in_bulk_are_written_and_read_as_single_bytes_are() {
        let random = &mut fastrand::Rng::with_seed(1);
        for length in (0..20).chain(250..260).chain(505..515).chain([4096]) {
            let bytes = Vec::from_iter((0..length).map(|_| random.u8(..16)));
            let singles = Vec::from_iter(bytes.iter().copied().map(Single));
            let written = write(&(7_u8, &bytes, 9_u8)).unwrap();
            assert_eq!(written, write(&(7_u8, singles, 9_u8)).unwrap());
            assert_eq!(decode(&written, DEPTH_MAX), Ok((7_u8, bytes, 9_u8)));
            for _ in 0..100 {
                let mut damaged = written.clone();
                damaged[random.usize(..written.len().min(12))] = random.u8(..16);
                damaged.truncate(random.usize(..4 * written.len()));
                let bulk = decode::<(u8, Vec<u8>, u8)>(&damaged, DEPTH_MAX);
                let single = decode::<(u8, VecDeque<u8>, u8)>(&damaged, DEPTH_MAX);
                let single = single.map(|it| (it.0, it.1.into(), it.2)).map_err(|it| cause(&it));
                assert_eq!(bulk.map_err(|it| cause(&it)), single, "{damaged:?}");
            }
        }
    }

    #[test]
    fn a_visitor_of_the_application_sees_each_byte() {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct Even(#[serde(deserialize_with = "even")] Vec<u8>);
        struct KeepsEven;

        impl<'de> Visitor<'de> for KeepsEven {
            type Value = Vec<u8>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<u8>, A::Error> {
                let all = std::iter::from_fn(|| items.next_element::<u8>().unwrap());
                Ok(all.filter(|it| it % 2 == 0).collect())
            }
        }

        fn even<'de, D: Deserializer<'de>>(reader: D) -> Result<Vec<u8>, D::Error> {
            reader.deserialize_seq(KeepsEven)
        }

        let sent = Even(vec![1, 2, 3, 4]);
        assert_eq!(decode::<Even>(&write(&sent).unwrap(), DEPTH_MAX).unwrap().0, [2, 4]);
        assert!(check(&sent).is_err());
    }
}
