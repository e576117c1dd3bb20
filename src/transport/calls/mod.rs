//! Calls between members: a request and its answer. `docs/wire.md` describes the frames.
//!
//! ```text
//! Transport::call ──▶ CallLink ──▶ caller ══ the connection that the caller dials ══▶ callee ──▶ a task for each handler
//!                              Outbox ─────────────── requests ─────────────────▶ Inbox
//!                              Inbox  ◀────────────── answers ─────────────────── Outbox
//! ```
//!
//! All calls to a peer share one connection, which carries no raft message. Both ends always read. So a cancellation
//! arrives however busy the callee is, and the caller holds back what the callee has no [`Room`] for.
//!
//! Raft's messages never take this connection. `call_tasks/caller.rs` and `call_tasks/callee.rs` have the tasks of both ends.

pub(crate) mod duplex;
pub(crate) mod frame;
pub(crate) mod handlers;
pub(crate) mod inbox;
pub(crate) mod link;
pub(crate) mod ordered;
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
pub(crate) mod outbox;
pub(crate) mod replies;
#[allow(clippy::indexing_slicing, reason = "the array has a place for each lane")]
pub(crate) mod room;

pub use handlers::Call;
pub(crate) use handlers::CallHandlers;
pub(crate) use room::Room;

use link::CallLink;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Semaphore;

/// How many connections with calls from one peer cannot be evicted: the current one, and one that is about to end.
const PROTECTED_MAX: usize = 2;

/// The calls to and from one peer.
#[derive(Debug)]
pub(crate) struct PeerCalls {
    /// The last connection that this member has dialed for calls.
    pub(crate) link: Mutex<Option<Arc<CallLink>>>,
    /// All connections that this member has dialed for calls, and that may still have some.
    pub(crate) links: Mutex<Vec<Weak<CallLink>>>,
    /// The number of the peer's newest connection that has carried an ordered call.
    ///
    /// A handler runs under this lock, so that an older connection cannot pass on calls after a newer one.
    pub(crate) newest_ordered: Mutex<u64>,
    /// How many calls the peer has answered.
    pub(crate) answered: AtomicU64,
    /// The memory for calls from the peer.
    pub(crate) room: Room,
    pub(crate) protected: Semaphore,
}

impl PeerCalls {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            link: Mutex::default(),
            links: Mutex::default(),
            newest_ordered: Mutex::new(0),
            answered: AtomicU64::new(0),
            room: Room::new(bytes_max),
            protected: Semaphore::new(PROTECTED_MAX),
        }
    }
}
