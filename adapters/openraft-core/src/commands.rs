//! Commands that keep their encoding, so that the log and all followers get the same bytes.

use crate::error::Error;
use crate::format::{BoxError, Coder, Format, FormatError, Raw};
use crate::forwarder::Packing;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use std::marker::PhantomData;
use std::{fmt, io};

/// The data of an entry: a list of commands of type `T`, encoded in the format `F`. Use it as `D` in openraft's types.
///
/// [`new`](Self::new) encodes and checks a command once. The log and all followers get the same encoded bytes. Cloning does not copy them.
/// Every node [decodes](Self::decode) those bytes before it applies the command. So nodes with the same type `T` agree, even if the format loses data.
/// A node still refuses an entry that it cannot decode, before the entry reaches its log.
///
/// ```
/// # use raftwire_openraft_core::{Commands, Packing, Raw};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// type Data = Commands<u64, Raw>; // for a struct, take `Serde`
///
/// // The state machine returns one response for each command.
/// fn apply(sum: &mut u64, data: &Data) -> std::io::Result<Vec<u64>> {
///     Ok(data.decode()?.into_iter().map(|number| { *sum += number; *sum }).collect())
/// }
///
/// const PACKING: Packing<Data, Vec<u64>> = Commands::packing();
///
/// let both = Data::from_iter([Commands::new(&2)?, Commands::new(&3)?]);
/// assert_eq!(apply(&mut 10, &both)?, [12, 15]);
/// # Ok(())
/// # }
/// ```
///
/// Give the network the format [`Raw`], which passes the bytes on as they are.
///
/// With the feature `serde`, a log can store this type as a string of bytes. Each command is its length as a protobuf varint, and
/// then its encoding. So that log depends on `F`, and `T` must stay able to decode all commands in it.
pub struct Commands<T, F> {
    bytes: Bytes,
    types: PhantomData<fn() -> (T, F)>,
}

impl<T, F: Format<T>> Commands<T, F> {
    /// Encodes one command.
    ///
    /// # Errors
    ///
    /// The format cannot carry the command, or it would arrive changed. The kind is `Invalid`.
    pub fn new(command: &T) -> Result<Self, Error> {
        // The encoding is in a pooled buffer. Copy it, so that the log does not keep that buffer alive.
        let encoded = Coder::of::<F>().for_leader(command)?;
        let length = encoded.len() as u64;
        let mut bytes = Vec::with_capacity(encoded_len_varint(length) + encoded.len());
        encode_varint(length, &mut bytes);
        bytes.extend_from_slice(&encoded);
        Ok(Self::of(bytes.into()))
    }

    /// Returns the commands, in the order in which to apply them.
    ///
    /// # Errors
    ///
    /// The format fails to decode bytes that it accepted earlier. Treat this like a storage error, and stop the node.
    pub fn decode(&self) -> io::Result<Vec<T>> {
        let commands = self.each().collect::<Result<_, _>>();
        commands.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn each(&self) -> impl Iterator<Item = Result<T, BoxError>> {
        self.encodings().map(|bytes| (Coder::<T>::of::<F>().decode)(bytes?))
    }
}

impl<T, F> Commands<T, F> {
    /// Returns a [`Packing`] to pass to `Forwarder::set_packing`.
    ///
    /// The state machine must return one response for each command. Otherwise the write fails, although it was applied.
    /// Only writes with exactly one command are packed. Any other write gets its own entry.
    #[must_use]
    pub const fn packing<R>() -> Packing<Self, Vec<R>> {
        let unpack = |all: Vec<R>, _| all.into_iter().map(|response| vec![response]).collect();
        let mut packing = Packing::new(Self::from_iter, unpack);
        packing.takes = Self::has_one;
        packing.lengths = Some((|commands| commands.encodings().count(), Vec::len));
        packing
    }

    const fn of(bytes: Bytes) -> Self {
        Self { bytes, types: PhantomData }
    }

    fn has_one(&self) -> bool {
        let mut rest = &self.bytes[..];
        decode_varint(&mut rest).is_ok_and(|length| length == rest.len() as u64)
    }

    /// Returns the bytes of each command. The iterator ends after an error.
    fn encodings(&self) -> impl Iterator<Item = Result<Bytes, FormatError>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let mut next = Some(std::mem::take(&mut rest)).filter(|it| !it.is_empty())?;
            let length = decode_varint(&mut next).ok().and_then(|it| usize::try_from(it).ok());
            let Some((first, others)) = length.and_then(|it| next.split_at_checked(it)) else {
                return Some(Err(FormatError::new(
                    "these are not Commands: give all nodes the same type D",
                )));
            };
            rest = others;
            Some(Ok(self.bytes.slice_ref(first)))
        })
    }
}

impl<T, F: Format<T>> Format<Commands<T, F>> for Raw {
    const SHARE: Option<fn(&Commands<T, F>) -> Commands<T, F>> = Some(Commands::clone);

    fn encode(commands: &Commands<T, F>) -> Result<Bytes, BoxError> {
        Ok(commands.bytes.clone())
    }

    fn decode(bytes: Bytes) -> Result<Commands<T, F>, BoxError> {
        let commands = Commands::of(bytes);
        commands.each().try_for_each(|command| command.map(drop))?;
        Ok(commands)
    }
}

/// Joins commands, so that they share one entry. It does not encode or check them again.
impl<T, F> FromIterator<Self> for Commands<T, F> {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        Self::of(Vec::from_iter(all.into_iter().map(|it| it.bytes)).concat().into())
    }
}

#[cfg(feature = "serde")]
impl<T, F> serde::Serialize for Commands<T, F> {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        self.bytes.serialize(out)
    }
}

/// Checks the commands, because they may come from the network.
#[cfg(feature = "serde")]
impl<'de, T, F: Format<T>> serde::Deserialize<'de> for Commands<T, F> {
    fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Raw::decode(Bytes::deserialize(input)?).map_err(serde::de::Error::custom)
    }
}

impl<T, F> Clone for Commands<T, F> {
    fn clone(&self) -> Self {
        Self::of(self.bytes.clone())
    }
}

/// Compares the bytes.
impl<T, F> PartialEq for Commands<T, F> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl<T, F> Eq for Commands<T, F> {}

/// Shows only the length, because openraft writes this text to its log output.
impl<T, F> fmt::Display for Commands<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl<T, F> fmt::Debug for Commands<T, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Commands({self})")
    }
}

#[cfg(test)]
#[cfg(feature = "serde")]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use crate::format::Serde;
    use serde::{Deserialize, Serialize};

    type Texts = Commands<String, Raw>;

    fn texts(all: &[&str]) -> Texts {
        all.iter().map(|text| Texts::new(&(*text).to_owned()).unwrap()).collect()
    }

    #[test]
    fn keeps_the_bytes_that_logs_have_stored() {
        let (commands, bytes) = (texts(&["ab", "", "c"]), b"\x02ab\x00\x01c");
        assert_eq!(Raw::encode(&commands).unwrap(), bytes[..]);
        assert_eq!(commands.decode().unwrap(), ["ab", "", "c"]);
        let stored = Serde::save(&Bytes::from_static(bytes)).unwrap();
        assert_eq!(Serde::save(&commands).unwrap(), stored);
        assert_eq!(Serde::load::<Texts>(&stored).unwrap(), commands);
        assert_eq!(format!("{commands:?}"), "Commands(6 bytes)");
    }

    #[test]
    fn accepts_only_bytes_whose_commands_all_decode() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut accepted = 0;
        for _ in 0..20_000 {
            let count = random.usize(..12);
            let bytes =
                Bytes::from_iter((0..count).filter_map(|_| random.choice([0, 1, 2, 3, 0xff])));
            let stored = Serde::load::<Texts>(&Serde::save(&bytes).unwrap()).ok();
            let received = <Raw as Format<Texts>>::decode(bytes.clone()).ok();
            assert_eq!(stored, received);
            let Some(commands) = received else { continue };
            let all = commands.decode().unwrap();
            assert_eq!(commands.has_one(), all.len() == 1);
            assert_eq!(
                all.iter().map(|it| Texts::new(it).unwrap()).collect::<Texts>().decode().unwrap(),
                all
            );
            assert!(all.iter().map(|it| 1 + it.len()).sum::<usize>() <= bytes.len());
            accepted += 1;
        }
        assert!((1000..19_000).contains(&accepted), "{accepted}");
    }

    #[test]
    fn refuses_what_the_format_refuses_and_names_the_cause() {
        #[derive(Debug, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Number {
            Small(u32),
            Large(u64),
        }
        #[derive(Serialize, Deserialize)]
        enum Old {
            Put,
        }
        #[derive(Serialize, Deserialize)]
        enum New {
            Put,
            Clear,
        }
        let changed = Commands::<_, Serde>::new(&Number::Large(1)).unwrap_err();
        assert_eq!(changed.kind(), ErrorKind::Invalid);

        let both = [New::Put, New::Clear].map(|it| Commands::<_, Serde>::new(&it).unwrap());
        let bytes = Raw::encode(&Commands::from_iter(both)).unwrap();
        let refusal = (Coder::<Commands<Old, Serde>>::of::<Raw>().decode)(bytes).unwrap_err();
        assert!(refusal.to_string().contains("unknown variant"), "{refusal}");
    }
}
