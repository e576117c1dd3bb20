//! Lets several threads call a function that is only `FnMut + Send`.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// Runs a function for one item at a time, in the order of the calls.
///
/// A call that finds the function running leaves its item to that run. So no caller waits, and the function may call back.
pub(crate) struct Serial<T> {
    function: Mutex<Box<dyn FnMut(T) + Send>>,
    items: Mutex<VecDeque<T>>,
}

impl<T> Serial<T> {
    pub(crate) fn new(function: impl FnMut(T) + Send + 'static) -> Self {
        Self { function: Mutex::new(Box::new(function)), items: Mutex::default() }
    }

    pub(crate) fn call(&self, item: T) {
        self.items().push_back(item);
        // This checks again after each unlock, because another caller may have left an item just before it.
        while !self.items().is_empty() {
            let mut function = match self.function.try_lock() {
                Ok(function) => function,
                Err(TryLockError::Poisoned(error)) => error.into_inner(),
                Err(TryLockError::WouldBlock) => return,
            };
            let item = self.items().pop_front();
            if let Some(item) = item {
                function(item);
            }
        }
    }

    fn items(&self) -> MutexGuard<'_, VecDeque<T>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::{Arc, Weak, mpsc};

    #[test]
    fn keeps_all_items_of_each_thread_in_order() {
        let (sender, seen) = mpsc::channel();
        let serial = &Serial::new(move |item| sender.send(item).unwrap());
        std::thread::scope(|scope| {
            for thread in 0..4 {
                scope.spawn(move || (0..5000).for_each(|number| serial.call((thread, number))));
            }
        });
        let mut next = [0; 4];
        for (thread, number) in seen.try_iter() {
            assert_eq!(number, next[thread]);
            next[thread] += 1;
        }
        assert_eq!(next, [5000; 4]);
    }

    #[test]
    fn the_function_may_call_back_or_panic() {
        let (sender, seen) = mpsc::channel();
        let serial = Arc::new_cyclic(|same: &Weak<Serial<u8>>| {
            let same = same.clone();
            Serial::new(move |item| {
                assert_ne!(item, 0);
                if item == 1 {
                    same.upgrade().unwrap().call(2);
                }
                sender.send(item).unwrap();
            })
        });
        assert!(catch_unwind(AssertUnwindSafe(|| serial.call(0))).is_err());
        serial.call(1);
        assert_eq!(Vec::from_iter(seen.try_iter()), [1, 2]);
    }
}
