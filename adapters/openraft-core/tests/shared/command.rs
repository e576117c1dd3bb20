//! The commands of the tests' state machines. Each adapter's `store` includes this module.

#![allow(unreachable_pub, reason = "the documentation uses the module too")]

use std::collections::BTreeMap;

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub enum Command {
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
}

impl Command {
    /// Returns the old value.
    pub fn apply(self, pairs: &mut BTreeMap<String, String>) -> Option<String> {
        match self {
            Self::Put { key, value } => return pairs.insert(key, value),
            Self::Delete(key) => return pairs.remove(&key),
            Self::Append { suffix } => {
                let suffix = suffix.as_deref().unwrap_or("!");
                pairs.values_mut().for_each(|value| value.push_str(suffix));
            }
            Self::Clear => pairs.clear(),
        }
        None
    }
}
