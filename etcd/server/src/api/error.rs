//! The errors of the API, with etcd's codes and texts. Clients compare both.

use raftwire_consensus::{ChangeRefused, ProposeError, ReadError};
use raftwire_mvcc::Error;
use thiserror::Error;
use tonic::{Code, Status};

/// Why a request has no answer.
#[derive(Debug, Error)]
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

impl ApiError {
    /// The log gave the reply of another request. This would be a defect.
    pub(super) const UNEXPECTED: Self = Self::Other(Code::Internal, "etcdserver: unexpected reply");
}

impl From<ChangeRefused> for ApiError {
    fn from(refused: ChangeRefused) -> Self {
        ProposeError::Refused(refused).into()
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let (code, text) = match &error {
            ApiError::Store(error) => return store_status(error),
            ApiError::NotLeader | ApiError::LearnerBehind => {
                return Self::failed_precondition(error.to_string());
            }
            ApiError::Propose(ProposeError::Dropped) => {
                (Code::Unavailable, "etcdserver: no leader")
            }
            // etcd sends this code by mistake, and clients expect it.
            ApiError::Propose(ProposeError::TooManyRequests) => {
                (Code::Unknown, "etcdserver: too many requests")
            }
            ApiError::Propose(ProposeError::TooLarge { .. }) => {
                (Code::InvalidArgument, "etcdserver: request is too large")
            }
            ApiError::Propose(ProposeError::Refused(refused)) => refused_text(refused),
            ApiError::Propose(ProposeError::Timeout) | ApiError::Read(ReadError::Timeout) => {
                (Code::Unavailable, "etcdserver: request timed out")
            }
            ApiError::Propose(ProposeError::Stopped) | ApiError::Read(ReadError::Stopped) => {
                (Code::Unavailable, "etcdserver: server stopped")
            }
            ApiError::Other(code, text) => (*code, *text),
        };
        Self::new(code, text)
    }
}

fn store_status(error: &Error) -> Status {
    let code = match error {
        Error::Compacted | Error::FutureRevision | Error::LeaseTtlTooLarge => Code::OutOfRange,
        Error::KeyNotFound
        | Error::KeyNotProvided
        | Error::ValueProvided
        | Error::LeaseProvided
        | Error::InvalidSortOption
        | Error::TooManyOperations
        | Error::DuplicateKey => Code::InvalidArgument,
        Error::LeaseNotFound => {
            return Status::not_found("etcdserver: requested lease not found");
        }
        Error::LeaseExists => Code::FailedPrecondition,
        Error::NotPrimary | Error::LeaseExpired | Error::Replaced => Code::Unavailable,
        Error::TooLong => return Status::resource_exhausted("etcdserver: too many requests"),
        Error::Database(_) | Error::Failed(_) | Error::Invalid { .. } => Code::Internal,
    };
    let text = error.to_string();
    let prefix = if text.starts_with("etcdserver: ") { "" } else { "etcdserver: " };
    Status::new(code, format!("{prefix}{text}"))
}

fn refused_text(refused: &ChangeRefused) -> (Code, &'static str) {
    match refused {
        ChangeRefused::Exists(_) => {
            (Code::FailedPrecondition, "etcdserver: member ID already exist")
        }
        ChangeRefused::Removed(_) | ChangeRefused::Unknown(_) => {
            (Code::NotFound, "etcdserver: member not found")
        }
        ChangeRefused::UrlTaken(_) => {
            (Code::FailedPrecondition, "etcdserver: Peer URLs already exists")
        }
        ChangeRefused::NotLearner(_) => {
            (Code::FailedPrecondition, "etcdserver: can only promote a learner member")
        }
        ChangeRefused::Pending | ChangeRefused::TooMany | ChangeRefused::Impossible => {
            (Code::Unavailable, "etcdserver: unhealthy cluster")
        }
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
