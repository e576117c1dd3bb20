//! A format as a value, so that the network needs no type parameter for it.

use super::error::FormatError;
use super::traits::{BoxError, Check, Format, Shortcuts, Write};
use bytes::{Bytes, BytesMut};

/// The functions of a format for one type. Their errors have no value of the application.
pub(crate) struct Coder<T> {
    pub(crate) encode: fn(&T) -> Result<Bytes, BoxError>,
    pub(crate) decode: fn(Bytes) -> Result<T, BoxError>,
    pub(crate) write: Option<Write<T>>,
    pub(crate) check: Option<Check<T>>,
    pub(crate) shortcuts: Option<Shortcuts<T>>,
    pub(crate) share: Option<fn(&T) -> T>,
    pub(crate) always_decodes: bool,
}

impl<T> Coder<T> {
    pub(crate) const fn of<F: Format<T>>() -> Self {
        Self {
            encode: |value| F::encode(value).map_err(FormatError::of_format::<F, T>),
            decode: |bytes| F::decode(bytes).map_err(FormatError::of_format::<F, T>),
            write: F::WRITE,
            check: F::CHECK,
            shortcuts: F::SHORTCUTS,
            share: F::SHARE,
            always_decodes: F::ALWAYS_DECODES,
        }
    }

    /// Encodes a value, unless it would arrive changed.
    ///
    /// # Errors
    ///
    /// The format cannot encode the value, or the value would arrive changed.
    pub(crate) fn encode_checked(&self, value: &T) -> Result<Bytes, BoxError> {
        let Some(check) = self.check else { return self.decodable((self.encode)(value)?) };
        // Do not use a spare buffer, because the call may hold the bytes for a long time.
        let mut bytes = BytesMut::with_capacity(128);
        check(value, &mut bytes)?;
        Ok(bytes.freeze())
    }

    /// Returns `bytes` if the format can decode them. A format without a check may write what no node can read.
    #[inline]
    pub(super) fn decodable(&self, bytes: Bytes) -> Result<Bytes, BoxError> {
        if !self.always_decodes {
            (self.decode)(bytes.clone())?;
        }
        Ok(bytes)
    }
}

impl<T> Clone for Coder<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Coder<T> {}
