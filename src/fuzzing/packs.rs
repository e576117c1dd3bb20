//! Compressed streams, and compressed parts of snapshots.
//!
//! The fuzz input is a list of sizes for splitting the data, followed by the data. The target checks these properties:
//!
//! - Decoded as packs, the data expands to at most 128 KiB per pack. Memory use does not grow with the data.
//! - Decoded as a snapshot part, the data expands to at most 256 KiB.
//! - Packing and then unpacking returns the same data, whether the packs arrive whole, byte by byte or in pieces.

use super::env::Env;
use super::input::Input;
use crate::buf::WriteQueue;
use crate::transport::PackError;
use crate::transport::compression::{
    PLAIN_BYTES_MAX, PREFIX_BYTES, Packer, STATE_BYTES, Unpacker, stored_prefix, unpack_part,
};
use bytes::Buf;
use std::iter::{empty, repeat};

pub(super) fn packs(input: &[u8], env: &Env) {
    let mut input = Input(input);
    let sizes = input.sizes();
    let bytes = input.rest();

    let mut len = 0;
    env.check_peak(STATE_BYTES, || _ = unpack(bytes, sizes.clone(), |plain| len += plain.len()));
    assert!(len <= bytes.len() / (PREFIX_BYTES + 1) * PLAIN_BYTES_MAX);
    env.check_peak(256 << 10, || drop(unpack_part(bytes)));

    let (mut packer, mut out) = (Packer::new(), WriteQueue::new());
    for mut batch in bytes.split_inclusive(|byte| *byte == 0xff) {
        while let len @ 1.. = batch.len() {
            if packer.stores(len) {
                out.put(&stored_prefix(len));
                out.put(std::mem::take(&mut batch));
            } else {
                packer.pack(&mut batch, len, &mut out).expect("any bytes can be compressed");
            }
        }
    }
    let cuts: [&mut dyn Iterator<Item = usize>; 3] = [&mut empty(), &mut repeat(1), &mut { sizes }];
    for sizes in cuts {
        let mut stream = Vec::new();
        assert_eq!(unpack(out.chunk(), sizes, |plain| stream.extend_from_slice(plain)), Ok(true));
        assert_eq!(stream, bytes);
    }
}

/// Passes the contents of `packs` to `on_plain`. Returns whether the last pack is complete.
fn unpack(
    mut packs: &[u8],
    mut sizes: impl Iterator<Item = usize>,
    mut on_plain: impl FnMut(&[u8]),
) -> Result<bool, PackError> {
    let mut unpacker = Unpacker::default();
    while !packs.is_empty() {
        let size = sizes.next().unwrap_or(usize::MAX).max(1);
        let mut piece;
        (piece, packs) = packs.split_at(size.min(packs.len()));
        while let plain @ [_, ..] = unpacker.next(&mut piece, size.saturating_mul(64))? {
            on_plain(plain);
        }
    }
    Ok(unpacker.is_between_packs())
}
