//! Passes each list of bytes to postcard as one string of bytes.
//!
//! Both have the same encoding: a length, and then the bytes. But postcard writes a list one byte at a time.

use crate::format::tagged::bulk;
use serde::ser::{self, Serialize, Serializer};
use std::fmt::Display;

/// Wraps a value, a serializer, or the writer of a compound value.
pub(super) struct ByteLists<T>(pub(super) T);

impl<T: Serialize> Serialize for ByteLists<T> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(ByteLists(serializer))
    }
}

type Name = &'static str;

/// Defines the methods for values that contain no other value.
macro_rules! flat {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method(self, $($name: $type),*) -> Result<S::Ok, S::Error> {
            self.0.$method($($name),*)
        }
    )*};
}

/// Defines the methods for values that contain one other value.
macro_rules! wrapping {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method<T: Serialize + ?Sized>(self, $($name: $type,)* value: &T) -> Result<S::Ok, S::Error> {
            self.0.$method($($name,)* &ByteLists(value))
        }
    )*};
}

/// Defines the methods that begin a compound value, and the types of their writers.
macro_rules! compound {
    ($($method:ident($($name:ident: $type:ty),*) -> $writer:ident)*) => {$(
        type $writer = ByteLists<S::$writer>;

        #[inline]
        fn $method(self, $($name: $type),*) -> Result<Self::$writer, S::Error> {
            self.0.$method($($name),*).map(ByteLists)
        }
    )*};
}

impl<S: Serializer> Serializer for ByteLists<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    flat! {
        serialize_u8(it: u8) serialize_u16(it: u16) serialize_u32(it: u32) serialize_u64(it: u64)
        serialize_i8(it: i8) serialize_i16(it: i16) serialize_i32(it: i32) serialize_i64(it: i64)
        serialize_u128(it: u128) serialize_i128(it: i128) serialize_f32(it: f32) serialize_f64(it: f64)
        serialize_bool(it: bool) serialize_char(it: char) serialize_str(it: &str) serialize_bytes(it: &[u8])
        serialize_none() serialize_unit() serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    wrapping! {
        serialize_some() serialize_newtype_struct(name: Name)
        serialize_newtype_variant(name: Name, index: u32, variant: Name)
    }

    compound! {
        serialize_seq(len: Option<usize>) -> SerializeSeq
        serialize_map(len: Option<usize>) -> SerializeMap
        serialize_tuple(len: usize) -> SerializeTuple
        serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct
        serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize) -> SerializeTupleVariant
        serialize_struct(name: Name, len: usize) -> SerializeStruct
        serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize) -> SerializeStructVariant
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        if !bulk::is_byte::<I::Item>() {
            return self.0.collect_seq(items.into_iter().map(ByteLists));
        }
        // `bulk::byte` cannot fail here. This loop has no early exit, so the compiler can turn it into one copy.
        let bytes = Vec::from_iter(items.into_iter().map(|it| bulk::byte(it).unwrap_or(0)));
        self.0.serialize_bytes(&bytes)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Implements the traits for the writers of compound values.
macro_rules! writers {
    ($($writer:ident { $($method:ident($($name:ident)?))* })*) => {$(
        impl<W: ser::$writer> ser::$writer for ByteLists<W> {
            type Ok = W::Ok;
            type Error = W::Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), W::Error> {
                self.0.$method($($name,)? &ByteLists(value))
            })*

            #[inline]
            fn end(self) -> Result<W::Ok, W::Error> {
                self.0.end()
            }
        }
    )*};
}

writers! {
    SerializeSeq { serialize_element() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStruct { serialize_field(name) }
    SerializeStructVariant { serialize_field(name) }
}
