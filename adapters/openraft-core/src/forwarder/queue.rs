//! The queue of the intake. Unlike a channel, it takes one lock for a whole batch, at both ends.

use crate::mutex::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use tokio::sync::mpsc;

/// It has no limit, because the intake empties it without waiting for raft.
pub(super) struct Queue<T> {
    items: Mutex<VecDeque<T>>,
    wakes: mpsc::Sender<()>,
}

impl<T> Queue<T> {
    /// The receiver gets a message when there are items to take. It closes when the queue is dropped.
    pub(super) fn new() -> (Self, mpsc::Receiver<()>) {
        let (wakes, woken) = mpsc::channel(1);
        (Self { items: Mutex::default(), wakes }, woken)
    }

    /// Adds all items. If the receiver is gone, it drops them all, and returns false.
    pub(super) fn add(&self, new: impl IntoIterator<Item = T>) -> bool {
        if self.wakes.is_closed() {
            new.into_iter().for_each(drop);
            return false;
        }
        let mut items = lock(&self.items);
        let was_empty = items.is_empty();
        items.extend(new);
        drop(items);
        if was_empty {
            let _ = self.wakes.try_send(());
        }
        true
    }

    /// Moves the oldest items to the end of `taken`.
    pub(super) fn take(&self, taken: &mut Vec<T>, count_max: usize) {
        let mut items = lock(&self.items);
        let count = items.len().min(count_max);
        taken.extend(items.drain(..count));
        if !items.is_empty() {
            let _ = self.wakes.try_send(());
        } else if count > 0 {
            items.shrink_to(4 * count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_receiver_is_woken_until_it_has_all_items_in_their_order() {
        let (mut random, (queue, mut woken)) = (fastrand::Rng::with_seed(1), Queue::new());
        let (mut added, mut taken) = (0, Vec::new());
        for _ in 0..1000 {
            let end = added + random.u32(..8);
            assert!(queue.add(added..end));
            added = end;
            if random.bool() && woken.try_recv().is_ok() {
                queue.take(&mut taken, random.usize(1..16));
            }
        }
        while woken.try_recv().is_ok() {
            queue.take(&mut taken, 3);
        }
        assert!(taken.into_iter().eq(0..added));

        drop(woken);
        let mut late = 0..3;
        assert!(!queue.add(&mut late) && late.is_empty());
    }
}
