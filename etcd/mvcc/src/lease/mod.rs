//! Leases and the keys attached to them.

mod clock;

pub(crate) use clock::{LeaseClock, spread};

use crate::error::Error;
use crate::hash::hash_of;
use crate::index::Summary;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The longest time to live that a client can ask for, in seconds. It is etcd's limit.
const TTL_MAX: i64 = 9_000_000_000;

/// The shortest time to live with etcd's default timeouts, in seconds.
///
/// A member with longer timeouts has a higher minimum. It keeps a lease for that long, but does not store or tell that time,
/// because the next leader may not keep it.
const USUAL_TTL_MIN: i64 = 2;

/// The number of keys from which a lease is large.
pub(crate) const LARGE_KEYS: usize = 5000;

/// All leases. Every member has the same ones.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    by_id: BTreeMap<i64, Lease>,
    /// How many of them are large.
    large: usize,
}

/// A lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    /// The time to live, in seconds.
    pub(crate) ttl: i64,
    /// What was left of it when the leader last wrote it to the log, or 0.
    pub(crate) remaining_ttl: i64,
    /// The attached keys, in the order in which they are deleted.
    pub(crate) keys: BTreeSet<Box<[u8]>>,
    /// The part of these keys in the running hash.
    pub(crate) hash: u64,
}

/// A lease in the bucket `lease`. The key is its id in 8 bytes, big-endian.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct LeaseRow {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

impl Lease {
    /// Returns the seconds that the lease lives without being renewed.
    pub(crate) fn seconds(&self, ttl_min: i64) -> u64 {
        let ttl = if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl.max(ttl_min) };
        ttl.unsigned_abs()
    }

    pub(crate) fn row(&self, id: i64) -> Vec<u8> {
        let (ttl, remaining_ttl) = (self.ttl, self.remaining_ttl);
        LeaseRow { id, ttl, remaining_ttl }.encode_to_vec()
    }
}

impl Leases {
    /// Adds a lease from the database.
    pub(crate) fn restore(&mut self, row: &LeaseRow, ttl_min: i64) {
        let ttl = row.ttl.clamp(ttl_min.min(USUAL_TTL_MIN), TTL_MAX);
        let remaining_ttl = row.remaining_ttl.clamp(0, TTL_MAX);
        self.by_id.insert(row.id, Lease { ttl, remaining_ttl, ..Lease::default() });
    }

    pub(crate) fn grant(&mut self, id: i64, ttl: i64, ttl_min: i64) -> Result<&Lease, Error> {
        if id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if ttl > TTL_MAX {
            return Err(Error::LeaseTtlTooLarge);
        }
        if self.by_id.contains_key(&id) {
            return Err(Error::LeaseExists);
        }
        let lease = Lease { ttl: ttl.max(ttl_min.min(USUAL_TTL_MIN)), ..Lease::default() };
        Ok(self.by_id.entry(id).or_insert(lease))
    }

    pub(crate) fn get(&self, id: i64) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: i64) -> Option<&mut Lease> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn remove(&mut self, id: i64) -> Option<Lease> {
        let lease = self.by_id.remove(&id)?;
        self.large -= usize::from(lease.keys.len() >= LARGE_KEYS);
        Some(lease)
    }

    pub(crate) const fn has_large(&self) -> bool {
        self.large > 0
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the leases in the order of their ids, beginning after one.
    pub(crate) fn after(&self, id: Option<i64>) -> impl Iterator<Item = (i64, &Lease)> {
        let start = id.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_id.range((start, Bound::Unbounded)).map(|(id, lease)| (*id, lease))
    }

    /// Attaches a changed key to the lease of its new version.
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<Summary>, new: Option<Summary>) {
        let id = |pair: Option<Summary>| pair.map_or(0, |pair| pair.lease);
        let (old_id, new_id) = (id(old), id(new));
        if old_id != 0
            && let Some(lease) = self.by_id.get_mut(&old_id)
        {
            lease.hash = lease.hash.wrapping_sub(hash_of(old));
            if old_id != new_id && lease.keys.remove(key) {
                self.large -= usize::from(lease.keys.len() + 1 == LARGE_KEYS);
            }
        }
        if new_id != 0
            && let Some(lease) = self.by_id.get_mut(&new_id)
        {
            lease.hash = lease.hash.wrapping_add(hash_of(new));
            if old_id != new_id && lease.keys.insert(key.into()) {
                self.large += usize::from(lease.keys.len() == LARGE_KEYS);
            }
        }
    }
}
