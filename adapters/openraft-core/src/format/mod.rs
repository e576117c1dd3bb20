//! How an application's types become bytes.

mod checks;
mod coder;
mod error;
#[cfg(feature = "postcard")]
mod postcard;
mod protobuf;
mod raw;
#[cfg(feature = "serde")]
mod serde_format;
mod spares;
#[cfg(feature = "serde")]
mod tagged;
#[cfg(test)]
#[cfg(feature = "postcard")]
mod tests;
mod traits;

#[cfg(feature = "postcard")]
pub use self::postcard::Postcard;
pub(crate) use coder::Coder;
pub(crate) use error::FormatError;
pub use protobuf::Prost;
pub use raw::Raw;
#[cfg(feature = "serde")]
pub use serde_format::Serde;
pub(crate) use spares::{CommandEncoder, SPARES};
#[cfg(feature = "__fuzzing")]
pub use tagged::fuzzing::TARGETS;
pub use traits::{BoxError, Format, RoundTrip, Shortcuts};
