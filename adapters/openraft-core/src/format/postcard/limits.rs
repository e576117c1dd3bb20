//! Limits the depth and the number of values that postcard reads.
//!
//! Without that, bytes from the network could overflow the stack, or announce an endless list of values that take no bytes.

use crate::format::tagged::bulk;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use std::cell::Cell;
use std::fmt;

const DEPTH_MAX: u8 = 128;

/// Wraps a serde deserializer, visitor or accessor, together with the remaining depth and the remaining number of items.
pub(super) struct Limited<'a, T>(T, u8, &'a Cell<usize>);

impl<'a, T> Limited<'a, T> {
    pub(super) const fn new(reader: T, items_left: &'a Cell<usize>) -> Self {
        Self(reader, DEPTH_MAX, items_left)
    }

    /// Wraps the visitor of a value that is one level deeper.
    #[inline]
    fn deeper<V, E: Error>(&self, visitor: V) -> Result<Limited<'a, V>, E> {
        let left = self.1.checked_sub(1).ok_or_else(|| Error::custom("nested too deeply"))?;
        Ok(Limited(visitor, left, self.2))
    }

    #[inline]
    fn count<E: Error>(&self, items: usize) -> Result<(), E> {
        self.2.set(self.2.get().checked_sub(items).ok_or_else(|| Error::custom("too many items"))?);
        Ok(())
    }
}

type Names = &'static [&'static str];

/// Defines the methods for values that contain no other value.
macro_rules! flat {
    ($($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method(visitor)
        }
    )*};
}

/// Defines the methods that go one level deeper.
macro_rules! nested {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            let visitor = self.deeper(visitor)?;
            self.0.$method($($name,)* visitor)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Limited<'_, D> {
    type Error = D::Error;

    // postcard does not support the first three methods, so they cannot recurse.
    flat! {
        deserialize_any deserialize_identifier deserialize_ignored_any
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_f32 deserialize_f64 deserialize_bool deserialize_char deserialize_unit
        deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf
    }

    nested! {
        deserialize_option() deserialize_map() deserialize_tuple(len: usize)
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_struct(name: &'static str, fields: Names)
        deserialize_enum(name: &'static str, variants: Names)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        let visitor = self.deeper(visitor)?;
        // In postcard, a list of bytes has the same encoding as a string of bytes.
        if bulk::collects_bytes::<V>() {
            self.0.deserialize_bytes(visitor)
        } else {
            self.0.deserialize_seq(visitor)
        }
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Defines the methods that pass a reader of inner values to the wrapped visitor.
macro_rules! visits {
    ($($method:ident($reader:ident))*) => {$(
        #[inline]
        fn $method<R: $reader<'de>>(self, reader: R) -> Result<Self::Value, R::Error> {
            self.0.$method(Limited(reader, self.1, self.2))
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Limited<'_, V> {
    type Value = V::Value;

    visits! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess) visit_map(MapAccess) visit_enum(EnumAccess)
    }

    /// Builds the `Vec<u8>` that `deserialize_seq` has asked for. No other method passes bytes to this wrapper.
    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<V::Value, E> {
        // serde's loop over a list asks for one more item to find the end. Count that too, so that the limit stays the same.
        self.count(bytes.len() + 1)?;
        bulk::collected(self.0, bytes.to_vec()).map_err(E::custom)
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_none()
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Limited<'_, S> {
    type Value = S::Value;

    visits! { deserialize(Deserializer) }
}

/// Defines the methods that read the next value of a list or a map.
macro_rules! items {
    ($($method:ident -> $item:ty),*) => {
        $(#[inline]
        fn $method<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<$item, Self::Error> {
            self.count(1)?;
            self.0.$method(Limited(seed, self.1, self.2))
        })*

        fn size_hint(&self) -> Option<usize> {
            self.0.size_hint()
        }
    };
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    items! { next_element_seed -> Option<S::Value> }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    items! { next_key_seed -> Option<S::Value>, next_value_seed -> S::Value }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Limited<'a, A> {
    type Error = A::Error;
    type Variant = Limited<'a, A::Variant>;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        self.0.variant_seed(seed).map(|(name, variant)| (name, Limited(variant, self.1, self.2)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Limited<'_, A> {
    type Error = A::Error;

    nested! { tuple_variant(len: usize) struct_variant(fields: Names) }

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Limited(seed, self.1, self.2))
    }
}
