//! Shows the key of a map as `serde_json` does.

use super::tags::{Error, Result};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use std::borrow::Cow;

pub(super) struct TextKey<'a> {
    text: Cow<'a, str>,
    /// A recursive type could otherwise ask for wrappers without end.
    wrappers_left: u8,
}

impl<'a> TextKey<'a> {
    pub(super) fn new(text: impl Into<Cow<'a, str>>) -> Self {
        Self { text: text.into(), wrappers_left: 16 }
    }

    fn unwrapped(self) -> Result<Self> {
        let left = self.wrappers_left.checked_sub(1);
        let wrappers_left = left.ok_or_else(|| Error::new("a key is nested too deeply"))?;
        Ok(Self { wrappers_left, ..self })
    }
}

macro_rules! parse {
    ($($method:ident $visit:ident)*) => {$(
        fn $method<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.text.parse().map_err(Error::new)?)
        }
    )*};
}

impl<'a> Deserializer<'a> for TextKey<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.text {
            Cow::Borrowed(text) => visitor.visit_borrowed_str(text),
            Cow::Owned(text) => visitor.visit_string(text),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self.unwrapped()?)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self.unwrapped()?)
    }

    fn deserialize_enum<V: Visitor<'a>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        visitor.visit_enum(self.text.into_deserializer())
    }

    parse! {
        deserialize_bool visit_bool deserialize_f32 visit_f32 deserialize_f64 visit_f64
        deserialize_u8 visit_u8 deserialize_u16 visit_u16 deserialize_u32 visit_u32
        deserialize_u64 visit_u64 deserialize_u128 visit_u128
        deserialize_i8 visit_i8 deserialize_i16 visit_i16 deserialize_i32 visit_i32
        deserialize_i64 visit_i64 deserialize_i128 visit_i128
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'a>>
        char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct
        identifier ignored_any
    }
}
