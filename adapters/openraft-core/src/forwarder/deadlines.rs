//! Ends each write at its own deadline. One timer serves all writes of a node.
//!
//! Most writes end long before their deadlines. So a new write only lowers one time, and the deadlines are sorted when that time has come.

use super::shared::Shared;
use crate::mutex::lock;
use crate::wire::release::Release;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Weak};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The deadlines and the numbers of the writes that were open at the last sorting.
type Sorted = BinaryHeap<Reverse<(Instant, u64)>>;

/// Fails all writes when it is dropped. If the host's runtime has ended, nothing else would end them.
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
    let (shared, mut sorted) = (StopOnDrop(shared), Sorted::new());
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
    /// Gives up the writes whose deadlines have passed. Returns when to look again.
    fn expire(&self, sorted: &mut Sorted) -> Option<Instant> {
        let (order, now) = (&mut *lock(&self.order), Instant::now());
        if order.first_unsorted.take_if(|deadline| *deadline <= now).is_some() {
            *sorted = order.writes.iter().map(|it| Reverse((it.1.deadline, *it.0))).collect();
        }
        while let Some(&Reverse((deadline, number))) = sorted.peek() {
            if deadline > now && order.writes.contains_key(&number) {
                return Some(order.first_unsorted.map_or(deadline, |it| it.min(deadline)));
            }
            sorted.pop();
            self.give_up(order, number);
        }
        *sorted = Sorted::new();
        order.first_unsorted
    }
}
