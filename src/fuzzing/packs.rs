//! Compressed streams, and compressed parts of snapshots.
//!
//! The fuzz input is a list of sizes for splitting the data, followed by the data. The target checks these properties:
//!
//! - Decoded as packs, the data expands to at most 128 KiB per pack. Memory use does not grow with the data.
//! - Decoded as a snapshot part, the data expands to at most 256 KiB.
//! - Packing and then unpacking returns the same data, whether the packs arrive whole, byte by byte or in pieces.
//! - If the input is a recipe for [`session`], packs and parts give exactly their contents, or the expected error.

mod session;

use super::Choices;
use super::env::Env;
use super::input::Input;
use crate::buf::WriteQueue;
use crate::transport::PackError;
use crate::transport::protocol::compression::{
    PLAIN_BYTES_MAX, PREFIX_BYTES, Packer, PartPacker, STATE_BYTES, Unpacker, stored_prefix,
    unpack_part,
};
use bytes::Buf;
use std::iter::{empty, repeat};

const PART_BYTES_MAX: usize = 256 << 10;

pub(super) fn packs(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let mut input = Input(input);
    let sizes = input.sizes();
    let bytes = input.rest();
    check_bounds(bytes, sizes.clone(), env);

    let packs = pack(bytes.split_inclusive(|byte| *byte == 0xff));
    let cuts: [&mut dyn Iterator<Item = usize>; 3] = [&mut empty(), &mut repeat(1), &mut { sizes }];
    for sizes in cuts {
        assert_eq!(contents(&packs, sizes).as_deref(), Ok(bytes));
    }
}

fn generated(mut choices: Choices<'_>, env: &Env) {
    let sizes = Input(choices.bytes(1)).sizes();
    let (mut part, expected) = session::part(&mut choices, PART_BYTES_MAX);
    assert_eq!(unpack_part(&part), expected);
    choices.damage(&mut part);
    env.check_peak(PART_BYTES_MAX, || drop(unpack_part(&part)));

    let (mut pieces, expected) = if choices.one_in(2) {
        let batches: Vec<_> = (0..choices.below(6)).map(|_| session::batch(&mut choices)).collect();
        let mut packer = PartPacker::default();
        for part in batches.iter().flat_map(|batch| batch.chunks(PART_BYTES_MAX)) {
            if let Some(packed) = packer.pack(part) {
                assert_eq!(unpack_part(&packed).as_deref(), Some(part));
            }
        }
        (vec![pack(batches.iter().map(Vec::as_slice))], Ok(batches.concat()))
    } else {
        session::packs(&mut choices)
    };
    let packs = pieces.concat();
    assert_eq!(contents(&packs, empty()), expected);
    assert_eq!(contents(&packs, sizes.clone()), expected, "in pieces");
    let at = choices.below(pieces.len());
    choices.damage(&mut pieces[at]);
    check_bounds(&pieces.concat(), sizes, env);
}

/// Checks how far `bytes` expand, as packs and as a part.
fn check_bounds(bytes: &[u8], sizes: impl Iterator<Item = usize>, env: &Env) {
    let mut len = 0;
    env.check_peak(STATE_BYTES, || _ = unpack(bytes, sizes, |plain| len += plain.len()));
    assert!(len <= bytes.len() / (PREFIX_BYTES + 1) * PLAIN_BYTES_MAX);
    env.check_peak(PART_BYTES_MAX, || drop(unpack_part(bytes)));
}

fn pack<'a>(batches: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let (mut packer, mut out) = (Packer::new(), WriteQueue::new());
    for mut batch in batches {
        while let len @ 1.. = batch.len() {
            if packer.stores(len) {
                out.put(&stored_prefix(len));
                out.put(std::mem::take(&mut batch));
            } else {
                packer.pack(&mut batch, len, &mut out).expect("any bytes can be compressed");
            }
        }
    }
    out.copy_to_bytes(out.len()).into()
}

/// Returns the contents of complete packs.
fn contents(packs: &[u8], sizes: impl Iterator<Item = usize>) -> Result<Vec<u8>, PackError> {
    let mut stream = Vec::new();
    let is_complete = unpack(packs, sizes, |plain| stream.extend_from_slice(plain))?;
    assert!(is_complete, "the unpacker is between two packs");
    Ok(stream)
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
    assert!(unpacker.stored_left() == 0 || !unpacker.is_between_packs());
    Ok(unpacker.is_between_packs())
}
