//! Recycles the `Vec`s that hold the entries of decoded messages, whichever thread drops them.
//!
//! Each thread keeps some `Vec`s. It reuses the one that it dropped last, because this one is
//! probably still in its cache. Threads exchange `Vec`s in batches of eight, with one atomic
//! operation. Large `Vec`s are few, and all threads share them under a lock.
//!
//! The memory budget is not here: `pool.rs` counts large lists while they are in use.

use crossbeam_queue::ArrayQueue;
use std::any::Any;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// How many small `Vec`s a [`VecPool`] keeps. Each thread keeps up to 16 more.
///
/// If a process holds more messages than this at a time, its decoders allocate new lists.
pub const POOLED_VECS_MAX: usize = 4096;

/// The size up to which a `Vec` is small, in bytes. It has room for about 290 entries.
///
/// Together with [`POOLED_VECS_MAX`] it limits the kept memory to 64 MiB, and 256 KiB for each
/// thread. A pool keeps another 64 MiB of larger `Vec`s.
pub const POOLED_VEC_BYTES_MAX: usize = 16 << 10;

/// How much memory the large `Vec`s of a pool may have. The longest list of the default limits fits.
const LARGE_BYTES_MAX: usize = 64 << 20;

/// How many `Vec`s threads exchange at once. A thread keeps at most twice as many.
const BATCH: usize = 8;

type Batch<T> = [Vec<T>; BATCH];

/// The `Vec`s of one thread.
struct Local<T> {
    vecs: [Vec<T>; 2 * BATCH],
    len: usize,
}

impl<T> Default for Local<T> {
    fn default() -> Self {
        Self { vecs: Default::default(), len: 0 }
    }
}

/// The `Vec`s above [`POOLED_VEC_BYTES_MAX`], oldest first.
struct Large<T> {
    vecs: VecDeque<Vec<T>>,
    /// The sum of their capacities.
    items: usize,
}

thread_local! {
    /// The [`Local`] of each pool, at the pool's [`number`](VecPool::number).
    static LOCALS: RefCell<Vec<Box<dyn Any>>> = const { RefCell::new(Vec::new()) };
}

/// A bounded pool of empty `Vec`s.
///
/// It is a `static`, one for each type of entry. So a message can return its list without a
/// reference to its decoder, which would cost two atomic operations a message.
pub struct VecPool<T: 'static> {
    batches: OnceLock<ArrayQueue<Batch<T>>>,
    number: OnceLock<usize>,
    large: Mutex<Large<T>>,
}

impl<T: 'static> VecPool<T> {
    /// Creates an empty pool. It allocates 100 KiB when it is first used.
    #[must_use]
    pub const fn new() -> Self {
        let large = Mutex::new(Large { vecs: VecDeque::new(), items: 0 });
        Self { batches: OnceLock::new(), number: OnceLock::new(), large }
    }

    fn batches(&self) -> &ArrayQueue<Batch<T>> {
        self.batches.get_or_init(|| ArrayQueue::new(POOLED_VECS_MAX / BATCH))
    }

    /// Returns the position of this pool in each thread's [`LOCALS`].
    #[inline]
    fn number(&self) -> usize {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        *self.number.get_or_init(|| COUNT.fetch_add(1, Ordering::Relaxed))
    }

    /// Calls `act` with this thread's `Vec`s, or returns `None` if the thread has none.
    #[inline(always)]
    fn with_local<R>(&self, act: impl FnOnce(&mut Local<T>) -> R) -> Option<R> {
        let number = *self.number.get()?;
        let found = LOCALS.try_with(|locals| {
            let mut locals = locals.try_borrow_mut().ok()?;
            let local: &mut dyn Any = &mut **locals.get_mut(number)?;
            Some(act(local.downcast_mut()?))
        });
        found.ok()?
    }

    /// Takes an empty `Vec` with room for `count` items.
    #[inline(always)]
    #[must_use]
    pub fn take(&self, count: usize) -> Vec<T> {
        if count.saturating_mul(size_of::<T>()) > POOLED_VEC_BYTES_MAX {
            return self.take_large(count);
        }
        let mut list = Vec::new();
        self.with_local(|local| {
            let last = local.len.wrapping_sub(1);
            if let Some(place) = local.vecs.get_mut(last) {
                std::mem::swap(place, &mut list);
                local.len = last;
            }
        });
        if list.capacity() < count.max(1) {
            self.enlarge(&mut list, count);
        }
        list
    }

    /// Gives `list` room for `count` items. If it has no memory, this first tries the shared queue.
    #[inline(never)]
    fn enlarge(&self, list: &mut Vec<T>, count: usize) {
        if list.capacity() == 0 {
            *list = self.refill();
        }
        list.reserve_exact(count);
    }

    /// Returns a `Vec` to the pool, and drops its items.
    #[inline]
    pub fn put(&self, mut list: Vec<T>) {
        self.put_from(&mut list);
    }

    /// Like [`put`](Self::put), but leaves a `Vec` without memory in `list`. This saves moving it to the stack first.
    #[inline(always)]
    pub(crate) fn put_from(&self, list: &mut Vec<T>) {
        list.clear();
        let bytes = list.capacity() * size_of::<T>();
        if bytes == 0 || bytes > POOLED_VEC_BYTES_MAX {
            return self.put_large(std::mem::take(list));
        }
        let put = self.with_local(|local| {
            let Some(place) = local.vecs.get_mut(local.len) else { return false };
            std::mem::swap(place, list);
            local.len += 1;
            true
        });
        if put != Some(true) {
            self.spill(std::mem::take(list));
        }
    }

    fn large(&self) -> MutexGuard<'_, Large<T>> {
        self.large.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the newest large `Vec` that is at most twice as long as needed.
    #[cold]
    fn take_large(&self, count: usize) -> Vec<T> {
        let mut large = self.large();
        let fits = |list: &Vec<T>| (count..=count.saturating_mul(2)).contains(&list.capacity());
        let position = large.vecs.iter().rposition(fits);
        let Some(list) = position.and_then(|position| large.vecs.remove(position)) else {
            drop(large);
            return Vec::with_capacity(count);
        };
        large.items -= list.capacity();
        list
    }

    /// Keeps a large `Vec`. If there is no room, it replaces the oldest ones.
    #[cold]
    fn put_large(&self, list: Vec<T>) {
        let items_max = LARGE_BYTES_MAX.checked_div(size_of::<T>()).unwrap_or(0);
        if !(1..=items_max).contains(&list.capacity()) {
            return;
        }
        let mut large = self.large();
        large.items += list.capacity();
        large.vecs.push_back(list);
        while large.items > items_max
            && let Some(oldest) = large.vecs.pop_front()
        {
            large.items -= oldest.capacity();
        }
    }

    /// Takes a batch from the shared queue. Returns one `Vec`, and keeps the others for this
    /// thread.
    fn refill(&self) -> Vec<T> {
        self.create_local();
        let Some(mut batch) = self.batches().pop() else { return Vec::new() };
        let list = std::mem::take(&mut batch[BATCH - 1]);
        self.with_local(|local| {
            // The thread had none left.
            local.len = BATCH - 1;
            for (place, list) in local.vecs.iter_mut().zip(batch) {
                *place = list;
            }
        });
        list
    }

    /// Moves half of this thread's `Vec`s to the shared queue, and keeps `list`.
    #[inline(never)]
    fn spill(&self, list: Vec<T>) {
        self.create_local();
        self.with_local(|local| {
            if local.len > BATCH {
                let mut batch = Batch::<T>::default();
                // The older half.
                batch.swap_with_slice(&mut local.vecs[..BATCH]);
                local.vecs.rotate_left(BATCH);
                local.len -= BATCH;
                // If the queue is full, the batch is dropped.
                let _ = self.batches().push(batch);
            }
            local.vecs[local.len] = list;
            local.len += 1;
        });
    }

    /// Creates this thread's [`Local`] if there is none yet.
    fn create_local(&self) {
        let number = self.number();
        let _ = LOCALS.try_with(|locals| {
            let Ok(mut locals) = locals.try_borrow_mut() else { return };
            while locals.len() <= number {
                locals.push(Box::new(()));
            }
            if !locals[number].is::<Local<T>>() {
                locals[number] = Box::<Local<T>>::default();
            }
        });
    }

    /// Returns how many small `Vec`s this thread can take without an allocation.
    #[must_use]
    pub fn ready(&self) -> usize {
        let local = self.with_local(|local| local.len).unwrap_or_default();
        local + BATCH * self.batches.get().map_or(0, ArrayQueue::len)
    }
}

impl<T: 'static> Default for VecPool<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: 'static> fmt::Debug for VecPool<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VecPool").field("ready", &self.ready()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_a_vec_empty_with_its_capacity() {
        let lists = VecPool::new();
        let mut list = lists.take(3);
        list.extend([1u64, 2, 3]);
        let address = list.as_ptr();
        lists.put(list);
        assert_eq!(lists.ready(), 1);
        let again = lists.take(2);
        assert!(again.is_empty() && again.capacity() == 3 && again.as_ptr() == address);
    }

    #[test]
    fn reuses_a_large_vec_only_for_a_similar_length() {
        let lists = VecPool::<u8>::new();
        lists.put(Vec::with_capacity(1 << 20));
        assert_eq!(lists.take((1 << 19) - 1).capacity(), (1 << 19) - 1);
        assert_eq!(lists.take(1 << 19).capacity(), 1 << 20);
        for _ in 0..100 {
            lists.put(Vec::with_capacity(1 << 20));
        }
        lists.put(Vec::with_capacity(LARGE_BYTES_MAX + 1));
        assert_eq!(lists.large().items, LARGE_BYTES_MAX);
    }

    #[test]
    fn keeps_a_limited_number_of_small_vecs() {
        let lists = VecPool::<u8>::new();
        lists.put(Vec::new());
        lists.put(Vec::with_capacity(POOLED_VEC_BYTES_MAX + 1));
        assert_eq!(lists.ready(), 0);
        lists.put(Vec::with_capacity(POOLED_VEC_BYTES_MAX));
        assert_eq!(lists.ready(), 1);
        drop(lists.take(POOLED_VEC_BYTES_MAX));
        assert_eq!(lists.ready(), 0);
        for _ in 0..2 * POOLED_VECS_MAX {
            lists.put(Vec::with_capacity(1));
        }
        assert!((POOLED_VECS_MAX..=POOLED_VECS_MAX + 2 * BATCH).contains(&lists.ready()));
    }

    #[test]
    fn reuses_vecs_that_another_thread_dropped() {
        let lists = VecPool::<u8>::new();
        let dropped = 10 * BATCH;
        std::thread::scope(|scope| {
            scope.spawn(|| (0..dropped).for_each(|_| lists.put(Vec::with_capacity(7))));
        });
        // The `Vec`s that the thread kept are gone.
        assert!((dropped - 2 * BATCH..=dropped).contains(&lists.ready()));
        for left in (0..lists.ready()).rev() {
            assert_eq!(lists.take(0).capacity(), 7);
            assert_eq!(lists.ready(), left);
        }
        assert_eq!(lists.take(0).capacity(), 0);
    }
}
