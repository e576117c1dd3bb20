//! The format `Prost`.

use super::{BoxError, Format, Write};
use bytes::Bytes;

/// The format of every message of prost 0.14: protobuf. It refuses a field that the message does not know.
#[derive(Clone, Copy, Debug)]
pub struct Prost;

impl<T: prost::Message + Default> Format<T> for Prost {
    const WRITE: Option<Write<T>> = Some(|value, out| Ok(value.encode(out)?));

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Ok(value.encode_to_vec().into())
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        // From a slice, fields of type `Bytes` are copied. So a small field does not keep its whole command alive.
        let value = T::decode(&bytes[..])?;
        // prost has written the bytes too, so each known field has the same length again.
        match bytes.len().saturating_sub(value.encoded_len()) {
            0 => Ok(value),
            lost => Err(format!("unknown fields have {lost} of its {} bytes", bytes.len()).into()),
        }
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
    fn refuses_a_new_field_once_it_is_used() {
        let read = |ttl| -> Result<Old, _> {
            Prost::decode(Prost::encode(&New { key: "color".into(), ttl }).unwrap())
        };
        assert_eq!(read(0).unwrap().key, "color");
        assert_eq!(read(5).unwrap_err().to_string(), "unknown fields have 2 of its 9 bytes");
    }
}
