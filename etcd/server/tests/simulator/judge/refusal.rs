//! The errors of etcd's API that the checks tell apart.
//!
//! Their texts are part of the protocol, because etcd's clients compare them. A member that changes one breaks
//! `Promise::RightError`.

use tonic::{Code, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseNotFound,
    NoSpace,
    TooLarge,
    PermissionDenied,
    WrongPassword,
    InvalidToken,
    NoToken,
    ChangedUsers,
    /// The caller has no key in the queue of a lock or an election.
    NotQueued,
    Learner,
    Busy,
}

const TEXTS: [(&str, Refusal); 16] = [
    ("mvcc: required revision has been compacted", Refusal::Compacted),
    ("mvcc: required revision is a future revision", Refusal::FutureRevision),
    ("etcdserver: key not found", Refusal::KeyNotFound),
    ("etcdserver: requested lease not found", Refusal::LeaseNotFound),
    ("mvcc: database space exceeded", Refusal::NoSpace),
    ("etcdserver: request is too large", Refusal::TooLarge),
    ("etcdserver: permission denied", Refusal::PermissionDenied),
    ("authentication failed, invalid user ID or password", Refusal::WrongPassword),
    ("etcdserver: invalid auth token", Refusal::InvalidToken),
    ("etcdserver: user name is empty", Refusal::NoToken),
    ("etcdserver: revision of auth store is old", Refusal::ChangedUsers),
    ("mutex: session is expired", Refusal::NotQueued),
    ("election: not leader", Refusal::NotQueued),
    ("election: no leader", Refusal::NotQueued),
    ("etcdserver: rpc not supported for learner", Refusal::Learner),
    ("etcdserver: too many requests", Refusal::Busy),
];

impl Refusal {
    /// The reason of a canceled watch has a prefix, so only the end of the text counts.
    pub(crate) fn of(error: &Status) -> Option<Self> {
        TEXTS.iter().find(|(text, _)| error.message().ends_with(text)).map(|it| it.1)
    }

    pub(crate) fn is(self, error: &Status) -> bool {
        Self::of(error) == Some(self)
    }
}

/// Returns whether any call may get this error. `Client` checks that only a member with a bad disk reports an internal one.
pub(crate) fn is_common(error: &Status) -> bool {
    use Refusal::*;
    matches!(
        error.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Internal | Code::DataLoss
    ) || matches!(Refusal::of(error), Some(InvalidToken | ChangedUsers | Learner | Busy))
}
