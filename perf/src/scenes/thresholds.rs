//! The durations and sizes at which the member changes its behaviour.
//!
//! A new threshold in the member needs a row here, unless one has about its value. That changes the scene of each seed.

use fastrand::Rng;

use Quantity::{Backlog, Data, Entries, Outage, Room, RoundTrip, SyncTime, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quantity {
    /// How long an event lasts, in ms.
    Outage,
    /// How long each sync of a slow disk takes, in ms.
    SyncTime,
    /// The round trip between two members, in µs.
    RoundTrip,
    /// The bytes of a large value.
    Value,
    /// The bytes that are stored before the events.
    Data,
    /// The bytes that clients write while a new member gets the data.
    Backlog,
    /// The bytes that remain free on a full disk.
    Room,
    /// The number of small puts in a burst.
    Entries,
}

const THRESHOLDS: &[(Quantity, u64)] = &[
    (Outage, 250),        // a stream's renewals are read on; late writes; redials
    (Outage, 500),        // a read is repeated; the wait for a peer's health
    (Outage, 1000),       // the election timeout, also for renewals; a disk has stalled
    (Outage, 2000),       // a disk hangs; a peer is silent; the longest election timeout
    (Outage, 3000),       // the wait for an absent member
    (Outage, 4000),       // a forwarded request ends; a pipeline's connection is too old
    (Outage, 5000),       // a stream times out; the mark of a stop is too old
    (Outage, 7000),       // a request times out
    (Outage, 10_000),     // the pause between snapshots; a lazy commit
    (Outage, 16_000),     // the longest pause after a full disk
    (Outage, 30_000),     // a stall is forgotten; entries are kept after a snapshot
    (SyncTime, 50),       // a sync is slow
    (SyncTime, 350),      // four slow syncs make a slow log
    (SyncTime, 1000),     // the election timeout
    (RoundTrip, 1500),    // a follower is far
    (RoundTrip, 50_000),  // two round trips take a tick; the delay of the commit index
    (RoundTrip, 100_000), // a tick
    (Value, 16 << 10),    // a proposal is large; a leaf is shared
    (Value, 64 << 10),    // a payload is shared; the size of a read
    (Value, 256 << 10),   // a batch is bulk or is split; the buffers of log and database
    (Value, 1 << 20),     // the largest append and batch
    (Data, 2 << 20),      // a new member needs a snapshot
    (Data, 8 << 20),      // a round of the scrub; a received snapshot is synced
    (Data, 16 << 20),     // the next segment is prepared
    (Data, 64 << 20),     // a segment of the log
    (Backlog, 16 << 20),  // the queue of received messages
    (Backlog, 64 << 20),  // the entries that a leader keeps in memory
    (Room, 4 << 20),      // a commit fits
    (Room, 64 << 20),     // a segment fits
    (Entries, 5000),      // the entries that a leader keeps for followers
    (Entries, 10_000),    // the entries between two snapshots
];

impl Quantity {
    /// Draws a value that is clearly below or clearly above one of the thresholds.
    pub(super) fn draw(self, rng: &mut Rng) -> u64 {
        let own: Vec<_> = THRESHOLDS.iter().filter(|it| it.0 == self).collect();
        // 145 % of the largest value is still below the limit of a request.
        let percent = if rng.bool() { rng.u64(60..=90) } else { rng.u64(115..=145) };
        own[rng.usize(..own.len())].1 * percent / 100
    }
}
