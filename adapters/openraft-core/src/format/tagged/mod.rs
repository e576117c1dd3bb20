//! The bytes of the format `Serde`. Each value begins with a tag.
//!
//! The leader applies its own command, and the followers apply a decoded one. So a format must lose nothing. The crates for
//! JSON, MessagePack and CBOR read `Some(None)` as `None`, and those without names cannot read an untagged enum.
//!
//! Structs and enums have the shapes that they have in JSON. Numbers and lengths are varints.

mod read;
#[cfg(test)]
mod tests;
mod write;

pub(super) use read::{read, read_strictly};
use serde::de::value::Error;
pub(super) use write::{write, write_to, write_within};

/// Limits the stack of the reader. `serde_json` reads up to 128 levels, and a command may wrap such a value.
pub(super) const DEPTH_MAX: usize = 256;

/// A store wraps a command in an entry, and a part of a command in the state. So it needs more levels than the network.
pub(super) const STORED_DEPTH_MAX: usize = DEPTH_MAX + 32;

const UNIT: u8 = 0;
const NONE: u8 = 1;
/// Marks `Some` only before one of the first three tags. `Some` of any other value is written as that value.
const SOME: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
const POSITIVE: u8 = 5;
/// The number with all bits inverted follows.
const NEGATIVE: u8 = 6;
const F32: u8 = 7;
const F64: u8 = 8;
const STRING: u8 = 9;
const BYTES: u8 = 10;
/// A count from 1 to 255 follows, and as many values of type `u8`. serde passes a `Vec<u8>` as single values.
const RUN: u8 = 11;
/// The expected length or 0 follows, then the values, then `END`.
const LIST: u8 = 12;
/// Keys and values follow in turn, then `END`.
const MAP: u8 = 13;
const END: u8 = 14;

/// Counts one more level.
#[inline]
fn descend(depth: &mut usize, depth_max: usize) -> Result<(), Error> {
    *depth += 1;
    if *depth > depth_max { Err(too_deep(depth_max)) } else { Ok(()) }
}

#[cold]
fn too_deep(depth_max: usize) -> Error {
    let text = format!("the value is nested deeper than the limit of {depth_max} levels");
    serde::de::Error::custom(text)
}
