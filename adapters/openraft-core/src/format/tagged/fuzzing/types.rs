//! The types that the fuzz target decodes.

use crate::format::tagged::read::RAW_JSON;
use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A type with the attributes that are hard for a format.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Command {
    Unit,
    Scalars(i128, f32, char, Vec<u8>),
    Wide(u128),
    Keys(BTreeMap<Option<i8>, Option<Option<()>>>),
    Many(Vec<Option<Self>>),
    Json(serde_json::Value),
    Tagged(Tagged),
    Adjacent(Adjacent),
    Flat {
        #[serde(alias = "k", default, skip_serializing_if = "String::is_empty")]
        key: String,
        #[serde(flatten)]
        rest: BTreeMap<String, Untagged>,
    },
    Grant {
        roles: BTreeMap<Id, Role>,
        owners: BTreeMap<Role, Id>,
        #[serde(deserialize_with = "like_raw_json")]
        note: BTreeMap<String, String>,
    },
}

#[derive(Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Id(pub(super) u64);

#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Reader,
    Writer,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "op")]
pub(super) enum Tagged {
    Set {
        value: Untagged,
    },
    Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        ttl: Option<Option<u32>>,
    },
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(tag = "t", content = "c", deny_unknown_fields)]
pub(super) enum Adjacent {
    Empty,
    Pair(bool, Option<u8>),
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    Number(i64),
    Text(String),
    Blob(Bytes),
    Record { id: u16 },
}

/// Adds the outer `Some` for a field that is present.
pub(in crate::format) fn present<'a, D: Deserializer<'a>, T: Deserialize<'a>>(
    reader: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(reader).map(Some)
}

/// Reads a map with the same calls as `serde_json::value::RawValue`. That type would need another feature of `serde_json`.
pub(in crate::format) fn like_raw_json<'a, D: Deserializer<'a>>(
    reader: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    struct MapVisitor;
    impl<'a> Visitor<'a> for MapVisitor {
        type Value = BTreeMap<String, String>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<A: MapAccess<'a>>(self, map: A) -> Result<Self::Value, A::Error> {
            Deserialize::deserialize(MapAccessDeserializer::new(map))
        }
    }
    reader.deserialize_newtype_struct(RAW_JSON, MapVisitor)
}
