//! The public form of an [`Outcome`]. No other file converts to it or back.
//!
//! [`Applied`] and its enums cannot get new fields or variants. So this file wraps a refusal by the rules,
//! and an answer of the v2 store, in an I/O error.

use crate::error::Error;
use crate::state::{Outcome, Refusal, Reply, Success};
use prost::Message;
use raftwire_bolt::Error::Io;
use raftwire_mvcc::Error::Database;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::PutResponse;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// The result of a request.
#[derive(Debug)]
pub struct Applied {
    /// The index of its entry.
    pub index: u64,
    /// The reply, or why the request changed nothing. If an alarm or a missing right has refused the request,
    /// the error is `Database`, with an I/O error of the kind `PermissionDenied` that has etcd's text.
    pub reply: Result<Reply, raftwire_mvcc::Error>,
}

#[derive(Debug, thiserror::Error)]
enum Wrapped {
    #[error(transparent)]
    Rule(Error),
    #[error("the result of a request of the v2 API")]
    V2(Result<Arc<raftwire_v2::Event>, raftwire_v2::Error>),
}

impl Applied {
    pub(super) fn new(index: u64, outcome: Outcome) -> Self {
        let wrap = |kind, inner: Wrapped| Err(Database(Io(io::Error::new(kind, inner))));
        let reply = match outcome {
            Ok(Success::V3(reply)) => Ok(reply),
            Ok(Success::V2(answer)) => wrap(ErrorKind::Other, Wrapped::V2(answer)),
            Err(Refusal::Store(error)) => Err(error),
            Err(Refusal::Rule(error)) => wrap(ErrorKind::PermissionDenied, Wrapped::Rule(error)),
        };
        Self { index, reply }
    }

    pub(super) fn into_outcome(self) -> Outcome {
        match self.reply {
            Ok(reply) => Ok(Success::V3(reply)),
            Err(Database(Io(error))) => match error.downcast() {
                Ok(Wrapped::V2(answer)) => Ok(Success::V2(answer)),
                Ok(Wrapped::Rule(error)) => Err(Refusal::Rule(error)),
                Err(other) => Err(Refusal::Store(Database(Io(other)))),
            },
            Err(error) => Err(Refusal::Store(error)),
        }
    }

    /// Returns how often the key of a put was put since it was created, if the request asked for
    /// the previous pair. Returns 0 for other requests.
    #[must_use]
    pub fn version(&self) -> u64 {
        let Ok(Reply::Put(PutResponse { prev_kv, .. })) = &self.reply else { return 0 };
        let previous = prev_kv.clone().and_then(|pair| KeyValue::decode(pair).ok());
        1 + previous.map_or(0, |pair| pair.version.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_documented_form_and_comes_back() {
        let applied = Applied::new(1, Err(Refusal::Rule(Error::NoSpace)));
        let Err(Database(Io(error))) = &applied.reply else { panic!("{applied:?}") };
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        assert_eq!(error.to_string(), "etcdserver: mvcc: database space exceeded");
        assert!(matches!(applied.into_outcome(), Err(Refusal::Rule(Error::NoSpace))));
    }
}
