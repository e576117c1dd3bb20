//! Keeps each new entry in its encoded form until all followers have it. So the leader encodes a command only once.

use super::release::Release;
use crate::format::BoxError;
use raftwire::raftpb::Entry;
use std::collections::VecDeque;

/// The size limit of this cache. For a follower that lags by more, the leader encodes the entries again.
const BYTES_MAX: usize = 2 << 20;

/// A single entry below this size does not start the cache's expiry timer. The leader encodes it again for each follower,
/// but checks it only once.
const LONE_BYTES_MIN: usize = 4 << 10;

pub(crate) struct RecentEntries<R: Release> {
    /// Entries with consecutive indexes, each with its log id and the number of followers that have not taken it.
    entries: VecDeque<(R::LogId, Entry, usize)>,
    /// The last single entry that was too small to keep.
    lone: Option<R::LogId>,
    /// The index after the newest entry so far.
    end: u64,
    bytes: usize,
    pub(crate) followers: usize,
    /// Whether a task will call `expire`.
    will_expire: bool,
}

impl<R: Release> RecentEntries<R> {
    pub(crate) const fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            lone: None,
            end: 0,
            bytes: 0,
            followers: 0,
            will_expire: false,
        }
    }

    /// Returns whether an append that ends with this entry may find entries here, or add some.
    pub(crate) fn concerns(&self, last: &R::Entry) -> bool {
        self.followers > 1 && R::split_log_id(&R::entry_id(last)).1 >= self.start()
    }

    /// Returns whether this entry has passed the check for another follower, and was not kept.
    pub(crate) fn has_checked(&self, entry: &R::Entry) -> bool {
        self.lone.as_ref() == Some(&R::entry_id(entry))
    }

    /// Returns the encoded entry with this log id. Calls `encode` only if the entry is not cached.
    #[inline]
    pub(crate) fn take(
        &mut self,
        log_id: &R::LogId,
        encode: impl FnOnce() -> Result<Entry, BoxError>,
    ) -> Result<Entry, BoxError> {
        let index = R::split_log_id(log_id).1;
        let at = usize::try_from(index.wrapping_sub(self.start())).unwrap_or(usize::MAX);
        if let Some((_, entry, takers)) = self.entries.get_mut(at).filter(|it| it.0 == *log_id) {
            if at > 0 || *takers > 1 {
                *takers = takers.saturating_sub(1);
                return Ok(entry.clone());
            }
            return self.pop().map_or_else(encode, Ok);
        }
        let entry = encode()?;
        if index >= self.end {
            if index > self.end {
                self.clear();
            }
            (self.end, self.bytes) = (index.saturating_add(1), self.bytes + bytes(&entry));
            self.entries.push_back((log_id.clone(), entry.clone(), self.followers - 1));
            while self.bytes > BYTES_MAX && self.pop().is_some() {}
        }
        Ok(entry)
    }

    /// Call this after each append. Returns whether the caller must start a timer that calls [`expire`](Self::expire).
    #[inline]
    pub(crate) fn needs_timer(&mut self, is_single: bool) -> bool {
        if !self.will_expire && is_single && self.bytes < LONE_BYTES_MIN {
            self.lone = self.entries.front().map(|it| it.0.clone());
            self.pop();
        }
        !self.entries.is_empty() && !std::mem::replace(&mut self.will_expire, true)
    }

    pub(crate) fn expire(&mut self) {
        self.clear();
        self.will_expire = false;
    }

    fn clear(&mut self) {
        (self.entries, self.bytes) = (VecDeque::new(), 0);
    }

    /// Call this when a replication begins. The log may be shorter than before, or belong to a new raft with the same log ids.
    pub(crate) fn restart(&mut self) {
        self.clear();
        (self.end, self.lone) = (0, None);
    }

    fn start(&self) -> u64 {
        self.end - self.entries.len() as u64
    }

    fn pop(&mut self) -> Option<Entry> {
        self.entries.pop_front().map(|it| it.1).inspect(|entry| self.bytes -= bytes(entry))
    }
}

#[inline]
fn bytes(entry: &Entry) -> usize {
    2 * size_of::<Entry>() + entry.data.as_ref().map_or(0, |data| data.len())
}
