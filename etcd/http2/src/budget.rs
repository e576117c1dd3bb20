//! The memory that all connections of a server share.
//!
//! | for | size | beyond it |
//! |---|---|---|
//! | messages that are longer than the window of their stream | 256 MiB | the client waits for a window |
//! | what clients may send without asking: header fields, and the first window | 256 MiB | the request is refused |
//! | responses that were not sent | 256 MiB | the connection collects no further response |
//!
//! Each part has a rule that keeps a few connections from taking all of it.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The size of each part of the budget.
const PART_BYTES: usize = 256 << 20;

/// How many bytes a connection may reserve. A single message may be longer.
const RESERVED_BYTES_MAX: usize = 64 << 20;

/// How many unreserved bytes of requests a connection may always hold. The budget does not count them.
const OWN_REQUEST_BYTES: usize = 256 << 10;

/// How many unreserved bytes a connection may hold while all connections hold more than half of their part.
const SHARE_BYTES: usize = 16 << 20;

/// How many bytes of responses a connection may always hold. The budget does not count them.
const OWN_RESPONSE_BYTES: usize = 4 << 20;

/// How many bytes of responses a connection may hold at most.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A connection updates a shared counter in steps of this size, so that most requests do not touch the counter.
const STEP_BYTES: usize = 64 << 10;

/// The memory for the requests and responses of several connections. All clones refer to the same memory.
#[derive(Clone, Debug)]
pub struct Budget {
    /// Half of the bytes for long messages. Each connection has at most one message here, and waits for its turn.
    first: Arc<Semaphore>,
    /// The other half, for any messages. No connection waits for it.
    further: Arc<Semaphore>,
    unreserved: Arc<AtomicUsize>,
    unsent: Arc<AtomicUsize>,
}

impl Default for Budget {
    fn default() -> Self {
        let half = || Arc::new(Semaphore::new(PART_BYTES / 2));
        Self { first: half(), further: half(), unreserved: Arc::default(), unsent: Arc::default() }
    }
}

impl Budget {
    /// Returns how many bytes of requests the connections have taken.
    #[must_use]
    pub fn request_bytes(&self) -> usize {
        let free = self.first.available_permits() + self.further.available_permits();
        PART_BYTES - free + self.unreserved.load(Ordering::Relaxed)
    }
}

/// Memory for one long message.
pub(crate) struct Reservation {
    pub(crate) bytes: usize,
    is_first: bool,
    _permit: OwnedSemaphorePermit,
}

/// What one connection has taken of the budget.
pub(crate) struct Account {
    budget: Budget,
    reserved_bytes: usize,
    has_first: bool,
    /// The bytes of requests that no reservation covers.
    pub(crate) unreserved: Tally,
    /// The bytes of responses that wait for the client.
    pub(crate) unsent: Tally,
}

impl Account {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            budget: budget.clone(),
            reserved_bytes: 0,
            has_first: false,
            unreserved: Tally::new(&budget.unreserved, OWN_REQUEST_BYTES),
            unsent: Tally::new(&budget.unsent, OWN_RESPONSE_BYTES),
        }
    }

    /// Returns whether the connection may ask for a further reservation.
    pub(crate) const fn may_reserve(&self, bytes: usize) -> bool {
        self.reserved_bytes == 0 || self.reserved_bytes.saturating_add(bytes) <= RESERVED_BYTES_MAX
    }

    /// Reserves memory if that needs no wait.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let _permit = self.budget.further.clone().try_acquire_many_owned(permits(bytes)).ok()?;
        Some(Reservation { bytes, is_first: false, _permit })
    }

    /// Waits in line with other connections. Returns `None` if the connection has had its turn.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<BoxFuture<'static, Option<Reservation>>> {
        let first = (!self.has_first).then(|| self.budget.first.clone())?;
        let reserving = first.acquire_many_owned(permits(bytes));
        let reservation = move |_permit| Reservation { bytes, is_first: true, _permit };
        Some(reserving.map(move |permit| permit.ok().map(reservation)).boxed())
    }

    pub(crate) const fn add(&mut self, reservation: &Reservation) {
        self.reserved_bytes += reservation.bytes;
        self.has_first |= reservation.is_first;
    }

    pub(crate) fn release(&mut self, reservation: Option<Reservation>) {
        if let Some(reservation) = reservation {
            self.reserved_bytes -= reservation.bytes;
            self.has_first &= !reservation.is_first;
        }
    }

    /// Returns how many unreserved bytes the connection may hold before it slows its client down.
    pub(crate) fn easy_bytes(&self) -> usize {
        if self.unreserved.all() > PART_BYTES / 4 { OWN_REQUEST_BYTES } else { SHARE_BYTES / 2 }
    }

    /// Returns whether the connection holds more of its requests than it may.
    pub(crate) fn is_overdrawn(&self) -> bool {
        match self.unreserved.bytes {
            ..=OWN_REQUEST_BYTES => false,
            bytes if bytes <= SHARE_BYTES => self.unreserved.all() > PART_BYTES,
            _ => self.unreserved.all() > PART_BYTES / 2,
        }
    }

    /// Returns whether the connection may take a further response from its handler.
    pub(crate) fn has_room_for_response(&self) -> bool {
        let bytes = self.unsent.bytes;
        bytes < OWN_RESPONSE_BYTES || (bytes < RESPONSE_BYTES_MAX && self.unsent.all() < PART_BYTES)
    }

    /// Returns whether the connection holds anything.
    pub(crate) const fn is_empty(&self) -> bool {
        self.reserved_bytes == 0 && self.unreserved.bytes == 0 && self.unsent.bytes == 0
    }
}

/// Returns the permits for a message. One that is longer than half of the part takes all of that half.
fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.min(PART_BYTES / 2)).unwrap_or(u32::MAX)
}

/// Counts bytes for one connection, and for all.
pub(crate) struct Tally {
    bytes: usize,
    /// How many bytes are not added to `all`.
    own_bytes: usize,
    /// How many bytes were added to `all`.
    shared_bytes: usize,
    all: Arc<AtomicUsize>,
}

impl Tally {
    fn new(all: &Arc<AtomicUsize>, own_bytes: usize) -> Self {
        Self { bytes: 0, own_bytes, shared_bytes: 0, all: all.clone() }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn all(&self) -> usize {
        self.all.load(Ordering::Relaxed)
    }

    /// Changes what is counted for one stream.
    pub(crate) fn set(&mut self, counted: &mut usize, bytes: usize) {
        self.bytes = self.bytes - std::mem::replace(counted, bytes) + bytes;
        let shared_bytes = self.bytes.saturating_sub(self.own_bytes).next_multiple_of(STEP_BYTES);
        if shared_bytes != self.shared_bytes {
            // The sum wraps, which subtracts.
            self.all.fetch_add(shared_bytes.wrapping_sub(self.shared_bytes), Ordering::Relaxed);
            self.shared_bytes = shared_bytes;
        }
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        self.all.fetch_sub(self.shared_bytes, Ordering::Relaxed);
    }
}
