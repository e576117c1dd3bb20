//! The program of each fuzz target. Its name selects the body, and `src/lib.rs` says where the bodies are.

use libfuzzer_sys::arbitrary::{Arbitrary, Result, Unstructured};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};
use std::fmt;

const NAME: &str = env!("CARGO_BIN_NAME");

fuzz_target!(init: raftwire_fuzz::print_failures(NAME), |input: Input<'_>| raftwire_fuzz::run(NAME, input.0));

fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    raftwire_fuzz::mutate(NAME, data, size, max_size, seed, fuzzer_mutate)
});

/// The bytes of an input, with the text for `cargo fuzz fmt`.
struct Input<'a>(&'a [u8]);

impl<'a> Arbitrary<'a> for Input<'a> {
    fn arbitrary(bytes: &mut Unstructured<'a>) -> Result<Self> {
        bytes.bytes(bytes.len()).map(Self)
    }
}

impl fmt::Debug for Input<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        raftwire_fuzz::describe(NAME, self.0, f)
    }
}
