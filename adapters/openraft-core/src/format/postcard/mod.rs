//! The format `Postcard`.

mod byte_lists;
mod limits;

use super::error::FormatError;
use super::tagged;
use super::traits::{BoxError, Check, Format, RoundTrip, Write};
use byte_lists::ByteLists;
use bytes::{Bytes, BytesMut};
use limits::Limited;
use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};
use serde::{Serialize, de::DeserializeOwned};
use std::any::type_name;
use std::cell::Cell;
use std::convert::Infallible;
use std::fmt::Display;

/// A value may have `ITEMS_PER_BYTE` fields and items for each encoded byte, plus `FREE_ITEMS`.
const ITEMS_PER_BYTE: usize = 16;
const FREE_ITEMS: usize = 64 << 10;

/// The format of the crate postcard. It needs the feature `postcard`.
///
/// It is faster than `Serde` for small commands, because it writes neither names nor types. That has a price:
/// - All nodes need the same fields in the same order. To change a command, add a variant at the end of its enum.
/// - A type must not have untagged or tagged enums, `flatten`, `skip_serializing_if` or a `serde_json::Value`.
///
/// The network refuses to send a value that its type cannot read again, or reads as another value.
/// A value may be nested 128 levels deep, and a variant with several fields takes two.
#[derive(Clone, Copy, Debug)]
pub struct Postcard;

impl<T: Serialize + DeserializeOwned> Format<T> for Postcard {
    const WRITE: Option<Write<T>> = Some(write);
    const CHECK: Option<Check<T>> = Some(check);

    fn encode(value: &T) -> Result<Bytes, BoxError> {
        postcard::to_vec(&ByteLists(value)).map(Bytes::from).map_err(explain_writing::<T>)
    }

    fn decode(bytes: Bytes) -> Result<T, BoxError> {
        read(&bytes)
    }
}

fn write<T: Serialize>(value: &T, out: &mut BytesMut) -> Result<(), BoxError> {
    postcard::serialize_with_flavor(&ByteLists(value), Appender(out)).map_err(explain_writing::<T>)
}

#[cold]
fn explain_writing<T>(error: SerializerError<Infallible, Infallible>) -> BoxError {
    fault::<T>(match error {
        SerializerError::SeqLengthUnknown => {
            "it has `flatten`, or a list of unknown length. Use the format `Serde`"
        }
        _ => "its Serialize fails",
    })
}

fn fault<T>(cause: impl Display) -> BoxError {
    FormatError::new(cause).within([type_name::<T>()]).into()
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    let mut reader = postcard::Deserializer::from_bytes(bytes);
    let items_left =
        Cell::new(bytes.len().saturating_mul(ITEMS_PER_BYTE).saturating_add(FREE_ITEMS));
    let value =
        T::deserialize(Limited::new(&mut reader, &items_left)).map_err(explain_reading::<T>)?;
    match reader.finalize()?.len() {
        0 => Ok(value),
        left => Err(fault::<T>(format_args!("its type does not read the last {left} bytes"))),
    }
}

/// Replaces postcard's vague error messages with the likely causes.
#[cold]
fn explain_reading<T>(error: DeserializerError<UnexpectedEnd, Infallible>) -> BoxError {
    match error {
        DeserializerError::Decode(DecodeError::Pop(_)) => {
            fault::<T>("it ends before its type does")
        }
        // The text is only the name of the error.
        DeserializerError::Decode(error) => {
            fault::<T>(format_args!("it has an invalid value ({error})"))
        }
        DeserializerError::UnsupportedDeserAny
        | DeserializerError::UnsupportedDeserIdent
        | DeserializerError::UnsupportedDeserIgnoredAny => {
            fault::<T>("its type needs a format with names and types, such as `Serde`")
        }
        _ => fault::<T>(
            "it has an unknown variant, an invalid value or too many empty items, or is nested too deeply",
        ),
    }
}

fn check<T>(value: &T, out: &mut BytesMut) -> Result<RoundTrip<T>, BoxError>
where
    T: Serialize + DeserializeOwned,
{
    let start = out.len();
    write(value, out)?;
    let (end, copy) = (out.len(), read(&out[start..])?);
    write(&copy, out)?;
    let (is_stable, scratch_bytes) = (out[start..end] == out[end..], out.len() - end);
    out.truncate(end);
    // Compare the values, not their bytes. A decoded `HashMap` encodes to other bytes, and a skipped field can shift a value
    // while the bytes stay the same.
    if !tagged::is_unchanged(value, &copy)?.unwrap_or(is_stable) {
        return Err(fault::<T>("it would arrive as another value"));
    }
    Ok(RoundTrip { copy, is_stable, scratch_bytes })
}

struct Appender<'a>(&'a mut BytesMut);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::Coder;
    use serde::Deserialize;
    use std::collections::{BTreeMap, HashMap, VecDeque};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Command {
        Many(Vec<Self>),
        Maybe(Option<Box<Self>>),
        Named { inner: HashMap<u8, Self> },
        Pair(u8, Box<Self>),
        Scalars(i128, char, String, Bytes, (), std::net::IpAddr),
        Stop,
    }

    fn checked<T: Serialize + DeserializeOwned>(value: &T) -> Result<T, String> {
        Coder::of::<Postcard>().checked(value).map_err(|error| error.to_string())
    }

    #[test]
    fn a_command_arrives_unchanged_in_the_bytes_of_postcard() {
        let inner = (0..50).map(|key| (key, Command::Maybe(None))).collect();
        let scalars = Command::Scalars(-1, 'ß', "a".into(), "b".into(), (), [10, 0, 0, 1].into());
        let command = Command::Many(vec![Command::Named { inner }, scalars, Command::Stop]);
        assert_eq!(checked(&command).as_ref(), Ok(&command));
        let coder = Coder::of::<Postcard>();
        let bytes = coder.for_leader(&command).unwrap();
        assert_eq!(bytes, postcard::to_vec(&command).unwrap());
        assert_eq!(coder.at_leader(bytes).unwrap(), command);
    }

    #[test]
    fn lists_of_bytes_are_written_and_read_as_postcard_does() {
        type Value = (Vec<u8>, Option<Vec<Vec<u8>>>, BTreeMap<Vec<u8>, VecDeque<u8>>, Vec<u16>);
        let random = &mut fastrand::Rng::with_seed(1);
        for length in (0..20).chain(120..140).chain([20_000]) {
            let bytes = Vec::from_iter((0..length).map(|_| random.u8(..)));
            let map = BTreeMap::from([(bytes.clone(), bytes.clone().into())]);
            let value: Value = (bytes.clone(), Some(vec![vec![], bytes]), map, vec![300]);
            let written = Postcard::encode(&value).unwrap();
            assert_eq!(written, postcard::to_vec(&value).unwrap());
            assert_eq!(checked(&value), Ok(value));
            for _ in 0..20 {
                let mut damaged = written.to_vec();
                damaged[random.usize(..written.len().min(12))] = random.u8(..);
                damaged.truncate(random.usize(..4 * written.len()));
                let theirs = postcard::take_from_bytes::<Value>(&damaged).ok();
                let theirs = theirs.filter(|(_, rest)| rest.is_empty()).map(|(value, _)| value);
                assert_eq!(read::<Value>(&damaged).ok(), theirs, "{damaged:?}");
            }
        }
    }

    #[test]
    fn deep_nesting_is_an_error_and_not_a_stack_overflow() {
        for level in [&[0, 1][..], &[1, 1], &[2, 1, 7], &[3, 7]] {
            let nested = |count| read::<Command>(&[level.repeat(count), vec![5]].concat());
            nested(30).unwrap();
            assert!(nested(1_000_000).unwrap_err().to_string().contains("nested too deeply"));
        }
    }

    #[test]
    fn an_endless_list_of_empty_items_is_an_error() {
        assert_eq!(checked(&vec![(); 1000]).unwrap().len(), 1000);
        let error = read::<Vec<()>>(&postcard::to_vec(&usize::MAX).unwrap()).unwrap_err();
        assert!(error.to_string().contains("too many empty items"));
    }

    #[test]
    fn a_command_that_would_change_is_refused() {
        #[derive(Debug, Serialize, Deserialize)]
        struct Unread(u8, #[serde(skip_deserializing)] u8);
        #[derive(Debug, Serialize, Deserialize)]
        #[serde(from = "u8")]
        struct Halved(u8);
        impl From<u8> for Halved {
            fn from(number: u8) -> Self {
                Self(number / 2)
            }
        }
        assert!(checked(&Unread(1, 2)).unwrap_err().contains("the last 1 bytes"));
        assert!(checked(&Halved(4)).unwrap_err().contains("another value"));
        assert!(checked(&serde_json::json!(1)).unwrap_err().contains("such as `Serde`"));
    }
}
