//! Expands a short input of a fuzzer into a long one.
//!
//! libFuzzer begins with inputs of four bytes, and makes them longer only slowly. Such an input is too short to fill a field
//! with a large number. Without the expansion, a short run would miss a field that loses its high bits.

use std::borrow::Cow;

/// An input of at most this size is a seed.
const SEED_BYTES_MAX: usize = 8;

/// How many random bytes a seed stands for.
const EXPANDED_BYTES: usize = 300;

/// Returns random bytes if `input` is a seed, and otherwise `input`.
pub(crate) fn expand(input: &[u8]) -> Cow<'_, [u8]> {
    if !(1..=SEED_BYTES_MAX).contains(&input.len()) {
        return input.into();
    }
    let seed = input.iter().fold(0, |seed, byte| seed << 8 | u64::from(*byte));
    let mut bytes = vec![0; EXPANDED_BYTES];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes.into()
}
