//! Counts allocations.

#[doc(hidden)]
pub mod allocator;
