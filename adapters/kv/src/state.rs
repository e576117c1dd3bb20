//! The application: its commands, and the state that they change.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Delete { key: String },
}

/// The value that the key had before.
pub type Response = Option<String>;

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub pairs: BTreeMap<String, String>,
}

impl State {
    pub fn apply(&mut self, command: Command) -> Response {
        match command {
            Command::Put { key, value } => self.pairs.insert(key, value),
            Command::Delete { key } => self.pairs.remove(&key),
        }
    }
}

// openraft 0.10 writes this text into its log lines, so it has no keys or values.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Put { .. } => "put",
            Self::Delete { .. } => "delete",
        })
    }
}
