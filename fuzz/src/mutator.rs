//! Mixes libFuzzer's mutations with new random recipes.
//!
//! A wrong comparison or a wrong number adds no branch, so coverage does not lead to it. New recipes
//! find such faults, because the generators aim at borders.

use raftwire::fuzzing::{Choices, Session};
use std::sync::OnceLock;

/// Changes the input `data[..size]` of the target `name`, and returns its new size.
///
/// `fuzzer_mutate` is libFuzzer's own mutation. It is an argument, so that the examples need not link libFuzzer.
pub fn mutate(
    name: &str,
    data: &mut [u8],
    size: usize,
    max_size: usize,
    seed: u32,
    fuzzer_mutate: fn(&mut [u8], usize, usize) -> usize,
) -> usize {
    static HAS_SESSIONS: OnceLock<bool> = OnceLock::new();
    let has_sessions =
        *HAS_SESSIONS.get_or_init(|| Session::of_target(name, &[Choices::MARK]).is_some());
    // libFuzzer asks for a shorter input when it minimizes a failure.
    if max_size < size {
        return fuzzer_mutate(data, size, max_size);
    }
    let mut random = fastrand::Rng::with_seed(seed.into());
    let is_replaced = match Choices::of(&data[..size]) {
        Some(_) => random.u8(..if has_sessions { 2 } else { 4 }) == 0,
        // Raw inputs run all checks, which is slow. So a longer raw input is more often replaced with a recipe.
        None => has_sessions && random.usize(..size + 64) >= 16,
    };
    if is_replaced {
        let recipe = Choices::recipe(random.u64(..));
        let size = recipe.len().min(max_size);
        data[..size].copy_from_slice(&recipe[..size]);
        return size;
    }
    let size = fuzzer_mutate(data, size, max_size);
    // Choose the session's size again. The corpus has mostly large sessions, which would slow the fuzzer down.
    if has_sessions && let Some([Choices::MARK, cost @ ..]) = data.get_mut(..=Session::COST_BYTES) {
        random.fill(cost);
    }
    size
}
