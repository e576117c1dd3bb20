//! The history of client operations on a map of registers, for [`linearize`](crate::linearize).

use std::fmt;

/// One operation of one client, on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    pub client: u32,
    pub key: u32,
    pub action: Action,
    /// When the client sent the request.
    pub called: u64,
    /// When the client got the answer. `None` for a write with an unknown outcome: it may take
    /// effect at any time after the call, or never.
    pub returned: Option<u64>,
}

/// An operation and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wrote this value. No other operation on the key writes the same value.
    Put(u64),
    Delete,
    /// Read this value, or found none. Reads without an answer do not belong in a history.
    Read(Option<u64>),
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, key, action, called, returned } = self;
        write!(f, "client {client}, key {key}, {called}..")?;
        match returned {
            Some(returned) => write!(f, "{returned}: ")?,
            None => write!(f, "?: ")?,
        }
        match action {
            Action::Put(value) => write!(f, "put {value}"),
            Action::Delete => write!(f, "delete"),
            Action::Read(Some(value)) => write!(f, "read {value}"),
            Action::Read(None) => write!(f, "read nothing"),
        }
    }
}
