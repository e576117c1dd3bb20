//! An allocator that counts the allocations of the whole process, and their bytes.

#![allow(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// The system's allocator, with counters for all threads.
///
/// A test that reads the counters needs a binary of its own, with these lines:
///
/// ```
/// use raftwire_testkit::CountingAllocator;
///
/// #[global_allocator]
/// static ALLOCATOR: CountingAllocator = CountingAllocator::new();
///
/// let before = ALLOCATOR.allocations();
/// let peak = ALLOCATOR.peak_of(&mut || drop(std::hint::black_box(vec![1_u8; 1000])));
/// assert_eq!((ALLOCATOR.allocations() - before, peak), (1, 1000));
/// ```
#[derive(Debug, Default)]
pub struct CountingAllocator {
    allocations: AtomicU64,
    live_bytes: AtomicUsize,
    peak_bytes: AtomicUsize,
}

impl CountingAllocator {
    pub const fn new() -> Self {
        Self {
            allocations: AtomicU64::new(0),
            live_bytes: AtomicUsize::new(0),
            peak_bytes: AtomicUsize::new(0),
        }
    }

    /// Returns the number of allocations since the process started.
    pub fn allocations(&self) -> u64 {
        self.allocations.load(SeqCst)
    }

    /// Returns the bytes that are allocated now.
    pub fn live_bytes(&self) -> usize {
        self.live_bytes.load(SeqCst)
    }

    /// Runs a closure, and returns by how many bytes it raised the peak of allocated memory.
    ///
    /// Only one thread should allocate meanwhile.
    pub fn peak_of(&self, run: &mut dyn FnMut()) -> usize {
        let before = self.live_bytes();
        self.peak_bytes.store(before, Relaxed);
        run();
        self.peak_bytes.load(Relaxed).saturating_sub(before)
    }

    fn grow(&self, bytes: usize) {
        self.allocations.fetch_add(1, Relaxed);
        let live = self.live_bytes.fetch_add(bytes, Relaxed) + bytes;
        self.peak_bytes.fetch_max(live, Relaxed);
    }

    fn shrink(&self, bytes: usize) {
        self.live_bytes.fetch_sub(bytes, Relaxed);
    }
}

// SAFETY: every call is forwarded unchanged to the system's allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.grow(layout.size());
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.grow(layout.size());
        // SAFETY: the caller upholds the contract of `alloc_zeroed`.
        unsafe { System.alloc_zeroed(layout) }
    }

    // Counts both the old and the new memory, because a reallocation that moves needs both.
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.grow(size);
        // SAFETY: the caller upholds the contract of `realloc`.
        let new = unsafe { System.realloc(pointer, layout, size) };
        self.shrink(layout.size());
        new
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        self.shrink(layout.size());
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}
