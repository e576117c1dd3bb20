//! Tunes the allocator, if the application asks for it.

use crate::wire::append::REQUEST_BYTES;

/// Makes glibc keep up to 4 MiB of free memory in each arena, for the whole process.
///
/// Call it once at the start if commands have tens of KiB. They then cause fewer page faults. It does nothing with another
/// allocator, or if the process has set a threshold itself.
///
/// By default glibc keeps 128 KiB. Freeing a larger block raises that limit to twice the block's size (`man mallopt`).
/// This function frees such a block. The transport reuses its buffers, so it might never free one.
pub fn raise_glibc_thresholds() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(2 * REQUEST_BYTES)));
}
