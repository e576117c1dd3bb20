//! Compressed streams, and compressed parts of snapshots.
//!
//! The fuzz input is a list of sizes for splitting the data, followed by the data. The target checks these properties:
//!
//! - Decoded as sections, the data expands to at most 128 KiB per section. Memory use does not grow with the data.
//! - Decoded as a snapshot part, the data expands to at most 256 KiB.
//! - Compressing and then decompressing returns the same data, whether the sections arrive whole, byte by byte or in pieces.
//! - If the input is a recipe for [`session`], sections and parts give exactly their contents, or the expected error.

mod session;

use super::Choices;
use super::env::Env;
use super::input::Input;
use crate::buf::WriteQueue;
use crate::transport::CompressionError;
use crate::transport::protocol::compression::{
    Compressor, Decompressor, PLAIN_BYTES_MAX, PREFIX_BYTES, PartCompressor, STATE_BYTES,
    decompress_part, stored_prefix,
};
use bytes::Buf;
use std::iter::{empty, repeat};

const PART_BYTES_MAX: usize = 256 << 10;

pub(super) fn sections(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let mut input = Input(input);
    let sizes = input.sizes();
    let bytes = input.rest();
    check_bounds(bytes, sizes.clone(), env);

    let sections = compress(bytes.split_inclusive(|byte| *byte == 0xff));
    let cuts: [&mut dyn Iterator<Item = usize>; 3] = [&mut empty(), &mut repeat(1), &mut { sizes }];
    for sizes in cuts {
        assert_eq!(contents(&sections, sizes).as_deref(), Ok(bytes));
    }
}

fn generated(mut choices: Choices<'_>, env: &Env) {
    let sizes = Input(choices.bytes(1)).sizes();
    let (mut part, expected) = session::part(&mut choices, PART_BYTES_MAX);
    assert_eq!(decompress_part(&part), expected);
    choices.damage(&mut part);
    env.check_peak(PART_BYTES_MAX, || drop(decompress_part(&part)));

    let (mut pieces, expected) = if choices.one_in(2) {
        let batches: Vec<_> = (0..choices.below(6)).map(|_| session::batch(&mut choices)).collect();
        let mut compressor = PartCompressor::default();
        for part in batches.iter().flat_map(|batch| batch.chunks(PART_BYTES_MAX)) {
            if let Some(compressed) = compressor.compress(part) {
                assert_eq!(decompress_part(&compressed).as_deref(), Some(part));
            }
        }
        (vec![compress(batches.iter().map(Vec::as_slice))], Ok(batches.concat()))
    } else {
        session::sections(&mut choices)
    };
    let sections = pieces.concat();
    assert_eq!(contents(&sections, empty()), expected);
    assert_eq!(contents(&sections, sizes.clone()), expected, "in pieces");
    let at = choices.below(pieces.len());
    choices.damage(&mut pieces[at]);
    check_bounds(&pieces.concat(), sizes, env);
}

/// Checks how far `bytes` expand, as sections and as a part.
fn check_bounds(bytes: &[u8], sizes: impl Iterator<Item = usize>, env: &Env) {
    let mut len = 0;
    env.check_peak(STATE_BYTES, || _ = decompress(bytes, sizes, |plain| len += plain.len()));
    assert!(len <= bytes.len() / (PREFIX_BYTES + 1) * PLAIN_BYTES_MAX);
    env.check_peak(PART_BYTES_MAX, || drop(decompress_part(bytes)));
}

fn compress<'a>(batches: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let (mut compressor, mut out) = (Compressor::new(), WriteQueue::new());
    for mut batch in batches {
        while let len @ 1.. = batch.len() {
            if compressor.stores(len) {
                out.put(&stored_prefix(len));
                out.put(std::mem::take(&mut batch));
            } else {
                compressor
                    .compress(&mut batch, len, &mut out)
                    .expect("any bytes can be compressed");
            }
        }
    }
    out.copy_to_bytes(out.len()).into()
}

/// Returns the contents of complete sections.
fn contents(
    sections: &[u8],
    sizes: impl Iterator<Item = usize>,
) -> Result<Vec<u8>, CompressionError> {
    let mut stream = Vec::new();
    let is_complete = decompress(sections, sizes, |plain| stream.extend_from_slice(plain))?;
    assert!(is_complete, "the decompressor is between two sections");
    Ok(stream)
}

/// Passes the contents of `sections` to `on_plain`. Returns whether the last section is complete.
fn decompress(
    mut sections: &[u8],
    mut sizes: impl Iterator<Item = usize>,
    mut on_plain: impl FnMut(&[u8]),
) -> Result<bool, CompressionError> {
    let mut decompressor = Decompressor::default();
    while !sections.is_empty() {
        let size = sizes.next().unwrap_or(usize::MAX).max(1);
        let mut piece;
        (piece, sections) = sections.split_at(size.min(sections.len()));
        while let plain @ [_, ..] = decompressor.next(&mut piece, size.saturating_mul(64))? {
            on_plain(plain);
        }
    }
    assert!(decompressor.stored_left() == 0 || !decompressor.is_between_sections());
    Ok(decompressor.is_between_sections())
}
