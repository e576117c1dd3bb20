//! Ends each write at its own deadline. One timer serves all writes of a node.
//!
//! Most writes end long before their deadlines. So a new write only updates the earliest deadline.
//! This module sorts the deadlines of the unfinished writes only when that earliest deadline passes.

use super::order::WriteOrder;
use super::shared::Shared;
use crate::mutex::lock;
use crate::wire::release::Release;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Weak};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The writes that were unfinished at the last update, sorted by deadline.
#[derive(Default)]
struct Sorted {
    /// The deadline and the number of each write.
    deadlines: BinaryHeap<Reverse<(Instant, u64)>>,
    last_number: u64,
}

impl Sorted {
    /// Adds the writes that began since the last update. Rebuilds the heap instead if that is faster.
    fn update<R: Release>(&mut self, order: &WriteOrder<R>) {
        let new =
            std::mem::replace(&mut self.last_number, order.last_number) + 1..=order.last_number;
        let entry = |number| Some(Reverse((order.writes.get(&number)?.deadline, number)));
        if self.deadlines.len().saturating_add(new.size_hint().0) < 2 * order.writes.len() {
            self.deadlines.extend(new.filter_map(entry));
        } else {
            self.deadlines = order.writes.keys().copied().filter_map(entry).collect();
        }
    }
}

/// A guard that fails all writes on drop. Without it, writes would hang after the host's runtime shuts down.
struct StopOnDrop<R: Release>(Weak<Shared<R>>);

impl<R: Release> Drop for StopOnDrop<R> {
    fn drop(&mut self) {
        self.0.upgrade().inspect(|shared| shared.stop());
    }
}

/// Watches the deadlines until the future is dropped. `has_earlier` is notified when a new write needs an earlier timer.
pub(super) fn run<R: Release>(
    shared: Weak<Shared<R>>,
    has_earlier: Arc<Notify>,
) -> impl Future<Output = ()> {
    let (shared, mut sorted) = (StopOnDrop(shared), Sorted::default());
    async move {
        while let Some(next) = shared.0.upgrade().map(|it| it.expire(&mut sorted)) {
            match next {
                Some(next) => drop(timeout_at(next, has_earlier.notified()).await),
                None => has_earlier.notified().await,
            }
        }
    }
}

impl<R: Release> Shared<R> {
    /// Fails the writes whose deadlines have passed. Returns the time of the next check.
    fn expire(&self, sorted: &mut Sorted) -> Option<Instant> {
        let (order, now) = (&mut *lock(&self.order), Instant::now());
        if order.first_unsorted.take_if(|deadline| *deadline <= now).is_some() {
            sorted.update(order);
        }
        while let Some(&Reverse((deadline, number))) = sorted.deadlines.peek() {
            if deadline > now && order.writes.contains_key(&number) {
                return Some(order.first_unsorted.map_or(deadline, |it| it.min(deadline)));
            }
            sorted.deadlines.pop();
            self.give_up(order, number);
        }
        sorted.deadlines.shrink_to_fit();
        order.first_unsorted
    }
}
