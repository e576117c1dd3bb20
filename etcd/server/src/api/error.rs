//! The error type of release 0.1.0.

#![expect(deprecated, reason = "the type stays")]

use crate::client::status;
use raftwire_consensus::{ChangeRefused, ProposeError, ReadError};
use raftwire_mvcc::Error;
use thiserror::Error;
use tonic::{Code, Status};

/// Why a request has no answer.
#[derive(Debug, Error)]
#[deprecated(note = "no function returns it. Clients get a `tonic::Status`")]
pub enum ApiError {
    /// The store refuses the request.
    #[error(transparent)]
    Store(#[from] Error),
    /// The request did not pass through the log.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The state could not be confirmed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Only the leader can answer the request.
    #[error("etcdserver: not leader")]
    NotLeader,
    /// The learner lacks too many entries to get a vote.
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerBehind,
    /// Another error of etcd's API.
    #[error("{1}")]
    Other(Code, &'static str),
}

impl From<ChangeRefused> for ApiError {
    fn from(refused: ChangeRefused) -> Self {
        ProposeError::Refused(refused).into()
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        status(&match error {
            ApiError::Store(error) => error.into(),
            ApiError::Propose(error) => error.into(),
            ApiError::Read(error) => error.into(),
            ApiError::NotLeader => crate::error::Error::NotLeader,
            ApiError::LearnerBehind => crate::error::Error::LearnerBehind,
            ApiError::Other(code, text) => return Self::new(code, text),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_etcd() {
        let text = |error: Error| Status::from(ApiError::from(error)).message().to_owned();
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!(text(Error::Compacted), compacted);
        assert_eq!(text(Error::KeyNotProvided), "etcdserver: key is not provided");
        assert_eq!(text(Error::LeaseTtlTooLarge), "etcdserver: too large lease TTL");
    }
}
