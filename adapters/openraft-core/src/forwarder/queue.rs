//! Queues the writes that wait to be passed to the local raft.
//!
//! Adding or taking a whole batch needs only one lock. A channel would need several atomic operations for each write.
//! The queue has no limit, because its receiver takes all writes at once, and drops those whose callers have gone.

use crate::mutex::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// `None` once the receiver is gone.
type Items<T> = Arc<Mutex<Option<VecDeque<T>>>>;

pub(super) struct Sender<T>(Items<T>, mpsc::Sender<()>);

/// Dropping the receiver drops the items that wait.
pub(super) struct Receiver<T>(Items<T>, mpsc::Receiver<()>);

pub(super) fn new<T>() -> (Sender<T>, Receiver<T>) {
    let (items, (wakes, woken)) = (Arc::new(Mutex::new(Some(VecDeque::new()))), mpsc::channel(1));
    (Sender(items.clone(), wakes), Receiver(items, woken))
}

impl<T> Sender<T> {
    /// Adds all items to the queue. If the receiver is gone, this method drops the items and returns false.
    pub(super) fn add(&self, new: impl IntoIterator<Item = T>) -> bool {
        let mut guard = lock(&self.0);
        let Some(items) = &mut *guard else {
            drop(guard);
            new.into_iter().for_each(drop);
            return false;
        };
        let was_empty = items.is_empty();
        items.extend(new);
        drop(guard);
        if was_empty {
            let _ = self.1.try_send(());
        }
        true
    }
}

impl<T> Receiver<T> {
    /// Waits until there may be items. Returns false if there are none, and the sender is gone.
    pub(super) async fn wait(&mut self) -> bool {
        let has_items = lock(&self.0).as_ref().is_some_and(|items| !items.is_empty());
        // Discard a pending wake-up. Otherwise the next call would return although the queue is empty.
        if has_items {
            let _ = self.1.try_recv();
        }
        has_items || self.1.recv().await.is_some()
    }

    /// Moves the oldest items to the end of `taken`.
    pub(super) fn take(&self, taken: &mut impl Extend<T>, count_max: usize) {
        if let Some(items) = lock(&self.0).as_mut().filter(|items| !items.is_empty()) {
            let count = items.len();
            taken.extend(items.drain(..count.min(count_max)));
            items.shrink_to(4 * count);
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        // Dropping an item may take other locks, so release this one first.
        let items = lock(&self.0).take();
        drop(items);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn the_receiver_is_woken_until_it_has_all_items_in_their_order() {
        let (mut random, (sender, mut receiver)) = (fastrand::Rng::with_seed(1), new());
        let (mut added, mut taken) = (0, Vec::new());
        for _ in 0..1000 {
            let end = added + random.u32(..8);
            assert!(sender.add(added..end));
            added = end;
            if random.bool() && receiver.wait().now_or_never() == Some(true) {
                receiver.take(&mut taken, random.usize(1..16));
            }
        }
        while receiver.wait().now_or_never() == Some(true) {
            receiver.take(&mut taken, 3);
        }
        assert!(taken.into_iter().eq(0..added));
        drop(sender);
        assert_eq!(receiver.wait().now_or_never(), Some(false));
    }

    #[test]
    fn no_item_outlives_the_receiver() {
        let (item, (sender, receiver)) = (Arc::new(()), new());
        assert!(sender.add([item.clone()]));
        drop(receiver);
        let mut late = vec![item.clone(); 3].into_iter();
        assert!(!sender.add(&mut late));
        assert_eq!(Arc::strong_count(&item), 1);
    }
}
