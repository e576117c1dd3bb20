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

pub(super) mod bulk;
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
mod passed;
#[deny(clippy::indexing_slicing)]
mod read;
mod tags;
#[cfg(test)]
mod tests;
mod text_key;
#[deny(clippy::indexing_slicing)]
mod unknown;
#[cfg(test)]
mod versions;
mod write;

#[cfg(test)]
use choice::check;
pub(super) use choice::{check_to, echoes, encode, encode_to, send_to, write_checked};
#[cfg(feature = "postcard")]
pub(super) use digest::is_unchanged;
pub(super) use tags::{DEPTH_MAX, STORED_DEPTH_MAX};
pub(super) use unknown::{decode, load};
#[cfg(test)]
use write::write;
pub(super) use write::write_within;
