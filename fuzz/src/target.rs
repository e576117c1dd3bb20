//! The program of each fuzz target. Its name selects the body, and `src/lib.rs` says where the bodies are.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| raftwire_fuzz::run(env!("CARGO_BIN_NAME"), input));
