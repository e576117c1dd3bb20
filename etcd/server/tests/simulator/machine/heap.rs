//! The memory of simulated threads. A seed gives the same addresses again, because some code orders things by them.
//!
//! The scheduler may interrupt a thread at each allocation, also while the thread holds a lock.

#![expect(unsafe_code, reason = "the allocator maps and hands out raw memory")]

use super::scheduler::{self, is_simulated};
use nix::libc;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ops::Range;
use std::ptr;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering::Relaxed};

/// The address range of the heap. Linux normally leaves it unused. A run that needs more memory fails.
const ADDRESSES: Range<usize> = 128 << 30..136 << 30;

/// The size of the smallest block.
const GRAIN_BYTES: usize = 16;
/// The address of a table with a `u16` for each 16 bytes of the heap. It names the owner of the block that begins there.
const OWNERS: usize = 127 << 30;

thread_local! {
    /// The simulated process that owns this thread's new allocations. 0 means the simulator itself.
    pub(super) static OWNER: Cell<u16> = const { Cell::new(0) };
}

/// The current and the peak heap use of each simulated process, in bytes.
static USED: [AtomicUsize; 1 << 16] = [const { AtomicUsize::new(0) }; 1 << 16];
pub(super) static PEAKS: [AtomicUsize; 1 << 16] = [const { AtomicUsize::new(0) }; 1 << 16];

/// Only one simulated thread runs at a time, so this needs no lock.
struct Heap {
    unused: AtomicUsize,
    /// The first free block for each power of two, or 0. A free block holds the address of the next one.
    free: [AtomicUsize; 64],
}

#[global_allocator]
static HEAP: Heap =
    Heap { unused: AtomicUsize::new(ADDRESSES.start), free: [const { AtomicUsize::new(0) }; 64] };

/// Call it before the first thread is simulated.
pub(super) fn reserve() {
    map(OWNERS..ADDRESSES.end);
}

/// The size of each thread's stack.
pub(super) const STACK_BYTES: usize = 8 << 20;

/// Returns a new stack, with unmapped pages below it.
///
/// The C library would reuse the stack of a thread as soon as that has really ended. A stack's address is also its
/// thread's id, and the standard library has a map that is sorted by such addresses. Its allocations would vary.
pub(super) fn stack() -> *mut libc::c_void {
    static NEXT: AtomicUsize = AtomicUsize::new(ADDRESSES.end + STACK_BYTES);
    let start = NEXT.fetch_add(2 * STACK_BYTES, Relaxed);
    let stack = map(start..start + STACK_BYTES);
    // SAFETY: This advice changes no content. Without it, each thread might take 2 MiB.
    unsafe { libc::madvise(stack, STACK_BYTES, libc::MADV_NOHUGEPAGE) };
    stack
}

fn map(addresses: Range<usize>) -> *mut libc::c_void {
    let (rights, kind) = (
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
    );
    // SAFETY: Without `MAP_FIXED`, this replaces no other memory.
    let start =
        unsafe { libc::mmap(addresses.start as *mut _, addresses.len(), rights, kind, -1, 0) };
    assert_eq!(
        start as usize, addresses.start,
        "the simulator needs more addresses. Check `ulimit -v` and vm.max_map_count"
    );
    start
}

fn power(layout: Layout) -> usize {
    layout.size().max(layout.align()).max(GRAIN_BYTES).next_power_of_two().ilog2() as usize
}

fn owner_of(block: usize) -> &'static AtomicU16 {
    assert!(ADDRESSES.contains(&block));
    let owner = (OWNERS as *const AtomicU16).wrapping_add((block - ADDRESSES.start) / GRAIN_BYTES);
    // SAFETY: `reserve` has mapped the table for all of these addresses, and it stays mapped.
    unsafe { &*owner }
}

/// Adds a new block to the heap use of the current process. Returns the block's pointer.
fn hand_out(block: usize, bytes: usize) -> *mut u8 {
    owner_of(block).store(OWNER.get(), Relaxed);
    let owner = usize::from(OWNER.get());
    PEAKS[owner].fetch_max(USED[owner].fetch_add(bytes, Relaxed) + bytes, Relaxed);
    block as *mut u8
}

// SAFETY: A block is aligned to its size, and is either free or has one owner. A panic in the scheduler ends the program.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !is_simulated() {
            // SAFETY: The caller upholds the contract of `alloc`.
            return unsafe { System.alloc(layout) };
        }
        scheduler::step();
        let (free, bytes) = (&self.free[power(layout)], 1 << power(layout));
        let mut block = free.load(Relaxed);
        if block != 0 {
            // SAFETY: The block is free, so `dealloc` has written the address of the next one into it.
            free.store(unsafe { *(block as *const usize) }, Relaxed);
            return hand_out(block, layout.size());
        }
        block = self.unused.load(Relaxed).next_multiple_of(bytes);
        if block.saturating_add(bytes) > ADDRESSES.end {
            return ptr::null_mut();
        }
        self.unused.store(block + bytes, Relaxed);
        hand_out(block, layout.size())
    }

    /// A thread that has just left the simulation runs beside the others, so its blocks are never used again.
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if !ADDRESSES.contains(&(block as usize)) {
            // SAFETY: A block outside `ADDRESSES` comes from `System`, and the caller passes its layout.
            unsafe { System.dealloc(block, layout) };
        } else if is_simulated() {
            USED[usize::from(owner_of(block as usize).load(Relaxed))]
                .fetch_sub(layout.size(), Relaxed);
            let next = self.free[power(layout)].swap(block as usize, Relaxed);
            // SAFETY: The caller has given up the block, which has room for an address.
            unsafe { (block as usize as *mut usize).write(next) };
        }
    }
}
