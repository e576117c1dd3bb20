//! The body is in `raftwire::fuzzing`.

#![no_main]

raftwire_fuzz::target!("call_frames");
