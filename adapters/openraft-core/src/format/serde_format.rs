//! The format `Serde`, for the network and for an application's own store. The module `tagged` has its bytes.

use super::tagged;
use super::traits::{BoxError, Check, Format, Shortcuts, Write};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// The format of every type with serde's `Serialize` and `Deserialize`. It needs the feature `serde`.
///
/// The format is binary, and has the names of fields and variants as JSON does. It carries a type that is made for `serde_json`.
/// Unlike JSON, it also keeps `Some(None)`, NaN and keys of any type. A `Vec<u8>` grows by less than 1 %. A value may be
/// nested 256 levels deep, and a `Some` or a newtype counts as a quarter of a level.
///
/// Some values change in every format, such as an untagged variant that an earlier variant also accepts. The network
/// refuses to send such a value. `encode` does not.
///
/// It refuses a field or a variant that the type does not know, also with `#[serde(other)]`. A field that the type reads is known,
/// also if it has an `alias` or `skip_serializing_if`.
/// The exception is such a field in a flattened `Option`, if the struct writes no other field.
#[derive(Clone, Copy, Debug)]
pub struct Serde;

impl<T: Serialize + DeserializeOwned> Format<T> for Serde {
    const WRITE: Option<Write<T>> = Some(|value, out| Ok(tagged::encode_to(value, out)?));
    const CHECK: Option<Check<T>> = Some(|value, out| Ok(tagged::check_to(value, out)?));
    const SHORTCUTS: Option<Shortcuts<T>> = Some(Shortcuts {
        send: |value, out| Ok(tagged::send_to(value, out)?),
        echoes: |value, bytes, out| Ok(tagged::echoes(value, bytes, out)?),
    });

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Ok(tagged::encode(value)?)
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        Ok(tagged::decode(&bytes, tagged::DEPTH_MAX)?)
    }
}

impl Serde {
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

    /// Decodes the bytes of [`save`](Self::save).
    ///
    /// The first of those bytes is below 32. So a store can tell them from JSON.
    /// Unlike the network, this accepts a variant that `#[serde(other)]` takes, so that an old log opens.
    ///
    /// # Errors
    ///
    /// The bytes are invalid, or have a field or a variant that `T` lacks.
    pub fn load<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> std::io::Result<T> {
        tagged::load(bytes).map_err(std::io::Error::other)
    }
}
