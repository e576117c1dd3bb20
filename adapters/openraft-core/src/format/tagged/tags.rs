//! The tags, the styles and the limits, which the writer and the reader share.

pub(super) use crate::format::error::FormatError as Error;

pub(super) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// Limits the stack of the reader. `serde_json` reads up to 128 levels, and a command may wrap such a value.
pub(in crate::format) const DEPTH_MAX: usize = 256;

/// A store wraps a command in an entry, and a part of a command in the state. So it needs more levels than the network.
pub(in crate::format) const STORED_DEPTH_MAX: usize = DEPTH_MAX + 32;

pub(super) const UNIT: u8 = 0;
pub(super) const NONE: u8 = 1;
/// Marks `Some` only before one of the first three tags. `Some` of any other value is written as that value.
pub(super) const SOME: u8 = 2;
pub(super) const FALSE: u8 = 3;
pub(super) const TRUE: u8 = 4;
pub(super) const POSITIVE: u8 = 5;
/// The number with all bits inverted follows.
pub(super) const NEGATIVE: u8 = 6;
pub(super) const F32: u8 = 7;
pub(super) const F64: u8 = 8;
pub(super) const STRING: u8 = 9;
pub(super) const BYTES: u8 = 10;
/// A count from 1 to 255 follows, and as many values of type `u8`. serde passes a `Vec<u8>` as single values.
pub(super) const RUN: u8 = 11;
/// The expected length or 0 follows, then the values, then `END`.
pub(super) const LIST: u8 = 12;
/// Each key and its value follow, then `END`.
pub(super) const MAP: u8 = 13;
pub(super) const END: u8 = 14;
/// May precede the whole value in stored bytes, or in those of release 0.1.6. The reader skips it.
pub(super) const NEEDS_STYLE: u8 = 15;

/// A set of the flags below. Each flag shows one kind of value to the type as `serde_json` would show it.
pub(super) type Style = u8;

pub(super) const AS_WRITTEN: Style = 0;
/// An `Option` sees no `SOME`. A type may add the outer `Some` itself, with `deserialize_with`.
pub(super) const NO_SOME_IN_OPTION: Style = 1;
/// No other type sees `SOME`. That includes serde's buffer for tagged enums, untagged enums and flattened structs.
pub(super) const NO_SOME_ELSEWHERE: Style = 2;
/// Bytes are a list of numbers, which a `String` does not accept.
pub(super) const BYTES_AS_LIST: Style = 4;
/// A key is a string, unless the type asks for a number or a `bool`.
pub(super) const KEYS_AS_TEXT: Style = 8;
/// `None` is a unit, and a number has 128 bits if the type asks for that.
pub(super) const JSON_SCALARS: Style = 16;

/// Returns how many bytes all probes of a value may have together. A probe is a changed copy that the reader decodes.
pub(super) const fn probe_budget(bytes: &[u8]) -> usize {
    bytes.len().saturating_mul(64).saturating_add(1 << 20)
}

/// The depth that a list or a map adds.
pub(super) const LEVEL: usize = 4;
/// The depth that a `Some` or a newtype adds. JSON does not count them, so each of its 128 levels may have four.
pub(super) const WRAPPER: usize = 1;

/// Adds `step` to the depth. The limit is in levels.
#[inline]
pub(super) fn descend(depth: &mut usize, step: usize, depth_max: usize) -> Result {
    *depth += step;
    if *depth > depth_max * LEVEL { Err(too_deep(depth_max)) } else { Ok(()) }
}

#[cold]
pub(super) fn too_deep(depth_max: usize) -> Error {
    Error::new(format_args!("the value is nested deeper than the limit of {depth_max} levels"))
}
