//! The state of the tests, and its commands.

use crate::adapter::{Format, Serde};
use raftwire_services::State;
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub(crate) struct Pairs {
    pub(crate) pairs: BTreeMap<String, String>,
}

impl State for Pairs {
    fn to_snapshot(&self) -> Vec<u8> {
        Serde::encode(&self.pairs).unwrap().into()
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.pairs = Serde::decode(snapshot.to_vec().into()).unwrap();
    }
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Command {
    Put {
        key: String,
        value: String,
    },
    Delete(String),
    /// Appends "!" or the suffix to all values. An old node lacks the field.
    Append {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        suffix: Option<String>,
    },
    /// An old node lacks this variant.
    Clear,
    /// Stores the `Debug` text of the value, at the key "shown".
    Show(Odd),
    /// The response lists the old values. Each has "=" before it, and commas separate them.
    Many(Vec<Self>),
}

/// Values that are hard for a format.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(tag = "op")]
pub(crate) enum Odd {
    Set {
        value: Value,
    },
    Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        ttl: Option<Option<u32>>,
    },
    /// serde cannot read such a number in a tagged enum.
    Wide {
        number: u128,
    },
    Local {
        #[serde(skip)]
        is_marked: bool,
    },
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Text(String),
    Blob(bytes::Bytes),
    Small(u32),
    /// A small number arrives as `Small`.
    Large(u64),
}

fn present<'a, D: serde::Deserializer<'a>>(reader: D) -> Result<Option<Option<u32>>, D::Error> {
    serde::Deserialize::deserialize(reader).map(Some)
}

impl Command {
    /// Returns the old value.
    pub(crate) fn apply(self, pairs: &mut BTreeMap<String, String>) -> Option<String> {
        match self {
            Self::Put { key, value } => return pairs.insert(key, value),
            Self::Delete(key) => return pairs.remove(&key),
            Self::Append { suffix } => {
                let suffix = suffix.as_deref().unwrap_or("!");
                pairs.values_mut().for_each(|value| value.push_str(suffix));
            }
            Self::Many(all) => {
                let old = all.into_iter().map(|it| it.apply(pairs).map(|old| format!("={old}")));
                return Some(Vec::from_iter(old.map(Option::unwrap_or_default)).join(","));
            }
            Self::Clear => pairs.clear(),
            Self::Show(odd) => return pairs.insert("shown".into(), format!("{odd:?}")),
        }
        None
    }
}
