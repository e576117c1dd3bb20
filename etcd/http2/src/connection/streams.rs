//! How many streams a client may have open.
//!
//! jetcd opens a stream for each watch. At a fixed limit, its watches would keep all its calls waiting, without an
//! error. So the limit grows with the subscriptions, and at least half of the first limit stays for calls.

use crate::Limits;

pub(super) struct StreamLimit {
    /// The limit without subscriptions.
    first: usize,
    /// How much the limit has grown. It never shrinks, because a client may be opening streams under the old one.
    added: usize,
    added_max: usize,
    subscriptions: usize,
}

impl StreamLimit {
    pub(super) const fn new(limits: &Limits) -> Self {
        let (first, added_max) = (limits.streams_max as usize, limits.subscriptions_max as usize);
        Self { first, added: 0, added_max, subscriptions: 0 }
    }

    pub(super) const fn streams_max(&self) -> usize {
        self.first.saturating_add(self.added)
    }

    /// Counts a subscription. Returns the new limit if the client must learn it.
    pub(super) fn add_subscription(&mut self) -> Option<u32> {
        self.subscriptions += 1;
        if self.added == self.added_max || self.subscriptions <= self.added + self.first / 2 {
            return None;
        }
        self.added = self.subscriptions.min(self.added_max);
        Some(self.streams_max().try_into().unwrap_or(u32::MAX))
    }

    pub(super) const fn remove_subscription(&mut self) {
        self.subscriptions -= 1;
    }
}
