//! Lists the slices of a batch for one vectored write.
//!
//! `writer.rs` makes the write.

use super::batch::BATCH_SLICES_MAX;
use crate::buf::WriteQueue;
use bytes::Buf;
use std::io::IoSlice;

/// The highest number of slices in one call. This is Linux's limit. The array takes 16 KiB of stack.
const SLICES_PER_CALL: usize = 1024;
const _: () = assert!(BATCH_SLICES_MAX < SLICES_PER_CALL, "a full batch fits one call");

/// Most batches have fewer slices than this. A smaller array is faster to fill.
const FEW_SLICES: usize = 32;

/// Calls `write` with as many slices of `buffer` as one system call takes.
pub(super) fn with_slices<T>(buffer: &WriteQueue, write: impl FnOnce(&[IoSlice<'_>]) -> T) -> T {
    match buffer.slices() {
        ..=FEW_SLICES => with_array::<FEW_SLICES, T>(buffer, write),
        _ => with_array::<SLICES_PER_CALL, T>(buffer, write),
    }
}

// Inlining would put the large array on the stack for every write.
#[inline(never)]
fn with_array<const MAX: usize, T>(
    buffer: &WriteQueue,
    write: impl FnOnce(&[IoSlice<'_>]) -> T,
) -> T {
    let mut slices = [IoSlice::new(&[]); MAX];
    let filled = buffer.chunks_vectored(&mut slices);
    write(&slices[..filled])
}
