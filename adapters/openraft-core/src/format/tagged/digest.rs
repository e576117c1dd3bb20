//! Compares values that need not have `PartialEq`, by a hash of what their `Serialize` does.
//!
//! Unlike the encoded bytes, the hash covers the names of types and the sizes of numbers. It ignores the order of lists and maps,
//! because two equal `HashSet`s have different orders.

use super::bulk;
use super::tags::{Error, Result};
use foldhash::quality::RandomState;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use serde::ser::{self, Serialize, Serializer};
use std::any::type_name;
use std::cell::RefCell;
use std::collections::HashSet;
use std::hash::{BuildHasher, Hash};
use std::sync::LazyLock;

/// The strings that belong to a type and are not data: the names of fields and variants.
pub(super) type Names = HashSet<String>;

/// The names and the types that appear when a value is serialized.
#[derive(Default)]
pub(super) struct Shape {
    pub(super) names: Names,
    /// The fields and variants that are certainly no data. Unlike `names`, it has all unit variants, and no tags.
    pub(super) declared: FxHashSet<&'static str>,
    /// How often each type occurs, and each field that `skip_serializing_if` leaves out.
    pub(super) parts: FxHashMap<&'static str, usize>,
}

pub(super) fn shape(value: &impl Serialize) -> Result<Shape> {
    let shape = RefCell::default();
    value.serialize(Digest { shape: Some(&shape), ..Digest::default() })?;
    Ok(shape.into_inner())
}

pub(super) fn digest(value: &impl Serialize) -> Result<u64> {
    value.serialize(Digest::default())
}

/// Returns whether two values are the same, as far as `Serialize` can tell.
///
/// A type may write a `HashMap` as one string, which then differs between equal values.
pub(super) fn is_same<T: Serialize>(one: &T, other: &T) -> Result<bool> {
    let loose = Digest { text: Text::Computed, ..Digest::default() };
    Ok(digest(one)? == digest(other)? || one.serialize(loose)? == other.serialize(loose)?)
}

/// Compares a value with its decoded copy. Ignores the parts that differ in each encoding, such as a nonce.
///
/// Returns `None` if no part can be compared.
pub(in crate::format) fn is_unchanged<T: Serialize>(value: &T, copy: &T) -> Result<Option<bool>> {
    if digest(value)? == digest(copy)? {
        return Ok(Some(true));
    }
    for sees_computed in [true, false] {
        let loose = Digest { text: Text::Computed, sees_computed, ..Digest::default() };
        let usual = value.serialize(loose)?;
        if usual == value.serialize(loose)? {
            return Ok(Some(usual == copy.serialize(loose)?));
        }
    }
    Ok(None)
}

#[inline]
pub(super) fn hash(value: impl Hash) -> u64 {
    mix(0, FxBuildHasher.hash_one(value))
}

/// Hashes users' data with a random seed.
///
/// [`hash`] has no seed, so a user could choose bytes that cause a collision.
#[inline]
pub(super) fn secret_hash(value: impl Hash) -> u64 {
    static SEEDS: LazyLock<RandomState> = LazyLock::new(RandomState::default);
    SEEDS.hash_one(value)
}

/// Combines two hashes. The last steps are those of SplitMix64, so that sums of results do not collide.
#[inline]
pub(super) const fn mix(first: u64, second: u64) -> u64 {
    let bits = first.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ second;
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

static BYTE_HASHES: [u64; 256] = {
    let (mut hashes, mut byte) = ([0; 256], 0);
    while byte < hashes.len() {
        hashes[byte] = mix(0, byte as u64);
        byte += 1;
    }
    hashes
};

/// How much of a string, or of bytes, is in the hash.
#[derive(Clone, Copy, Default, PartialEq)]
enum Text {
    /// The hash covers each byte and its position.
    #[default]
    Exact,
    /// For a value whose type is a string. The hash depends on which bytes occur, but not on their order.
    Plain,
    /// For a string that another type has computed. The hash depends only on whether the string is empty.
    Computed,
    /// Like `Computed`, for each value inside a field with `serialize_with`.
    Wrapped,
}

#[derive(Clone, Copy, Default)]
struct Digest<'a> {
    /// If set, the serializer records the value's shape here.
    shape: Option<&'a RefCell<Shape>>,
    /// Whether the value is the name of a field or a variant.
    is_name: bool,
    text: Text,
    /// Whether a `Computed` string counts as a `Plain` one.
    sees_computed: bool,
}

impl<'a> Digest<'a> {
    #[inline]
    fn of<T: Serialize + ?Sized>(self, value: &T) -> Result<u64> {
        let of = type_name::<T>();
        // serde passes the tag of an enum, and the fields beside a flattened one, as values of these types.
        let is_name = self.shape.is_some() && (of == "str" || of.ends_with("TaggedEnumVariant"));
        let text = match self.text {
            Text::Exact | Text::Wrapped => self.text,
            _ if of.contains("__SerializeWith") => Text::Wrapped,
            _ if [type_name::<str>(), type_name::<String>()]
                .contains(&of.trim_start_matches('&')) =>
            {
                Text::Plain
            }
            _ => Text::Computed,
        };
        self.count(of);
        value.serialize(Self { is_name, text, ..self })
    }

    #[inline]
    fn count(self, part: &'static str) {
        if let Some(shape) = self.shape {
            *shape.borrow_mut().parts.entry(part).or_default() += 1;
        }
    }

    #[inline]
    fn declare(self, name: &'static str) -> &'static str {
        if let Some(shape) = self.shape {
            shape.borrow_mut().declared.insert(name);
        }
        name
    }

    #[inline]
    fn name(self, name: &str) -> u64 {
        if let Some(shape) = self.shape.filter(|shape| !shape.borrow().names.contains(name)) {
            shape.borrow_mut().names.insert(name.to_owned());
        }
        hash(name)
    }

    #[inline]
    fn text(self, bytes: &[u8]) -> u64 {
        match self.text {
            Text::Exact => secret_hash(bytes),
            Text::Wrapped => hash(bytes.is_empty()),
            Text::Computed if !self.sees_computed => hash(bytes.is_empty()),
            Text::Plain | Text::Computed => bytes.iter().map(hash).fold(0, u64::wrapping_add),
        }
    }

    #[inline]
    fn items(self, kind: impl Hash) -> Result<Items<'a>> {
        Ok(Items { digest: self, kind: hash(kind), sum: 0, key: 0 })
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty $(, $bits:ident)?))*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<u64> {
            Ok(hash((stringify!($type), value$(.$bits())?)))
        }
    )*};
}

impl<'a> Serializer for Digest<'a> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Items<'a>;
    type SerializeTuple = Items<'a>;
    type SerializeTupleStruct = Items<'a>;
    type SerializeTupleVariant = Items<'a>;
    type SerializeMap = Items<'a>;
    type SerializeStruct = Items<'a>;
    type SerializeStructVariant = Items<'a>;

    scalars! {
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u128(u128) serialize_i128(i128) serialize_bool(bool) serialize_char(char)
        serialize_f32(f32, to_bits) serialize_f64(f64, to_bits)
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<u64> {
        Ok(if self.is_name { self.name(value) } else { self.text(value.as_bytes()) })
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<u64> {
        Ok(mix(hash("bytes"), self.text(value)))
    }

    fn serialize_none(self) -> Result<u64> {
        Ok(hash(("Option", "None")))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64> {
        self.serialize_newtype_struct("Some", value)
    }

    fn serialize_unit(self) -> Result<u64> {
        self.serialize_unit_struct("()")
    }

    fn serialize_unit_struct(self, name: &str) -> Result<u64> {
        Ok(hash((name, "()")))
    }

    fn serialize_unit_variant(self, name: &str, _: u32, variant: &'static str) -> Result<u64> {
        self.declare(variant);
        Ok(mix(hash(name), if self.is_name { self.name(variant) } else { hash(variant) }))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Result<u64> {
        Ok(mix(hash(name), self.of(value)?))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64> {
        Ok(mix(hash((name, self.name(self.declare(variant)))), self.of(value)?))
    }

    /// The type of the collection tells a list from a set, which may sort it.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, values: I) -> Result<u64> {
        let mut items = self.items(type_name::<I>())?;
        let is_bulk = bulk::is_byte::<I::Item>() && self.shape.is_none();
        for value in values {
            if is_bulk {
                items.sum = items.sum.wrapping_add(BYTE_HASHES[usize::from(bulk::byte(value)?)]);
            } else {
                items.add(0, &value)?;
            }
        }
        items.finish()
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Items<'a>> {
        self.items("[]")
    }

    fn serialize_tuple(self, _: usize) -> Result<Items<'a>> {
        self.items("(,)")
    }

    fn serialize_tuple_struct(self, name: &str, _: usize) -> Result<Items<'a>> {
        self.items(name)
    }

    fn serialize_tuple_variant(
        self,
        name: &str,
        _: u32,
        of: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        self.items((name, self.name(self.declare(of))))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Items<'a>> {
        self.items("{}")
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Items<'a>> {
        // An untagged variant passes its content on without `of`.
        self.count(name);
        self.items(name)
    }

    fn serialize_struct_variant(
        self,
        name: &str,
        _: u32,
        of: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        self.items((name, self.name(self.declare(of))))
    }
}

struct Items<'a> {
    digest: Digest<'a>,
    kind: u64,
    sum: u64,
    /// The hash of the last key of a map.
    key: u64,
}

impl Items<'_> {
    #[inline]
    fn add(&mut self, key: u64, value: &(impl Serialize + ?Sized)) -> Result {
        self.sum = self.sum.wrapping_add(mix(key, self.digest.of(value)?));
        Ok(())
    }

    fn finish(self) -> Result<u64> {
        Ok(mix(self.kind, self.sum))
    }
}

/// Implements a trait for the items of a list or a map. The expression gives an item's key. In a tuple, the earlier items are the key.
macro_rules! items {
    ($($trait:ident $method:ident($items:ident $(, $name:ident)?) $key:expr, { $($more:item)? })*) => {$(
        impl ser::$trait for Items<'_> {
            type Ok = u64;
            type Error = Error;

            $($more)?

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                let $items = &*self;
                self.add($key, value)
            }

            fn end(self) -> Result<u64> {
                self.finish()
            }
        }
    )*};
}

items! {
    SerializeSeq serialize_element(_items) 0, {}
    SerializeTuple serialize_element(items) items.sum, {}
    SerializeTupleStruct serialize_field(items) items.sum, {}
    SerializeTupleVariant serialize_field(items) items.sum, {}
    SerializeStruct serialize_field(items, name) items.digest.name(items.digest.declare(name)), {
        fn skip_field(&mut self, name: &'static str) -> Result {
            self.digest.count(name);
            Ok(())
        }
    }
    SerializeStructVariant serialize_field(items, name) items.digest.name(items.digest.declare(name)), {}
    SerializeMap serialize_value(items) items.key, {
        fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
            self.key = self.digest.of(key)?;
            Ok(())
        }
    }
}
