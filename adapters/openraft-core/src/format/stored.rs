//! The format `Serde` for an application's own store.

use super::{Serde, tagged};
use serde::{Serialize, de::DeserializeOwned};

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
