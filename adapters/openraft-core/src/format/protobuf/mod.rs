//! The format `Prost`.

#[deny(clippy::indexing_slicing)]
mod enums;
#[cfg(test)]
mod tests;

use super::error::FormatError;
use super::traits::{BoxError, Check, Format, RoundTrip, Write};
use bytes::Bytes;
use prost::{DecodeError, Message};
use std::any::type_name;
use std::fmt::Debug;

/// The format of every message of prost 0.14: protobuf.
///
/// It refuses a field or a value of an enum that the message does not know. It finds the enums through the derived `Debug`.
#[derive(Clone, Copy, Debug)]
pub struct Prost;

impl<T: Message + Default + Debug + 'static> Format<T> for Prost {
    const WRITE: Option<Write<T>> = Some(|value, out| Ok(value.encode(out)?));
    // An application may pass on a client's message with an unknown value, which each follower would refuse.
    const CHECK: Option<Check<T>> = Some(|value, out| {
        let start = out.len();
        value.encode(out)?;
        let copy = read(&out[start..]).map_err(|fault| fault.within([type_name::<T>()]))?;
        Ok(RoundTrip { copy, is_stable: true, scratch_bytes: 0 })
    });

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        Ok(value.encode_to_vec().into())
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        Ok(read(&bytes).map_err(|fault| fault.within([type_name::<T>()]))?)
    }
}

fn read<T: Message + Default + Debug + 'static>(bytes: &[u8]) -> Result<T, FormatError> {
    // From a slice, fields of type `Bytes` are copied. So a small field does not keep its whole command alive.
    let value = T::decode(bytes).map_err(|error| without_values(&error))?;
    // prost has written the bytes too, so each known field has the same length again.
    if let lost @ 1.. = bytes.len().saturating_sub(value.encoded_len()) {
        let sent = bytes.len();
        return Err(FormatError::new(format_args!(
            "unknown fields have {lost} of its {sent} bytes"
        )));
    }
    enums::refuse_unknown::<T>(bytes)?;
    Ok(value)
}

/// Keeps the kind and the fields of an error. prost's own text may quote bytes of the message as a number.
#[cold]
fn without_values(error: &DecodeError) -> FormatError {
    // The text is `DecodeError { description: Kind { .. }, stack: [("Message", "field"), ..] }`.
    let text = format!("{error:?}");
    let kind = text.split_once("description: ").and_then(|it| it.1.split([' ', ',']).next());
    let stack = text.rsplit_once("stack: ").map_or("", |it| it.1);
    let mut cause = format!("invalid protobuf: {}", kind.unwrap_or_default());
    stack.split('"').skip(3).step_by(4).for_each(|field| cause.extend([" in ", field]));
    FormatError::new(cause)
}
