//! The environment of a fuzz target.
//!
//! `fuzz/src/lib.rs` makes one that counts memory for the fuzzers, and tests use [`Env::uncounted`].

use std::time::Instant;

/// The clock and the memory counter of a fuzz target.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::exhaustive_structs, reason = "private")]
pub struct Env {
    /// The current time. It does not advance.
    pub now: Instant,
    /// Runs a closure, and returns by how much it increased the peak of allocated memory, in bytes.
    pub peak_of: fn(&mut dyn FnMut()) -> usize,
}

impl Env {
    /// Creates an environment that does not count memory. `peak_of` returns 0.
    #[must_use]
    pub fn uncounted(now: Instant) -> Self {
        let peak_of = |run: &mut dyn FnMut()| {
            run();
            0
        };
        Self { now, peak_of }
    }

    /// Checks that the peak memory use of `run` is at most `max` bytes.
    #[track_caller]
    pub(super) fn check_peak(&self, max: usize, run: impl FnOnce()) {
        let mut run = Some(run);
        let peak = (self.peak_of)(&mut || run.take().expect("it runs once")());
        assert!(peak <= max, "{peak} bytes, {max} at most");
    }
}
