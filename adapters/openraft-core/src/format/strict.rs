//! The formats that refuse a field which the reader does not know.

use super::{BoxError, Format, Prost, Write};
#[cfg(feature = "serde")]
use super::{Check, Serde, tagged};
use bytes::Bytes;
#[cfg(feature = "serde")]
use serde::{Serialize, de::DeserializeOwned};
use std::marker::PhantomData;

/// A format with the bytes of `F` that refuses an unknown field: [`Prost::STRICT`] or `Serde::STRICT`.
///
/// A node that drops a field of a command applies another command than its leader, and their states differ for good.
/// With this format the node waits for its upgrade instead. Nodes with and without it can be in one group.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Strict<F>(PhantomData<F>);

impl Prost {
    /// This format, but an unknown field is an error.
    pub const STRICT: Strict<Self> = Strict(PhantomData);
}

impl<T: prost::Message + Default> Format<T> for Strict<Prost> {
    const WRITE: Option<Write<T>> = <Prost as Format<T>>::WRITE;

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Prost::encode(value)
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        let sent = bytes.len();
        let value: T = Prost::decode(bytes)?;
        // prost has written the bytes too, so each known field has the same length again.
        match sent.saturating_sub(value.encoded_len()) {
            0 => Ok(value),
            lost => Err(format!("unknown fields have {lost} of its {sent} bytes").into()),
        }
    }
}

#[cfg(feature = "serde")]
impl Serde {
    /// This format, but an unknown field is an error, as an unknown variant is.
    ///
    /// A value with a tagged or untagged enum, a flattened struct or a `serde_json::Value` is encoded once more, to find such
    /// a field. A field that the type reads is known, also if it has an `alias` or `skip_serializing_if`.
    /// The exception is such a field in a flattened `Option`, if the struct writes no other field.
    /// A variant with `#[serde(other)]` still takes the place of an unknown variant.
    pub const STRICT: Strict<Self> = Strict(PhantomData);

    /// Encodes an entry or a state for a store. It may be nested 32 levels deeper than a command.
    ///
    /// # Errors
    ///
    /// The value is nested too deeply, or its `Serialize` fails.
    pub fn save(value: &impl Serialize) -> std::io::Result<Vec<u8>> {
        tagged::write_within(value, tagged::STORED_DEPTH_MAX).map_err(std::io::Error::other)
    }

    /// Like [`save`](Self::save), but first decodes a value that has bytes, a `Some(None)`, or a key that is not a string.
    ///
    /// Take it for a state. Two commands may each pass the check, and yet no reading of one value keeps both.
    ///
    /// # Errors
    ///
    /// `save` fails, or [`load`](Self::load) would fail or lose one of those parts.
    pub fn save_checked<T: Serialize + DeserializeOwned>(value: &T) -> std::io::Result<Vec<u8>> {
        tagged::write_checked(value, tagged::STORED_DEPTH_MAX).map_err(std::io::Error::other)
    }

    /// Decodes the bytes of [`save`](Self::save), as strictly as [`STRICT`](Self::STRICT) does.
    ///
    /// The first of those bytes is below 32. So a store can tell them from JSON.
    ///
    /// # Errors
    ///
    /// The bytes are invalid, or have a field or a variant that `T` lacks.
    pub fn load<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> std::io::Result<T> {
        tagged::read_strictly(bytes, tagged::STORED_DEPTH_MAX).map_err(std::io::Error::other)
    }
}

#[cfg(feature = "serde")]
impl<T: Serialize + DeserializeOwned> Format<T> for Strict<Serde> {
    const WRITE: Option<Write<T>> = <Serde as Format<T>>::WRITE;
    const CHECK: Option<Check<T>> = <Serde as Format<T>>::CHECK;

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Serde::encode(value)
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        Ok(tagged::read_strictly(&bytes, tagged::DEPTH_MAX)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, PartialEq, prost::Message)]
    struct Old {
        #[prost(string, tag = "1")]
        key: String,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct New {
        #[prost(string, tag = "1")]
        key: String,
        #[prost(uint32, tag = "2")]
        ttl: u32,
    }

    #[test]
    fn strict_protobuf_refuses_a_new_field_once_it_is_used() {
        let read = |ttl| -> Result<Old, _> {
            Strict::<Prost>::decode(Prost::encode(&New { key: "color".into(), ttl }).unwrap())
        };
        assert_eq!(read(0).unwrap().key, "color");
        assert_eq!(read(5).unwrap_err().to_string(), "unknown fields have 2 of its 9 bytes");
    }
}
