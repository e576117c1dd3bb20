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
        // A raw stream gets all checks, also byte by byte. The longer it is, the fewer turns it gets.
        None => has_sessions && random.usize(..size + 64) >= 16,
    };
    if is_replaced {
        let recipe = Choices::recipe(random.u64(..));
        let size = recipe.len().min(max_size);
        data[..size].copy_from_slice(&recipe[..size]);
        return size;
    }
    let size = fuzzer_mutate(data, size, max_size);
    // Large sessions reach more branches, so they fill the corpus. If their mutations stayed large, they would take all the time.
    if has_sessions && let Some([Choices::MARK, cost @ ..]) = data.get_mut(..=Session::COST_BYTES) {
        random.fill(cost);
    }
    size
}
