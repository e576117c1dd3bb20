//! The errors of the store.
//!
//! | error | what to do |
//! |---|---|
//! | [`Error::Invalid`] | Stop the member. Its database is damaged. |
//! | [`Error::Database`], [`Error::Failed`] | Stop the member. The cause may be damage, or an I/O error such as a full disk. |
//! | [`Error::Replaced`] | Execute the request again. |
//! | [`Error::TooLong`] | Execute the request again with a higher limit or none, on a thread that may block. |
//! | all others | Answer the client with the error. Nothing was changed. |

use thiserror::Error;

/// Why the store cannot execute a request.
///
/// The texts of the errors that concern clients are etcd's.
#[derive(Debug, Error)]
pub enum Error {
    /// The revision is lower than that of the last compaction.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision is higher than that of the store.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// The key whose value or lease the client wants to keep does not exist.
    #[error("etcdserver: key not found")]
    KeyNotFound,
    /// The request has no key.
    #[error("etcdserver: key is not provided")]
    KeyNotProvided,
    /// The request has a value, but is to keep the old one.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// The request has a lease, but is to keep the old one.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// The order of the response is unknown.
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    /// The transaction is too large.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOperations,
    /// The transaction may change a key twice.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// The lease does not exist.
    #[error("lease not found")]
    LeaseNotFound,
    /// There is a lease with this id already.
    #[error("lease already exists")]
    LeaseExists,
    /// The time to live is longer than 9,000,000,000 seconds.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// This member is not the leader, which alone renews leases.
    #[error("not a primary lessor")]
    NotPrimary,
    /// The lease has expired. The leader is about to revoke it.
    #[error("lease expired and is being revoked")]
    LeaseExpired,
    /// The database cannot be read or written.
    ///
    /// The file is damaged if the cause is `InvalidPage`, `NotADatabase`, or `Io` with the kind `UnexpectedEof`.
    #[error(transparent)]
    Database(#[from] raftwire_bolt::Error),
    /// A leader sent a new database while the request was executed. Execute it again.
    #[error("the database was replaced; try again")]
    Replaced,
    /// The request reads more than the limit. Execute it with a higher limit or none, on a thread that may block.
    #[error("the range is too long to be read at once")]
    TooLong,
    /// The store has failed. The string describes the cause.
    ///
    /// After an incomplete change or commit, all later changes and commits return this error.
    #[error("the store has failed: {0}")]
    Failed(String),
    /// A row of the database is not valid.
    #[error("invalid row in bucket {bucket}: {reason} (key {key:02x?})")]
    Invalid {
        /// The bucket of the row.
        bucket: &'static str,
        /// The key of the row.
        key: Vec<u8>,
        /// What is wrong.
        reason: &'static str,
    },
}

impl Error {
    /// Returns whether a reader gave up because it must not wait for the disk.
    pub(crate) fn is_miss(&self) -> bool {
        matches!(self, Self::Database(raftwire_bolt::Error::NotCached))
    }
}

/// Turns a [miss](Error::is_miss) into `None`. No caller of the store sees it as an error.
pub(crate) fn unless_missed<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_miss() => Ok(None),
        result => result.map(Some),
    }
}
