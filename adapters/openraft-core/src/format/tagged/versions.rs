//! Tests with the bytes of the first release, and with two versions of a type.
//!
//! The commit b50fa996 writes the bytes in this file. Never change them.

use super::tests::read;
use super::*;
use crate::{Format, Serde, Strict};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Data {
    Text(String),
    Blob(Bytes),
}

/// The second version. The first one had no `skip_serializing_if` but that of `Patch`, and no `alias`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op")]
enum Command {
    Put {
        #[serde(alias = "value")]
        data: Data,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl: Option<u32>,
    },
    Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        ttl: Option<Option<u32>>,
    },
    Delete {
        #[serde(flatten)]
        options: Options,
    },
    Expire {
        ttl: Option<u32>,
    },
    Batch {
        all: Vec<Self>,
    },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Options {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(default, skip_serializing_if = "Retry::is_usual")]
    retry: Retry,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Retry {
    count: u8,
}

impl Default for Retry {
    fn default() -> Self {
        Self { count: 3 }
    }
}

impl Retry {
    fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

fn present<'a, D: Deserializer<'a>>(reader: D) -> Result<Option<Option<u32>>, D::Error> {
    Option::deserialize(reader).map(Some)
}

fn assert_reads<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &'static [u8], it: &T) {
    assert_eq!(&<Serde as Format<T>>::decode(bytes.into()).unwrap(), it);
    assert_eq!(&<Strict<Serde> as Format<T>>::decode(bytes.into()).unwrap(), it);
    assert_eq!(&Serde::load::<T>(bytes).unwrap(), it);
}

#[test]
fn the_bytes_of_each_tag_stay() {
    const BYTES: &[u8] = b"\x0c\x0b\x00\x02\x01\x04\x05\xac\x02\x06\x01\x07\x00\x00\x00\x3f\
        \x08\x00\x00\x00\x00\x00\x00\xf0\x7f\x09\x01a\x0a\x02bc\x0c\x02\x0b\x02\x07\x08\x0e\
        \x0d\x03\x0d\x09\x02Ok\x01\x0e\x0e\x0e";
    let map = BTreeMap::from([(false, Ok::<_, ()>(None::<u8>))]);
    let (some, bytes, list) = (Some(None::<u8>), Bytes::from("bc"), vec![7u8, 8]);
    let value = ((), some, true, 300, -2, 0.5f32, f64::INFINITY, 'a', bytes, list, map);
    assert_reads(BYTES, &value);
    assert_eq!(Serde::encode(&value).unwrap(), BYTES);
    assert_eq!(Serde::save(&value).unwrap(), BYTES);
}

#[test]
fn an_old_log_has_the_commands_that_its_leader_applied() {
    assert_reads(b"\x0a\x03abc", &Data::Blob("abc".into()));
    assert_reads(
        b"\x0d\x09\x02op\x09\x05Patch\x09\x03ttl\x02\x01\x0e",
        &Command::Patch { ttl: Some(None) },
    );
    assert_reads(
        b"\x0d\x09\x02op\x09\x03Put\x09\x05value\x0a\x03abc\x09\x03ttl\x01\x0e",
        &Command::Put { data: Data::Blob("abc".into()), ttl: None },
    );
}

#[test]
fn an_old_follower_reads_a_command_that_an_old_leader_must_refuse() {
    let put = Command::Put { data: Data::Blob("abc".into()), ttl: None };
    for command in [put, Command::Patch { ttl: Some(None) }] {
        assert_eq!(read::<Command>(&Serde::encode(&command).unwrap()).unwrap(), command);
        read::<Command>(&check(&command).unwrap().0).unwrap_err();
    }
}

fn read_json(old: &Value) -> Result<Command> {
    read_strictly(&write(old)?, DEPTH_MAX)
}

#[test]
fn a_strict_reader_knows_a_field_that_it_does_not_write() {
    let put = json!({"op": "Put", "value": "a", "ttl": null});
    let delete = json!({"op": "Delete", "tags": [], "retry": {"count": 3}});
    // One probe for each item would exceed the limits.
    let item = |at: u32| json!({"op": "Put", "value": at.to_string(), "ttl": null});
    let batch = json!({"op": "Batch", "all": Vec::from_iter((0..3000).map(item))});
    for old in [put, delete, batch] {
        assert_eq!(read_json(&old).unwrap(), Command::deserialize(&old).unwrap());
    }
}

#[test]
fn a_strict_reader_refuses_a_lost_field_beside_one_that_it_does_not_write() {
    let refusal = |old: Value| read_json(&old).unwrap_err().to_string();
    for value in [json!(null), json!(0), json!(false), json!([]), json!(5)] {
        let put = json!({"op": "Put", "value": "a", "ttl": null, "weight": value});
        assert_eq!(refusal(put), "unknown field `weight`");
        let delete = json!({"op": "Delete", "retry": {"count": 3, "pause": value}});
        assert_eq!(refusal(delete), "unknown field `pause`");
        // The first item knows `ttl`. It leaves that field out, or adds it.
        for first in [json!({"op": "Put", "data": "a", "ttl": null}), json!({"op": "Expire"})] {
            let all = json!([first, {"op": "Delete", "ttl": value}]);
            assert_eq!(refusal(json!({"op": "Batch", "all": all})), "unknown field `ttl`");
        }
    }
}
