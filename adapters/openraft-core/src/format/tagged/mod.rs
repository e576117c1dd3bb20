//! The bytes of the format `Serde`. Each value begins with a tag.
//!
//! The leader applies its own command, and the followers apply a decoded one. So a format must lose nothing. The crates for
//! JSON, MessagePack and CBOR read `Some(None)` as `None`, and those without names cannot read an untagged enum.
//!
//! Structs and enums have the shapes that they have in JSON. Numbers and lengths are varints.
//!
//! A type that is made for JSON may expect JSON's forms, such as a list of numbers for bytes. The module `choice` detects that.
//!
//! ```text
//! 0d    09 01 61    0c 02       05 ac 02       04     0e    0e
//! MAP   STRING "a"  LIST of 2   POSITIVE 300   TRUE   END   END
//! ```
//!
//! ```
//! # use raftwire_openraft_core::{Format, Serde};
//! let value = std::collections::BTreeMap::from([('a', (300, true))]);
//! assert_eq!(format!("{:x}", Serde::encode(&value).unwrap()), "0d0901610c0205ac02040e0e");
//! ```

mod bulk;
mod choice;
mod digest;
#[cfg(test)]
mod drawn;
#[cfg(feature = "__fuzzing")]
pub(super) mod fuzzing;
#[deny(clippy::indexing_slicing)]
mod missing;
#[deny(clippy::indexing_slicing)]
mod other;
#[deny(clippy::indexing_slicing)]
mod outline;
#[deny(clippy::indexing_slicing)]
mod read;
#[cfg(test)]
mod tests;
mod text_key;
#[deny(clippy::indexing_slicing)]
mod unknown;
#[cfg(test)]
mod versions;
mod write;

use super::Fault as Error;
#[cfg(any(test, feature = "__fuzzing"))]
use choice::check;
pub(super) use choice::{check_to, encode, encode_to, write_checked};
#[cfg(feature = "postcard")]
pub(super) use digest::is_unchanged;
pub(super) use unknown::{decode, load};
#[cfg(any(test, feature = "__fuzzing"))]
use write::write;
pub(super) use write::write_within;

type Result<T = (), E = Error> = std::result::Result<T, E>;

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
/// Each key and its value follow, then `END`.
const MAP: u8 = 13;
const END: u8 = 14;
/// May precede the whole value in stored bytes, or in those of release 0.1.6. The reader skips it.
const NEEDS_STYLE: u8 = 15;

/// A set of the flags below. Each flag shows one kind of value to the type as `serde_json` would show it.
type Style = u8;

const AS_WRITTEN: Style = 0;
/// An `Option` sees no `SOME`. A type may add the outer `Some` itself, with `deserialize_with`.
const NO_SOME_IN_OPTION: Style = 1;
/// No other type sees `SOME`. That includes serde's buffer for tagged enums, untagged enums and flattened structs.
const NO_SOME_ELSEWHERE: Style = 2;
/// Bytes are a list of numbers, which a `String` does not accept.
const BYTES_AS_LIST: Style = 4;
/// A key is a string, unless the type asks for a number or a `bool`.
const KEYS_AS_TEXT: Style = 8;
/// `None` is a unit, and a number has 128 bits if the type asks for that.
const JSON_SCALARS: Style = 16;

/// Returns how many bytes all probes of a value may have together. A probe is a changed copy that the reader decodes.
const fn probe_budget(bytes: &[u8]) -> usize {
    bytes.len().saturating_mul(64).saturating_add(1 << 20)
}

/// The depth that a list or a map adds.
const LEVEL: usize = 4;
/// The depth that a `Some` or a newtype adds. JSON does not count them, so each of its 128 levels may have four.
const WRAPPER: usize = 1;

/// Adds `step` to the depth. The limit is in levels.
#[inline]
fn descend(depth: &mut usize, step: usize, depth_max: usize) -> Result {
    *depth += step;
    if *depth > depth_max * LEVEL { Err(too_deep(depth_max)) } else { Ok(()) }
}

#[cold]
fn too_deep(depth_max: usize) -> Error {
    Error::new(format_args!("the value is nested deeper than the limit of {depth_max} levels"))
}
