//! Prints, encodes and records the streams of etcd's peer transport.
//!
//! The command `raftwire` in `perf` parses the arguments and calls this library. The fuzz targets call it too.

#![forbid(unsafe_code)]
#![warn(missing_docs, clippy::exhaustive_enums)]

pub mod craft;
mod frame;
#[cfg(feature = "__fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod input;
pub mod inspect;
pub mod json;
pub mod tap;

pub use frame::Stream;
