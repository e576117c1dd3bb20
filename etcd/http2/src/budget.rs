//! The memory that all connections of a server share.
//!
//! | for | size | beyond it |
//! |---|---|---|
//! | messages that are longer than the window of their stream | 256 MiB | the client waits for a window |
//! | what clients may send without asking: header fields, and the first window | 256 MiB | the request is refused |
//! | responses that were not sent | 256 MiB | the connection collects no further response |
//!
//! Each part has a rule that keeps a few connections from taking all of it. The sizes are those of the default.
//! [`Budget::new`] makes all of them smaller.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The size of each part of the budget, at most and at least.
///
/// The upper bound keeps clients from taking all memory of a large host.
const PART_BYTES_MAX: usize = 256 << 20;
const PART_BYTES_MIN: usize = 32 << 20;

/// How many unreserved bytes of requests a connection may always hold. The budget does not count them.
const OWN_REQUEST_BYTES: usize = 256 << 10;

/// How many bytes of responses a connection may always hold. The budget does not count them.
const OWN_RESPONSE_BYTES: usize = 4 << 20;

/// A connection updates a shared counter in steps of this size, so that most requests do not touch the counter.
const STEP_BYTES: usize = 64 << 10;

/// The memory for the requests and responses of several connections. All clones refer to the same memory.
#[derive(Clone, Debug)]
pub struct Budget {
    part_bytes: usize,
    /// Half of the bytes for long messages. Each connection has at most one message here, and waits in line.
    first: Arc<Semaphore>,
    /// The other half, for any messages. No connection waits for it.
    further: Arc<Semaphore>,
    unreserved: Arc<AtomicUsize>,
    unsent: Arc<AtomicUsize>,
    /// The bytes of responses whose clients have stalled.
    stalled: Arc<AtomicUsize>,
    /// How many connections have more calls than they may begin in one poll.
    pub(crate) busy_connections: Arc<AtomicUsize>,
}

/// Memory of a [`Budget`]. Dropping it frees the memory.
#[derive(Debug)]
pub struct Reserved {
    _permit: Option<OwnedSemaphorePermit>,
}

/// The bytes of responses that a stalled client holds. They count until it is dropped.
#[derive(Debug)]
pub struct Stalled {
    bytes: usize,
    all: Arc<AtomicUsize>,
}

impl Drop for Stalled {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(PART_BYTES_MAX)
    }
}

impl Budget {
    /// Returns a budget with three parts of `part_bytes`. That size is kept between 32 MiB and the default of 256 MiB.
    #[must_use]
    pub fn new(part_bytes: usize) -> Self {
        let part_bytes = part_bytes.clamp(PART_BYTES_MIN, PART_BYTES_MAX);
        let half = || Arc::new(Semaphore::new(part_bytes / 2));
        let (unreserved, unsent, stalled, busy_connections) = Default::default();
        Self {
            part_bytes,
            first: half(),
            further: half(),
            unreserved,
            unsent,
            stalled,
            busy_connections,
        }
    }

    /// Waits for the memory of a long request that the caller collects itself.
    ///
    /// Such requests take at most half of the part for long messages. So they cannot block the calls of gRPC.
    pub async fn reserve(&self, bytes: usize) -> Reserved {
        Reserved {
            _permit: self.further.clone().acquire_many_owned(self.permits(bytes)).await.ok(),
        }
    }

    /// Returns how many bytes of requests the connections have taken.
    #[must_use]
    pub fn request_bytes(&self) -> usize {
        let free = self.first.available_permits() + self.further.available_permits();
        self.part_bytes / 2 * 2 - free + self.unreserved.load(Ordering::Relaxed)
    }

    /// Returns whether requests wait for memory, or may soon be refused.
    #[must_use]
    pub fn lacks_room_for_requests(&self) -> bool {
        // A semaphore has no free permit while a task waits for it.
        self.first.available_permits() == 0
            || self.further.available_permits() == 0
            || self.unreserved.load(Ordering::Relaxed) > self.part_bytes / 2
    }

    /// Counts the responses of a client that has stalled. Returns `None` if such clients hold too much already.
    ///
    /// Nothing else counts the first bytes of each connection, and there may be a million connections.
    #[must_use]
    pub fn stall(&self, bytes: usize) -> Option<Stalled> {
        let before = self.stalled.fetch_add(bytes, Ordering::Relaxed);
        // Dropping this value gives the bytes back, also if they do not fit.
        let stalled = Stalled { bytes, all: self.stalled.clone() };
        (before < self.part_bytes).then_some(stalled)
    }

    /// Returns how many bytes a connection may reserve, and how many bytes of responses it may hold.
    ///
    /// A single message may be longer.
    const fn connection_bytes_max(&self) -> usize {
        self.part_bytes / 4
    }

    /// Returns how many unreserved bytes a connection may hold while all connections hold more than half of their part.
    const fn share_bytes(&self) -> usize {
        self.part_bytes / 16
    }

    /// Returns the permits for a message. One that is longer than half of the part takes all of that half.
    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.part_bytes / 2)).unwrap_or(u32::MAX)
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
    stalled: Option<Stalled>,
}

impl Account {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self {
            budget: budget.clone(),
            reserved_bytes: 0,
            has_first: false,
            unreserved: Tally::new(&budget.unreserved, OWN_REQUEST_BYTES),
            unsent: Tally::new(&budget.unsent, OWN_RESPONSE_BYTES),
            stalled: None,
        }
    }

    /// Records whether the client has stalled with a response. Returns false if it has, and may not go on so.
    pub(crate) fn may_stall(&mut self, is_stalled: bool) -> bool {
        let bytes = self.unsent.bytes.min(OWN_RESPONSE_BYTES);
        self.stalled.take_if(|it| !is_stalled || it.bytes != bytes);
        if is_stalled && self.stalled.is_none() {
            self.stalled = self.budget.stall(bytes);
        }
        !is_stalled || self.stalled.is_some()
    }

    /// Returns whether the connection may ask for a further reservation.
    pub(crate) const fn may_reserve(&self, bytes: usize) -> bool {
        self.reserved_bytes == 0
            || self.reserved_bytes.saturating_add(bytes) <= self.budget.connection_bytes_max()
    }

    /// Reserves memory if that needs no wait.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let _permit =
            self.budget.further.clone().try_acquire_many_owned(self.budget.permits(bytes)).ok()?;
        Some(Reservation { bytes, is_first: false, _permit })
    }

    /// Waits in line with other connections. Returns `None` if this connection already holds such a reservation.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<BoxFuture<'static, Option<Reservation>>> {
        let first = (!self.has_first).then(|| self.budget.first.clone())?;
        let reserving = first.acquire_many_owned(self.budget.permits(bytes));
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
    ///
    /// The default is 8 MiB, or 256 KiB while all connections hold over 64 MiB. The server refuses requests only above
    /// 16 MiB for one connection, or 128 MiB for all. So it slows a client down first.
    pub(crate) fn easy_bytes(&self) -> usize {
        let is_tight = self.unreserved.all() > self.budget.part_bytes / 4;
        if is_tight { OWN_REQUEST_BYTES } else { self.budget.share_bytes() / 2 }
    }

    /// Returns whether the connection holds more of its requests than it may.
    pub(crate) fn is_overdrawn(&self) -> bool {
        match self.unreserved.bytes {
            ..=OWN_REQUEST_BYTES => false,
            bytes if bytes <= self.budget.share_bytes() => {
                self.unreserved.all() > self.budget.part_bytes
            }
            _ => self.unreserved.all() > self.budget.part_bytes / 2,
        }
    }

    /// Returns whether requests of any connection lack memory.
    pub(crate) fn lacks_room_for_requests(&self) -> bool {
        self.budget.lacks_room_for_requests() || self.is_overdrawn()
    }

    /// Returns whether the connection may take a further response from its handler.
    pub(crate) fn has_room_for_response(&self) -> bool {
        let bytes = self.unsent.bytes;
        bytes < OWN_RESPONSE_BYTES
            || (bytes < self.budget.connection_bytes_max()
                && self.unsent.all() < self.budget.part_bytes)
    }

    /// Returns whether the connection holds anything.
    pub(crate) const fn is_empty(&self) -> bool {
        self.reserved_bytes == 0 && self.unreserved.bytes == 0 && self.unsent.bytes == 0
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_budget_has_room_for_fewer_messages_but_for_any_one() {
        for (part_mib, messages) in [(256, 128), (64, 32), (0, 16)] {
            let account = Account::new(&Budget::new(part_mib << 20));
            let reserved: Vec<_> = std::iter::from_fn(|| account.try_reserve(1 << 20)).collect();
            assert_eq!(reserved.len(), messages);
            assert_eq!(account.budget.request_bytes(), messages << 20);
            let longest = account.reserve(33 << 20).unwrap();
            assert!(longest.now_or_never().flatten().is_some());
        }
    }
}
