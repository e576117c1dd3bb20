//! Builds sections and compressed parts from a recipe.
//!
//! The compressor never exceeds a limit. So this module writes the raw and the repeating blocks of zstd itself (RFC 8878).

use crate::fuzzing::Choices;
use crate::transport::CompressionError;
use crate::transport::protocol::compression::{PLAIN_BYTES_MAX, stored_prefix};

/// The header of a zstd frame with a window of 256 KiB.
const FRAME_HEADER: &[u8] = b"\x28\xb5\x2f\xfd\0\x40";

/// An empty block that ends the zstd frame.
const LAST_BLOCK: [u8; 3] = [1, 0, 0];

/// Returns each section of a stream, and the contents of all sections or the error in the last one.
pub(super) fn sections(
    choices: &mut Choices<'_>,
) -> (Vec<Vec<u8>>, Result<Vec<u8>, CompressionError>) {
    let (mut sections, mut plain, mut header) = (Vec::new(), Vec::new(), FRAME_HEADER);
    for _ in 0..=choices.below(6) {
        if choices.one_in(3) {
            let len = choices.length(PLAIN_BYTES_MAX).max(1);
            let stored = choices.payload(len);
            sections.push([&stored_prefix(len)[..], &stored].concat());
            plain.extend(stored);
            continue;
        }
        let (mut blocks, start) = (std::mem::take(&mut header).to_vec(), plain.len());
        put_blocks(choices, PLAIN_BYTES_MAX, &mut blocks, &mut plain);
        let mut error =
            (plain.len() - start > PLAIN_BYTES_MAX).then_some(CompressionError::Expansion);
        if error.is_none() && choices.one_in(32) {
            blocks.extend(LAST_BLOCK);
            error = Some(CompressionError::FrameEnded);
        }
        sections.push([&[1], &stored_prefix(blocks.len())[1..], &blocks].concat());
        if let Some(error) = error {
            return (sections, Err(error));
        }
    }
    (sections, Ok(plain))
}

/// Returns a compressed part, and its contents unless they are empty or longer than `bytes_max`.
pub(super) fn part(choices: &mut Choices<'_>, bytes_max: usize) -> (Vec<u8>, Option<Vec<u8>>) {
    let (mut part, mut plain) = (FRAME_HEADER.to_vec(), Vec::new());
    put_blocks(choices, bytes_max, &mut part, &mut plain);
    part.extend(LAST_BLOCK);
    (part, (1..=bytes_max).contains(&plain.len()).then_some(plain))
}

/// Appends zstd blocks to `out`, and their contents to `plain`. The contents may be a byte longer than `bytes_max`.
fn put_blocks(choices: &mut Choices<'_>, bytes_max: usize, out: &mut Vec<u8>, plain: &mut Vec<u8>) {
    let mut left = match choices.one_in(16) {
        true => bytes_max + choices.below(2),
        false => choices.length(bytes_max),
    };
    loop {
        let len = (left - choices.length(left / 2)).min(PLAIN_BYTES_MAX);
        let repeats = len > 0 && choices.one_in(2);
        let contents = if repeats { vec![choices.byte(); len] } else { choices.payload(len) };
        out.extend(&(len << 3 | usize::from(repeats) << 1).to_le_bytes()[..3]);
        out.extend(if repeats { &contents[..1] } else { &contents });
        plain.extend(contents);
        left -= len;
        if left == 0 {
            return;
        }
    }
}

/// Returns a batch for the compressor. Some batches do not shrink, so that the compressor backs off.
pub(super) fn batch(choices: &mut Choices<'_>) -> Vec<u8> {
    let len = choices.pick(&[0, 127, 1000]) + choices.length(2 * PLAIN_BYTES_MAX);
    let mut batch = choices.payload(len);
    if choices.one_in(4) {
        fastrand::Rng::with_seed(choices.byte().into()).fill(&mut batch);
    }
    batch
}
