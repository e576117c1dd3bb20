//! How an application's types become bytes.

mod fault;
#[cfg(feature = "postcard")]
mod postcard;
mod protobuf;
mod spares;
#[cfg(feature = "serde")]
mod stored;
#[cfg(feature = "serde")]
mod tagged;
#[cfg(test)]
#[cfg(feature = "postcard")]
mod tests;

#[cfg(feature = "postcard")]
pub use self::postcard::Postcard;
use crate::error::{Error, ErrorKind};
use bytes::{Bytes, BytesMut};
pub(crate) use fault::Fault;
pub use protobuf::Prost;
pub(crate) use spares::{CommandEncoder, SPARES};
use std::fmt;
#[cfg(feature = "__fuzzing")]
pub use tagged::fuzzing::TARGETS;

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A way to turn values of type `T` into bytes and back.
///
/// [`Raw`], [`Prost`], `Serde` and `Postcard` are ready-made. For another format, implement this trait on a type without fields.
/// All nodes of a group must use the same format.
///
/// The network sends nothing that `decode` refuses, but it sees no loss in a format of your own. So let `encode` fail for a value that `decode` would change, and let
/// `decode` fail for an unknown field.
#[diagnostic::on_unimplemented(
    message = "the format `{Self}` cannot encode `{T}`",
    note = "`Serde` needs Serialize and Deserialize, and `Prost` needs Message and Default",
    note = "`network_with` encodes ids as `Raw`. For other ids, use `network_with_nodes`"
)]
pub trait Format<T> {
    /// Returns the bytes of `value`.
    ///
    /// # Errors
    ///
    /// The call that carries the value fails. Its error names the format and the type, but omits your text, which may quote the value.
    fn encode(value: &T) -> Result<Bytes, BoxError>;

    /// Returns the value in `bytes`, which come from the network.
    ///
    /// The value may [keep them](raftwire::buf#keeping-a-payload). A slice of them keeps all of them alive.
    ///
    /// # Errors
    ///
    /// The sender gets an error, as for [`encode`](Self::encode).
    fn decode(bytes: Bytes) -> Result<T, BoxError>;

    /// Appends the bytes of [`encode`](Self::encode) to a buffer, if the format has to write them.
    /// The function must not reserve extra capacity. A reallocation would make the pool's byte count wrong.
    #[doc(hidden)]
    const WRITE: Option<Write<T>> = None;

    /// Appends the encoding of a value, and returns the value decoded from it.
    ///
    /// Fails if the value would arrive changed. A format needs this check only if that depends on the type's own code.
    #[doc(hidden)]
    const CHECK: Option<Check<T>> = None;

    /// A cheap clone function, for types that already store their encoded bytes.
    ///
    /// If it is set, `encode` must not copy bytes either.
    #[doc(hidden)]
    const SHARE: Option<fn(&T) -> T> = None;

    /// Whether `decode` accepts every output of `encode`. The sender then skips its trial decoding.
    #[doc(hidden)]
    const ALWAYS_DECODES: bool = Self::SHARE.is_some();
}

/// A value that was encoded, and decoded again.
#[doc(hidden)]
#[derive(Debug)]
pub struct RoundTrip<T> {
    copy: T,
    /// Whether the copy is known to have the same encoding as the value.
    is_stable: bool,
    /// How much room the check has used in the buffer, behind the encoding.
    scratch_bytes: usize,
}

type Check<T> = fn(&T, &mut BytesMut) -> Result<RoundTrip<T>, BoxError>;
type Write<T> = fn(&T, &mut BytesMut) -> Result<(), BoxError>;

/// The functions of a format for one type. Their errors have no value of the application.
#[doc(hidden)]
pub struct Coder<T> {
    pub encode: fn(&T) -> Result<Bytes, BoxError>,
    pub decode: fn(Bytes) -> Result<T, BoxError>,
    pub write: Option<Write<T>>,
    pub check: Option<Check<T>>,
    pub share: Option<fn(&T) -> T>,
    pub always_decodes: bool,
}

impl<T> Coder<T> {
    #[must_use]
    pub const fn of<F: Format<T>>() -> Self {
        Self {
            encode: |value| F::encode(value).map_err(Fault::of_format::<F, T>),
            decode: |bytes| F::decode(bytes).map_err(Fault::of_format::<F, T>),
            write: F::WRITE,
            check: F::CHECK,
            share: F::SHARE,
            always_decodes: F::ALWAYS_DECODES,
        }
    }

    /// Returns the command as other nodes will decode it.
    ///
    /// # Errors
    ///
    /// The format cannot carry the command.
    pub fn checked(&self, command: &T) -> Result<T, Error> {
        if let Some(share) = self.share {
            return Ok(share(command));
        }
        SPARES.encoder(*self).check(command).map(|(_, it)| it.copy).map_err(cannot_encode)
    }

    /// Encodes a command for the leader, unless it would arrive changed. The bytes may occupy a spare buffer.
    pub(crate) fn for_leader(&self, command: &T) -> Result<Bytes, Error> {
        SPARES.encoder(*self).encode_checked(command).map_err(cannot_encode)
    }

    /// Encodes a value, unless it would arrive changed.
    ///
    /// # Errors
    ///
    /// The format cannot encode the value, or the value would arrive changed.
    pub fn encode_checked(&self, value: &T) -> Result<Bytes, BoxError> {
        let Some(check) = self.check else { return self.decodable((self.encode)(value)?) };
        // Do not use a spare buffer, because the call may hold the bytes for a long time.
        let mut bytes = BytesMut::with_capacity(128);
        check(value, &mut bytes)?;
        Ok(bytes.freeze())
    }

    /// Returns `bytes` if the format can decode them. A format without a check may write what no node can read.
    #[inline]
    fn decodable(&self, bytes: Bytes) -> Result<Bytes, BoxError> {
        if !self.always_decodes {
            (self.decode)(bytes.clone())?;
        }
        Ok(bytes)
    }

    /// Runs [`for_leader`](Self::for_leader) and [`at_leader`](Self::at_leader) using a spare buffer.
    ///
    /// Returns the copy and its encoded length. Returns `None` if either step fails, or if that length is above `bytes_max`.
    pub(crate) fn for_own_raft(&self, command: &T, bytes_max: usize) -> Option<(T, usize)> {
        if let Some(share) = self.share {
            let length = (self.encode)(command).ok()?.len();
            return (length <= bytes_max).then(|| (share(command), length));
        }
        let (bytes, RoundTrip { copy, is_stable, .. }) =
            SPARES.encoder(*self).check(command).ok()?;
        let length = Some(bytes.len()).filter(|it| *it <= bytes_max)?;
        Some((if is_stable { copy } else { self.at_leader(bytes).ok()? }, length))
    }

    /// Decodes a command at the leader, unless the followers would get another one.
    ///
    /// The sender may have checked nothing, or may have another version of the type.
    pub(crate) fn at_leader(&self, bytes: Bytes) -> Result<T, BoxError> {
        let Some(check) = self.check else { return (self.decode)(bytes) };
        let command = (self.decode)(bytes.clone())?;
        // From the same bytes, the followers decode the same command.
        let is_same = SPARES.encoder(*self).encode(&command)? == bytes;
        Ok(if is_same { command } else { check(&command, &mut BytesMut::new())?.copy })
    }
}

fn cannot_encode(error: BoxError) -> Error {
    Error::local(ErrorKind::Invalid, format_args!("cannot encode the command: {error}"))
}

impl<T> Clone for Coder<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Coder<T> {}

impl<T> fmt::Debug for Coder<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::any::type_name::<T>())
    }
}

/// The format of `Bytes`, `Vec<u8>`, `String`, integers and `()`: their own bytes. It never copies `Bytes`.
#[derive(Clone, Copy, Debug)]
pub struct Raw;

macro_rules! raw {
    ($($type:ty),*: |$value:ident| $encode:expr, |$bytes:ident| $decode:expr) => {$(
        impl Format<$type> for Raw {
            const ALWAYS_DECODES: bool = true;

            fn encode($value: &$type) -> Result<Bytes, BoxError> {
                Ok($encode)
            }

            fn decode($bytes: Bytes) -> Result<$type, BoxError> {
                Ok($decode)
            }
        }
    )*};
}

impl Format<Bytes> for Raw {
    const SHARE: Option<fn(&Bytes) -> Bytes> = Some(Bytes::clone);

    fn encode(value: &Bytes) -> Result<Bytes, BoxError> {
        Ok(value.clone())
    }

    fn decode(bytes: Bytes) -> Result<Bytes, BoxError> {
        Ok(bytes)
    }
}

raw!(Vec<u8>: |value| value.clone().into(), |bytes| bytes.to_vec());
raw!(String: |value| value.clone().into(), |bytes| str::from_utf8(&bytes)?.to_owned());
raw!((): |_value| Bytes::new(), |bytes| bytes.is_empty().ok_or_else(|| Fault::new("expected no bytes"))?);
// Decimal digits are the same for all sizes of integers.
raw!(
    u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize:
    |value| value.to_string().into(), |bytes| str::from_utf8(&bytes)?.parse()?
);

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
#[cfg(feature = "serde")]
#[derive(Clone, Copy, Debug)]
pub struct Serde;

#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Format<T> for Serde {
    const WRITE: Option<Write<T>> = Some(|value, out| Ok(tagged::encode_to(value, out)?));
    const CHECK: Option<Check<T>> = Some(|value, out| Ok(tagged::check_to(value, out)?));

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Ok(tagged::encode(value)?)
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        Ok(tagged::decode(&bytes, tagged::DEPTH_MAX)?)
    }
}
