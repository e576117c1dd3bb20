//! Counts the work of a store, by the rules of etcd's metrics.

use crate::messages::{DeleteRangeRequest, PutRequest};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// What a store has done since it was opened. A leader's snapshot resets nothing.
#[derive(Debug, Default)]
pub struct Counts {
    /// Ranges, conditions, and reads of previous pairs. The caller adds plain ranges, because it may read one in several calls.
    pub ranges: Count,
    /// Puts.
    pub puts: Count,
    /// The bytes of their keys and values.
    pub put_bytes: Count,
    /// Deleted ranges, and the keys of revoked leases.
    pub deletes: Count,
    /// Groups of more than one range, put or deletion.
    pub txns: Count,
    /// The versions that compactions have removed.
    pub compacted: Count,
    /// Granted leases.
    pub granted: Count,
    /// Renewals. The caller adds them, because it may renew a lease twice for one request.
    pub renewed: Count,
    /// Revoked leases.
    pub revoked: Count,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

/// The operations that etcd executes in one transaction of its database.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Operations {
    pub(crate) ranges: u64,
    pub(crate) puts: u64,
    pub(crate) deletes: u64,
}

impl Counts {
    pub(crate) fn add(&self, Operations { ranges, puts, deletes }: Operations) {
        self.ranges.add(ranges);
        self.puts.add(puts);
        self.deletes.add(deletes);
        self.txns.add((ranges + puts + deletes > 1).into());
    }
}

impl Count {
    /// Adds to the number.
    pub fn add(&self, count: u64) {
        if count > 0 {
            self.0.fetch_add(count, Relaxed);
        }
    }

    /// Returns the number.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Operations {
    pub(crate) fn with_put(self, put: &PutRequest) -> Self {
        Self { ranges: self.ranges + u64::from(put.needs_old()), puts: self.puts + 1, ..self }
    }

    pub(crate) fn with_delete(self, range: &DeleteRangeRequest) -> Self {
        Self { ranges: self.ranges + u64::from(range.prev_kv), deletes: self.deletes + 1, ..self }
    }
}

impl PutRequest {
    /// Returns whether the put reads the pair that it replaces.
    pub(crate) const fn needs_old(&self) -> bool {
        self.prev_kv || self.ignore_value || self.ignore_lease
    }
}
