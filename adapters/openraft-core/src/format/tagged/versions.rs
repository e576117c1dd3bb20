//! Tests with the bytes of an earlier release, and with two versions of a type.
//!
//! The commit b50fa996 writes the bytes in this file. Never change them.

use super::fuzzing::types::present;
use super::tags::{NEEDS_STYLE, Result};
use super::tests::cause;
use super::*;
use crate::format::{Format, Serde};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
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

fn assert_reads<T: Serialize + DeserializeOwned + PartialEq + Debug>(bytes: &'static [u8], it: &T) {
    assert_eq!(&<Serde as Format<T>>::decode(bytes.into()).unwrap(), it);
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
fn the_marked_and_the_styled_bytes_of_release_0_1_6_are_read() {
    let put = Command::Put { data: Data::Blob("abc".into()), ttl: None };
    assert_reads(b"\x0f\x0d\x09\x02op\x09\x03Put\x09\x04data\x0a\x03abc\x0e", &put);
    assert_reads(b"\x0d\x09\x02op\x09\x03Put\x09\x04data\x0c\x03\x0b\x03abc\x0e\x0e", &put);
    let patch = Command::Patch { ttl: Some(None) };
    assert_reads(b"\x0f\x0d\x09\x02op\x09\x05Patch\x09\x03ttl\x02\x01\x0e", &patch);
    assert_reads(b"\x0d\x09\x02op\x09\x05Patch\x09\x03ttl\x01\x0e", &patch);
}

fn read_json(old: &Value) -> Result<Command> {
    decode(&write(old)?, DEPTH_MAX)
}

#[test]
fn the_reader_knows_a_field_that_it_does_not_write() {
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
fn the_reader_refuses_a_lost_field_beside_one_that_it_does_not_write() {
    let refusal = |old: Value| cause(&read_json(&old).unwrap_err());
    for value in [json!(null), json!(0), json!(false), json!([]), json!(5)] {
        let put = json!({"op": "Put", "value": "a", "ttl": null, "weight": value});
        assert_eq!(refusal(put), "unknown field");
        let delete = json!({"op": "Delete", "retry": {"count": 3, "pause": value}});
        assert_eq!(refusal(delete), "unknown field");
        // The first item knows `ttl`. It leaves that field out, or adds it.
        for first in [json!({"op": "Put", "data": "a", "ttl": null}), json!({"op": "Expire"})] {
            let all = json!([first, {"op": "Delete", "ttl": value}]);
            assert_eq!(refusal(json!({"op": "Batch", "all": all})), "unknown field");
        }
    }
}

/// Reads the bytes of another version of `T`, and returns the error.
fn refusal<T: Serialize + DeserializeOwned>(old: &Value) -> Option<String> {
    Serde::load::<T>(&Serde::save(old).unwrap()).err().map(|it| cause(&it))
}

#[derive(Serialize, Deserialize)]
struct Source {
    key: String,
    ttl: Option<u32>,
}

#[derive(Serialize, Deserialize)]
struct Target {
    key: String,
}

#[test]
fn a_field_of_one_type_does_not_answer_for_another_type() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Find {
        ById { key: u64, ttl: u32 },
        ByName { key: String },
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "op")]
    enum Renamed {
        #[serde(alias = "Put")]
        Set { ttl: u32 },
        #[serde(alias = "Delete")]
        Remove {},
    }
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Lists {
        Sources(Vec<Source>),
        Targets(Vec<Target>),
    }
    let unknown = Some("unknown field".to_owned());
    let item = json!({"key": "a", "ttl": 9});
    for first in [item.clone(), json!({"key": "a"})] {
        assert_eq!(refusal::<(Source, Target)>(&json!([first, item])), unknown);
    }
    for len in [1, 100] {
        let list = |usual: &Value, last: &Value| {
            Value::from_iter(vec![usual; len].into_iter().chain([last]).cloned())
        };
        assert_eq!(refusal::<Vec<Find>>(&list(&json!({"key": 1, "ttl": 9}), &item)), unknown);
        let [put, delete] = ["Put", "Delete"].map(|op| json!({"op": op, "ttl": 9}));
        assert_eq!(refusal::<Vec<Renamed>>(&list(&put, &delete)), unknown);
        assert_eq!(refusal::<Lists>(&list(&item, &json!({"key": "a", "ttl": "long"}))), unknown);
    }
}

#[test]
fn the_reader_probes_each_item_of_long_collections() {
    type State = (Vec<Command>, BTreeMap<String, Vec<(u32, Command)>>, Vec<Command>);
    let put = |at: u32| json!({"op": "Put", "value": at.to_string(), "ttl": null});
    let list = Value::from_iter((0..300).map(put));
    let pairs =
        |at: u32| (at.to_string(), Value::from_iter((0..20).map(|it| json!([it, put(it)]))));
    let state = json!([list, Value::from_iter((0..20).map(pairs)), list]);
    assert_eq!(refusal::<State>(&state), None);
    for path in ["/0/0", "/1/7/19/1", "/2/299"] {
        let mut state = state.clone();
        *state.pointer_mut(path).unwrap() = json!({"op": "Delete", "ttl": null});
        assert_eq!(refusal::<State>(&state).unwrap(), "unknown field");
    }
}

#[test]
fn an_untagged_variant_may_begin_to_skip_a_field() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Bare {
        Put {
            key: String,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            ttl: Option<u32>,
        },
        Get {
            key: String,
        },
    }
    assert_eq!(refusal::<[Bare; 1]>(&json!([{"key": "a", "ttl": null}])), None);
    let lost = refusal::<[Bare; 1]>(&json!([{"key": "a", "ttl": "long"}]));
    assert_eq!(lost.unwrap(), "unknown field");
}

#[test]
fn the_probes_of_a_tree_end_early() {
    let leaf = json!({"op": "Put", "data": "a", "ttl": null});
    let tree = (0..2).fold(leaf, |it, _| json!({"op": "Batch", "all": vec![it; 16]}));
    assert!(refusal::<Command>(&tree).unwrap().starts_with("cannot tell whether a field"));
}

#[test]
fn a_style_never_loses_what_the_plain_reading_has_loaded() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Numbers {
        List(Vec<u32>),
        Blob(Bytes),
    }
    let blob = || Data::Blob("abc".into());
    let state = (blob(), blob(), Numbers::Blob("abc".into()));
    let loaded: (Data, Data, Numbers) = Serde::load(&Serde::save(&state).unwrap()).unwrap();
    assert_eq!(loaded.2, state.2);
    assert!(Serde::save_checked(&state).unwrap_err().to_string().contains("as another value"));
}

#[test]
fn a_checked_save_refuses_a_state_that_cannot_be_loaded() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "op")]
    enum Plain {
        Set { ttl: Option<Option<u32>> },
    }
    let state = (Command::Patch { ttl: Some(None) }, Plain::Set { ttl: Some(None) });
    assert_eq!(Serde::save_checked(&state.0).unwrap(), Serde::save(&state.0).unwrap());
    assert_eq!(Serde::save_checked(&state.1).unwrap(), Serde::save(&state.1).unwrap());
    assert!(Serde::save_checked(&state).unwrap_err().to_string().contains("cannot read it again"));
}

#[test]
fn a_deep_value_is_read_with_and_without_the_mark() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Link(Option<Box<Self>>);
    for depth in [127, 128, 200] {
        let chain = (0..depth).fold(Link(None), |it, _| Link(Some(Box::new(it))));
        for bytes in [check(&chain).unwrap().0, encode(&chain).unwrap()] {
            assert_eq!(
                decode::<Link>(&[&[NEEDS_STYLE], &bytes[..]].concat(), DEPTH_MAX).unwrap(),
                chain
            );
            assert_eq!(decode::<Link>(&bytes, DEPTH_MAX).unwrap(), chain);
        }
    }
}
