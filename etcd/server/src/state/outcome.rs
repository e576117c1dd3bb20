//! What an entry means for the client that waits for it.

#![expect(unnameable_types, reason = "`StateMachine` exposes it, but no other crate reads it")]

use crate::error::Error;
use raftwire_mvcc::messages::{DeleteRangeResponse, PutResponse, TxnResponse};
use raftwire_v2::Event;
use std::sync::Arc;

/// The result of an entry.
pub(crate) type Outcome = Result<Reply, Error>;

/// What an entry has done.
#[derive(Debug)]
pub enum Reply {
    /// A value was put.
    Put(PutResponse),
    /// Keys were deleted.
    DeleteRange(DeleteRangeResponse),
    /// A transaction was executed.
    Txn(TxnResponse),
    /// A lease was granted.
    LeaseGranted {
        /// The time to live in seconds.
        ttl: i64,
    },
    /// The answer of the v2 store. Its errors have a form of their own, and only the v2 API shows them.
    V2(Result<Arc<Event>, raftwire_v2::Error>),
    /// Anything else was done.
    Done {
        /// The revision of the store afterwards.
        revision: i64,
    },
}
