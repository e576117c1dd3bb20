//! The types that are nested in each other. Together they have all of serde's attributes that change the data.

use super::slot::{Kind, Slot};
use crate::format::tagged::fuzzing::types::present;
use bytes::Bytes;
use fastrand::Rng;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ffi::CString;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

type A = Slot<0>;
type B = Slot<1>;

macro_rules! derived {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, Serialize, Deserialize)]
        $item
    )*};
}

derived! {
    struct Unit;
    struct Empty {}
    struct Newtype(A);
    struct Pair(A, B);
    struct Named { a: A, b: B }
    #[serde(transparent)]
    struct Transparent { a: A }
    #[serde(deny_unknown_fields, rename_all = "camelCase")]
    struct Closed { first_one: A, #[serde(default)] other_one: Option<B> }
    #[serde(tag = "type", rename = "renamed")]
    struct Renamed {
        #[serde(rename(serialize = "old", deserialize = "new"), alias = "old")]
        a: A,
        #[serde(rename = "0")]
        b: B,
    }
    #[derive(Default)]
    #[serde(default)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        a: Option<A>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        list: Vec<B>,
        #[serde(skip)]
        _cache: (),
        #[serde(skip_deserializing)]
        unread: bool,
    }
    struct Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        patch: Option<Option<A>>,
    }
    struct Present {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        present: Option<A>,
    }
    struct Flat { own: B, #[serde(flatten)] a: A }
    struct TwoFlat { #[serde(flatten)] a: A, #[serde(flatten)] b: Option<B> }
    struct Rest { a: A, #[serde(flatten)] rest: BTreeMap<String, B> }
    #[serde(from = "(A, B)", into = "(A, B)")]
    struct Converted(A, B);
    #[serde(try_from = "serde_json::Value", into = "serde_json::Value")]
    struct ViaJson(String);

    enum External { Unit, Newtype(A), Tuple(A, B), Struct { a: A }, #[serde(skip)] Skipped }
    #[serde(tag = "op", rename_all = "snake_case", rename_all_fields = "UPPERCASE")]
    enum Internal { Unit, Newtype(A), Struct { a: A, b: B }, #[serde(other)] Other }
    #[serde(tag = "t", content = "c")]
    enum Adjacent { Unit, Newtype(A), Tuple(A, B), #[serde(alias = "s")] Struct { b: B } }
    #[serde(untagged)]
    enum Untagged { First(A), Second(B) }
    #[serde(untagged)]
    enum UntaggedShapes { Unit, Struct { a: A }, Tuple(A, B), Other { b: B } }
    enum PartlyUntagged { Tagged(A), #[serde(untagged)] Other(B) }
    #[serde(untagged)]
    enum UntaggedText { Text(String), Other(A) }

    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    enum Color { Red, Green }
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    struct Id(u16);

    // These types rely on what JSON does.
    struct ParsedKeys(#[serde(deserialize_with = "parse_keys")] BTreeMap<i64, A>);
    struct PrintedKeys(#[serde(serialize_with = "print_keys")] BTreeMap<i64, A>);
    struct BytesToList(#[serde(serialize_with = "as_bytes")] Vec<u8>);
    struct Null(#[serde(with = "narrow")] Option<u128>);
    struct Wide(#[serde(deserialize_with = "narrow::wide")] Option<u128>);
}

fn parse_keys<'a, D: Deserializer<'a>>(reader: D) -> Result<BTreeMap<i64, A>, D::Error> {
    let map = BTreeMap::<String, A>::deserialize(reader)?.into_iter();
    map.map(|(key, value)| Ok((key.parse().map_err(D::Error::custom)?, value))).collect()
}

fn print_keys<S: Serializer>(map: &BTreeMap<i64, A>, writer: S) -> Result<S::Ok, S::Error> {
    writer.collect_map(map.iter().map(|(key, value)| (key.to_string(), value)))
}

fn as_bytes<S: Serializer>(bytes: &[u8], writer: S) -> Result<S::Ok, S::Error> {
    writer.serialize_bytes(bytes)
}

/// A visitor that has only the methods which `serde_json` calls.
mod narrow {
    use super::*;

    struct Narrow;

    impl Visitor<'_> for Narrow {
        type Value = Option<u128>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("null or a wide number")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_u128<E>(self, number: u128) -> Result<Self::Value, E> {
            Ok(Some(number))
        }
    }

    pub(super) fn serialize<S: Serializer>(it: &Option<u128>, out: S) -> Result<S::Ok, S::Error> {
        it.serialize(out)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(it: D) -> Result<Option<u128>, D::Error> {
        it.deserialize_any(Narrow)
    }

    pub(super) fn wide<'a, D: Deserializer<'a>>(it: D) -> Result<Option<u128>, D::Error> {
        it.deserialize_u128(Narrow)
    }
}

impl From<(A, B)> for Converted {
    fn from((a, b): (A, B)) -> Self {
        Self(a, b)
    }
}

impl From<Converted> for (A, B) {
    fn from(Converted(a, b): Converted) -> Self {
        (a, b)
    }
}

impl TryFrom<serde_json::Value> for ViaJson {
    type Error = &'static str;

    fn try_from(value: serde_json::Value) -> Result<Self, Self::Error> {
        value["text"].as_str().map(|text| Self(text.into())).ok_or("no text")
    }
}

impl From<ViaJson> for serde_json::Value {
    fn from(ViaJson(text): ViaJson) -> Self {
        json!({ "text": text })
    }
}

/// Each copy writes its items in another order.
#[derive(Serialize, Deserialize)]
struct Unordered(HashSet<u16>);

impl fmt::Debug for Unordered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        BTreeSet::from_iter(&self.0).fmt(f)
    }
}

/// Takes each type, and expressions for its values. One of them is chosen at random.
macro_rules! kinds {
    ($random:ident; $($type:ty => $($value:expr),+;)*) => {&[$(Kind {
        name: stringify!($type),
        draw: |random| {
            let values: &[fn(&mut Rng) -> $type] = &[$(|$random| { let _ = &$random; $value }),+];
            Rc::new(values[random.usize(..values.len())](random))
        },
        read: |reader| Ok(Rc::new(<$type>::deserialize(reader)?)),
    }),*]};
}

pub(super) static LEAVES: &[Kind] = kinds! { r;
    () => ();
    Unit => Unit;
    Empty => Empty {};
    bool => r.bool();
    u8 => r.u8(..3), r.u8(..);
    i8 => r.i8(..);
    u32 => r.u32(..3), r.u32(..);
    u64 => r.u64(..3), r.u64(..);
    i64 => r.i64(-2..3), r.i64(..);
    u128 => r.u128(..3), r.u128(..);
    i128 => r.i128(-2..3), r.i128(..);
    f32 => r.f32(), 1.0, f32::NAN;
    f64 => r.f64(), 0.5, -0.0, f64::INFINITY;
    char => r.char(..), 'a';
    String => text(r);
    Bytes => text(r).into(), list(r, |r| r.u8(..)).into();
    Vec<u8> => text(r).into(), vec![r.u8(..); 300];
    BytesToList => BytesToList(text(r).into());
    CString => CString::new(text(r)).unwrap();
    IpAddr => [r.u8(..); 4].into(), [r.u16(..); 8].into();
    SocketAddr => ([r.u8(..); 4], r.u16(..)).into();
    Duration => Duration::from_nanos(r.u64(..));
    Color => Color::Red, Color::Green;
    Option<u8> => None, Some(r.u8(..));
    Null => Null(None);
    Wide => Wide(Some(r.u128(..3))), Wide(Some(r.u128(..)));
    Unordered => Unordered((0..5).map(|_| r.u16(..)).collect());
    ViaJson => ViaJson(text(r));
    serde_json::Value => json!(null), json!(text(r)), json!({ text(r): [r.i8(..), null, 0.5] });
};

pub(super) static PARENTS: &[Kind] = kinds! { r;
    Option<A> => maybe(r, a);
    Option<Option<A>> => maybe(r, |r| maybe(r, a));
    Vec<A> => list(r, a);
    (A, B) => (a(r), b(r));
    Result<A, B> => Ok(a(r)), Err(b(r));
    BTreeMap<String, A> => map(r, text, a);
    BTreeMap<u8, A> => map(r, |r| r.u8(..3), a);
    BTreeMap<i128, A> => map(r, |r| r.i128(..), a);
    BTreeMap<bool, A> => map(r, Rng::bool, a);
    BTreeMap<Id, A> => map(r, |r| Id(r.u16(..3)), a);
    BTreeMap<Color, A> => map(r, |_| Color::Red, a);
    BTreeMap<IpAddr, A> => map(r, |r| [r.u8(..); 4].into(), a);
    BTreeMap<(u8, char), A> => map(r, |r| (r.u8(..), r.char(..)), a);
    ParsedKeys => ParsedKeys(map(r, |r| r.i64(-2..3), a));
    PrintedKeys => PrintedKeys(map(r, |r| r.i64(-2..3), a));
    Newtype => Newtype(a(r));
    Pair => Pair(a(r), b(r));
    Named => Named { a: a(r), b: b(r) };
    Transparent => Transparent { a: a(r) };
    Closed => Closed { first_one: a(r), other_one: maybe(r, b) };
    Renamed => Renamed { a: a(r), b: b(r) };
    Sparse => Sparse { a: maybe(r, a), list: list(r, b), _cache: (), unread: r.u8(..8) == 0 };
    Patch => Patch { patch: maybe(r, |r| maybe(r, a)) };
    Present => Present { present: maybe(r, a) };
    Flat => Flat { own: b(r), a: a(r) };
    TwoFlat => TwoFlat { a: a(r), b: maybe(r, b) };
    Rest => Rest { a: a(r), rest: map(r, text, b) };
    Converted => Converted(a(r), b(r));
    External => External::Unit, External::Newtype(a(r)), External::Tuple(a(r), b(r)),
        External::Struct { a: a(r) }, External::Skipped;
    Internal => Internal::Unit, Internal::Newtype(a(r)), Internal::Struct { a: a(r), b: b(r) },
        Internal::Other;
    Adjacent => Adjacent::Unit, Adjacent::Newtype(a(r)), Adjacent::Tuple(a(r), b(r)),
        Adjacent::Struct { b: b(r) };
    Untagged => Untagged::First(a(r)), Untagged::Second(b(r));
    UntaggedShapes => UntaggedShapes::Unit, UntaggedShapes::Struct { a: a(r) },
        UntaggedShapes::Tuple(a(r), b(r)), UntaggedShapes::Other { b: b(r) };
    PartlyUntagged => PartlyUntagged::Tagged(a(r)), PartlyUntagged::Other(b(r));
    UntaggedText => UntaggedText::Text(text(r)), UntaggedText::Other(a(r));
};

fn a(random: &mut Rng) -> A {
    Slot::draw(random)
}

fn b(random: &mut Rng) -> B {
    Slot::draw(random)
}

/// Returns a text that another type may accept too.
fn text(random: &mut Rng) -> String {
    random.choice(["", "a", "abc", "1", "Red", "Unit", "op", "10.0.0.1", "äö"]).unwrap().into()
}

fn maybe<T>(random: &mut Rng, draw: fn(&mut Rng) -> T) -> Option<T> {
    (random.u8(..3) > 0).then(|| draw(random))
}

fn list<T>(random: &mut Rng, draw: fn(&mut Rng) -> T) -> Vec<T> {
    (0..random.u8(..3)).map(|_| draw(random)).collect()
}

fn map<K: Ord, V>(r: &mut Rng, key: fn(&mut Rng) -> K, value: fn(&mut Rng) -> V) -> BTreeMap<K, V> {
    (0..r.u8(..3)).map(|_| (key(r), value(r))).collect()
}
