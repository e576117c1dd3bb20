//! Calls each method of both counting allocators, from several threads. The step `miri` runs this program.

#![allow(dead_code, reason = "the allocators have further functions")]

#[path = "../perf/count/src/allocator.rs"]
mod count;
#[path = "../tests/testkit/src/allocator.rs"]
mod testkit;

#[cfg(feature = "count")]
#[global_allocator]
static ALLOCATOR: count::Counting = count::Counting;

#[cfg(not(feature = "count"))]
#[global_allocator]
static ALLOCATOR: testkit::CountingAllocator = testkit::CountingAllocator::new();

/// A type with a large alignment. The system's allocator has separate code for such types.
#[derive(Clone, Copy, PartialEq)]
#[repr(align(256))]
struct Aligned(u8);

fn grow_and_shrink<T: Copy + PartialEq>(value: T) {
    let mut list = vec![value; 3];
    list.resize(40, value);
    list.truncate(5);
    list.shrink_to_fit();
    assert!(list == [value; 5]);
}

fn main() {
    count::resume();
    // There are more threads than `Counting` has slots.
    std::thread::scope(|scope| {
        for _ in 0..40 {
            scope.spawn(|| {
                // `vec![0; n]` calls `alloc_zeroed`, so this line tests that method.
                grow_and_shrink(0_u8);
                grow_and_shrink(Aligned(1));
            });
        }
    });
}
