//! Unpacks the messages of clients that compress them.

use crate::error::Error;
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use std::io::Read;

/// The first bytes of each member of a gzip file (RFC 1952).
const MEMBER_START: [u8; 3] = [0x1f, 0x8b, 8];

/// How much of the name of an unknown encoding an error repeats.
const NAME_BYTES_MAX: usize = 64;

/// The value of `grpc-encoding`. Each message has a flag that tells whether it is compressed that way.
#[derive(Clone, Debug, Default)]
pub(crate) enum Encoding {
    #[default]
    Identity,
    Gzip,
    Unknown(Box<str>),
}

impl Encoding {
    pub(super) fn new(name: &[u8]) -> Self {
        match name {
            b"" | b"identity" => Self::Identity,
            b"gzip" => Self::Gzip,
            _ => {
                let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
                Self::Unknown(String::from_utf8_lossy(name).into())
            }
        }
    }

    /// Refuses an unknown encoding. Like Go's server, it does so even if no message is compressed.
    pub(super) fn check(&self) -> Result<(), Error> {
        match self {
            Self::Unknown(name) => Err(Error::UnknownEncoding { name: name.clone() }),
            _ => Ok(()),
        }
    }

    /// Unpacks a message, and stops as soon as it has more than `bytes_max`.
    pub(super) fn unpack(&self, packed: &[u8], bytes_max: usize) -> Result<Bytes, Error> {
        if !matches!(self, Self::Gzip) {
            return Err(Error::NoEncoding);
        }
        let mut message = Vec::with_capacity(unpacked_bytes_max(packed, bytes_max));
        let mut reader = MultiGzDecoder::new(packed).take((bytes_max as u64).saturating_add(1));
        if let Err(error) = reader.read_to_end(&mut message) {
            return Err(Error::Unpack { cause: error.to_string() });
        }
        if message.len() > bytes_max {
            return Err(Error::UnpackedTooLarge { max: bytes_max });
        }
        Ok(message.into())
    }
}

/// Returns a bound for the length of what [`Encoding::unpack`] returns, without unpacking.
///
/// Each member ends with its length, and unpacking fails if that is wrong. Clients send a single member.
pub(super) fn unpacked_bytes_max(packed: &[u8], bytes_max: usize) -> usize {
    if packed.windows(MEMBER_START.len()).skip(1).any(|bytes| bytes == MEMBER_START) {
        return bytes_max;
    }
    packed.last_chunk().map_or(0, |len| u32::from_le_bytes(*len) as usize).min(bytes_max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::bufread::GzEncoder;
    use tonic::Code;

    fn pack(bytes: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        GzEncoder::new(bytes, Compression::fast()).read_to_end(&mut packed).unwrap();
        packed
    }

    #[test]
    fn the_limit_is_for_the_unpacked_message() {
        let unpack = |len| Encoding::Gzip.unpack(&pack(&vec![7; len]), 5000);
        assert_eq!(unpack(0).unwrap(), "");
        assert_eq!(unpack(5000).unwrap(), vec![7; 5000]);
        assert_eq!(unpack(5001).unwrap_err().code(), Code::ResourceExhausted);
    }

    #[test]
    fn the_bound_holds_for_several_members() {
        let (first, second) = (pack(&[1; 3000]), pack(&[2; 10]));
        assert_eq!(unpacked_bytes_max(&first, 5000), 3000);
        let both = [first, second].concat();
        assert_eq!(Encoding::Gzip.unpack(&both, 5000).unwrap().len(), 3010);
        assert_eq!(unpacked_bytes_max(&both, 5000), 5000);
    }

    #[test]
    fn refuses_a_false_length_and_damage() {
        let packed = pack(&[7; 3000]);
        let (data, _) = packed.split_last_chunk::<4>().unwrap();
        let false_length = [data, &10_u32.to_le_bytes()].concat();
        let with_tail = [&packed[..], &[0; 4]].concat();
        let cut = (0..packed.len()).map(|len| &packed[..len]);
        for damaged in cut.chain([&false_length[..], &with_tail]) {
            assert_eq!(Encoding::Gzip.unpack(damaged, 5000).unwrap_err().code(), Code::Internal);
        }
    }
}
