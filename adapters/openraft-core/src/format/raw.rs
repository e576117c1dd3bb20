//! The format `Raw`.

use super::error::FormatError;
use super::traits::{BoxError, Format};
use bytes::Bytes;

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
raw!((): |_value| Bytes::new(), |bytes| bytes.is_empty().ok_or_else(|| FormatError::new("expected no bytes"))?);
// Decimal digits are the same for all sizes of integers.
raw!(
    u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize:
    |value| value.to_string().into(), |bytes| str::from_utf8(&bytes)?.parse()?
);
