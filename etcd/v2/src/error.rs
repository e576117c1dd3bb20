//! The errors of the v2 API, with etcd's codes and texts. Clients compare both.

use crate::{KEYS, json};

/// The kind of an [`Error`]. Its number is the field `errorCode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Code {
    /// A name in the path does not exist.
    #[error("Key not found")]
    KeyNotFound = 100,
    /// The key has another value or index than the request expects.
    #[error("Compare failed")]
    CompareFailed = 101,
    /// The path names a directory.
    #[error("Not a file")]
    NotFile = 102,
    /// The path leads through a key.
    #[error("Not a directory")]
    NotDirectory = 104,
    /// The request expects that the path does not exist.
    #[error("Key already exists")]
    Exists = 105,
    /// The path names one of the fixed directories.
    #[error("Root is read only")]
    ReadOnly = 107,
    /// Only a recursive request deletes a directory with contents.
    #[error("Directory not empty")]
    NotEmpty = 108,
    /// The caller lacks the right.
    #[error("The request requires user authentication")]
    Unauthorized = 110,
    /// `prevValue` is empty.
    #[error("PrevValue is Required in POST form")]
    PrevValueRequired = 201,
    /// `ttl` is invalid.
    #[error("The given TTL in POST form is not a number")]
    InvalidTtl = 202,
    /// `prevIndex` or `waitIndex` is invalid.
    #[error("The given index in POST form is not a number")]
    InvalidIndex = 203,
    /// A switch is invalid.
    #[error("Invalid field")]
    InvalidField = 209,
    /// The query or the body cannot be decoded.
    #[error("Invalid POST form")]
    InvalidForm = 210,
    /// A refresh has a value.
    #[error("Value provided on refresh")]
    RefreshValue = 211,
    /// A refresh has no TTL.
    #[error("A TTL must be provided on refresh")]
    RefreshTtlRequired = 212,
    /// The member has failed, for example with a timeout.
    #[error("Raft Internal Error")]
    Internal = 300,
    /// The history no longer has the event.
    #[error("The event in requested index is outdated and cleared")]
    Cleared = 401,
}

/// Why a request has changed or found nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code} ({})", String::from_utf8_lossy(.cause))]
pub struct Error {
    /// The kind of the error.
    pub code: Code,
    /// The path or the values that caused it.
    pub cause: Vec<u8>,
    /// The index of the store, or 0 if the request has not reached the store.
    pub index: u64,
}

impl Error {
    /// Returns an error that did not come from the store.
    pub fn new(code: Code, cause: impl Into<Vec<u8>>) -> Self {
        Self { code, cause: cause.into(), index: 0 }
    }

    /// Returns the status of HTTP.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self.code {
            Code::Unauthorized => 401,
            Code::NotFile | Code::NotEmpty => 403,
            Code::KeyNotFound => 404,
            Code::CompareFailed | Code::Exists => 412,
            Code::Internal => 500,
            _ => 400,
        }
    }

    /// Returns the line of JSON for a client.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        let (mut out, code) = (Vec::new(), self.code);
        json::plain(&mut out, format_args!(r#"{{"errorCode":{},"message":"{code}""#, code as u16));
        let cause = self.cause.strip_prefix(KEYS.as_bytes()).unwrap_or(&self.cause);
        if !cause.is_empty() {
            json::text(json::field(&mut out, "cause"), cause);
        }
        json::plain(json::field(&mut out, "index"), self.index);
        out.extend(b"}\n");
        out
    }
}
