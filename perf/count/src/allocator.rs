//! A global allocator with counters: the system's, or mimalloc with the feature `mimalloc`.
//!
//! Each program installs it itself, with `#[global_allocator]` on a static [`Counting`].
//!
//! Memory must go back to the allocator that it came from, so the choice never changes. The first
//! allocation happens before `main`. So the choice comes from the environment ([`VARIABLE`]).
//!
//! Counting is off by default ([`resume`], [`pause`]). Each thread has its own counters, so an
//! allocation takes less than 1 ns longer. With shared atomic counters it would take 9 ns.

#![allow(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait, and `std::env` would allocate")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ffi::CStr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

/// The environment variable for the choice: `mimalloc`, or anything else for the system's allocator.
pub const VARIABLE: &CStr = c"RAFTWIRE_ALLOCATOR";

static COUNTING: AtomicBool = AtomicBool::new(false);

/// The counters. Each of the first threads has its own slot. All others share the last one.
static SLOTS: [Slot; SLOTS_COUNT] = [const { Slot::new() }; SLOTS_COUNT];
const SLOTS_COUNT: usize = 32;
const SHARED_SLOT: usize = SLOTS_COUNT - 1;
static SLOTS_TAKEN: AtomicUsize = AtomicUsize::new(0);

/// The sum of what [`take`] has returned.
static TAKEN: Slot = Slot::new();

thread_local! {
    // The allocator can always use this, because it needs neither memory nor a destructor.
    static SLOT: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// The counters of a thread. They have their own cache line, so that threads do not slow each other down.
#[derive(Debug)]
#[repr(align(64))]
struct Slot {
    allocations: AtomicU64,
    bytes: AtomicU64,
}

impl Slot {
    const fn new() -> Self {
        Self { allocations: AtomicU64::new(0), bytes: AtomicU64::new(0) }
    }
}

/// The allocations of the process while counting was on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allocations {
    /// The number of calls that returned memory. Growing a buffer in place counts too.
    pub count: u64,
    pub bytes: u64,
}

/// Starts to count the allocations of all threads.
pub fn resume() {
    COUNTING.store(true, Relaxed);
}

/// Stops counting. The counters keep their values.
pub fn pause() {
    COUNTING.store(false, Relaxed);
}

/// Runs `work` while counting is off.
pub(crate) fn uncounted<R>(work: impl FnOnce() -> R) -> R {
    let was_counting = COUNTING.swap(false, Relaxed);
    let result = work();
    COUNTING.store(was_counting, Relaxed);
    result
}

/// Returns everything counted since the process started.
pub fn total() -> Allocations {
    let mut total = Allocations::default();
    for slot in &SLOTS {
        total.count += slot.allocations.load(Relaxed);
        total.bytes += slot.bytes.load(Relaxed);
    }
    total
}

/// Returns what was counted since the last call.
pub fn take() -> Allocations {
    let Allocations { count, bytes } = total();
    Allocations {
        count: count - TAKEN.allocations.swap(count, Relaxed),
        bytes: bytes - TAKEN.bytes.swap(bytes, Relaxed),
    }
}

/// Returns true if [`Counting`] is the global allocator. Otherwise all counts stay zero.
pub fn is_installed() -> bool {
    let (was_counting, before) = (COUNTING.swap(true, Relaxed), total());
    drop(std::hint::black_box(Box::new(0)));
    COUNTING.store(was_counting, Relaxed);
    total() != before
}

/// Returns the name of the allocator behind [`Counting`]: `system` or `mimalloc`.
pub fn name() -> &'static str {
    #[cfg(feature = "mimalloc")]
    if choice::is_mimalloc() {
        return "mimalloc";
    }
    "system"
}

#[inline]
fn count(bytes: usize) {
    if !COUNTING.load(Relaxed) {
        return;
    }
    let at = match SLOT.get() {
        usize::MAX => take_slot(),
        at => at,
    };
    let slot = &SLOTS[at];
    if at == SHARED_SLOT {
        slot.allocations.fetch_add(1, Relaxed);
        slot.bytes.fetch_add(bytes as u64, Relaxed);
    } else {
        // No other thread writes to this slot.
        slot.allocations.store(slot.allocations.load(Relaxed) + 1, Relaxed);
        slot.bytes.store(slot.bytes.load(Relaxed) + bytes as u64, Relaxed);
    }
}

#[cold]
fn take_slot() -> usize {
    let at = SLOTS_TAKEN.fetch_add(1, Relaxed).min(SHARED_SLOT);
    SLOT.set(at);
    at
}

/// Calls a method of the chosen allocator.
macro_rules! chosen {
    ($($call:tt)*) => {{
        #[cfg(feature = "mimalloc")]
        if choice::is_mimalloc() {
            // SAFETY: the choice never changes, so each pointer goes back to the allocator that it
            // came from. The caller of `GlobalAlloc` guarantees the rest.
            return unsafe { mimalloc::MiMalloc.$($call)* };
        }
        // SAFETY: as above.
        unsafe { System.$($call)* }
    }};
}

/// The system's allocator with counters. Make it the `#[global_allocator]` of your program.
#[derive(Debug)]
pub struct Counting;

// SAFETY: each method passes its arguments to the same allocator, which fulfils the contract of
// `GlobalAlloc`. Nothing here allocates or unwinds.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        chosen!(alloc(layout))
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        chosen!(alloc_zeroed(layout))
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size);
        chosen!(realloc(pointer, layout, size))
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        chosen!(dealloc(pointer, layout));
    }
}

#[cfg(feature = "mimalloc")]
mod choice {
    use std::ffi::CStr;
    use std::sync::OnceLock;

    #[inline]
    pub(super) fn is_mimalloc() -> bool {
        // A `OnceLock` does not allocate.
        static CHOICE: OnceLock<bool> = OnceLock::new();
        *CHOICE.get_or_init(|| {
            // SAFETY: the name ends in NUL, and `getenv` neither allocates nor writes. The first
            // allocation happens while there is only one thread, so none changes the environment.
            let value = unsafe { libc::getenv(super::VARIABLE.as_ptr()) };
            // SAFETY: a pointer that is not null points to a string that ends in NUL.
            !value.is_null() && unsafe { CStr::from_ptr(value) } == c"mimalloc"
        })
    }
}
