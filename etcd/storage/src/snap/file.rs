//! The format of a snapshot file.
//!
//! ```text
//! 1: CRC-32C of field 2   2: raftpb.Snapshot { 1: the members   2: metadata }
//! ```

use super::SnapError;
use crate::disk::Disk;
use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, uint32};
use raftwire::raftpb::{Dialect, Snapshot, Wire};
use std::path::Path;

/// The maximum size of a file, which is one protobuf message.
const FILE_BYTES_MAX: u64 = (1 << 31) - 1;

#[derive(Clone, PartialEq, Eq, Message)]
struct Contents {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

/// Returns the contents of a snapshot's file in three parts. The second is the data, which may be too long to copy.
pub(super) fn encode(snapshot: &Snapshot) -> [Bytes; 3] {
    let (mut prefix, mut data_prefix) = (Vec::new(), Vec::new());
    if let Some(data) = &snapshot.data {
        begin_field(1, data.len(), &mut data_prefix);
    }
    let data = snapshot.data.clone().unwrap_or_default();
    let tail = Snapshot { data: None, metadata: snapshot.metadata.clone() }.encode(Dialect::V3_6);
    let parts = [&data_prefix[..], &data, &tail];
    uint32::encode(1, &parts.into_iter().fold(0, crc32c::crc32c_append), &mut prefix);
    begin_field(2, parts.iter().map(|part| part.len()).sum(), &mut prefix);
    prefix.extend(data_prefix);
    [prefix.into(), data, tail.into()]
}

fn begin_field(tag: u32, length: usize, out: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

/// Reads a snapshot file and checks its CRC.
///
/// # Errors
///
/// Any [`SnapError`] but [`SnapError::State`].
pub fn read(disk: &dyn Disk, path: &Path) -> Result<Snapshot, SnapError> {
    let file = disk.open_to_read(path)?;
    let bytes = file.length()?;
    let length = usize::try_from(bytes).ok().filter(|_| bytes <= FILE_BYTES_MAX);
    let bytes = file.read_at(0, length.ok_or(SnapError::TooLarge { bytes })?)?;
    let Contents { crc, snapshot } = Contents::decode(Bytes::from(bytes))?;
    if snapshot.is_empty() || crc == 0 {
        return Err(SnapError::Empty);
    }
    let computed = crc32c::crc32c(&snapshot);
    if computed != crc {
        return Err(SnapError::Crc { stored: crc, computed });
    }
    Snapshot::decode(&snapshot).map_err(SnapError::Snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::raftpb::SnapshotMetadata;

    #[test]
    fn the_parts_are_one_message_and_share_the_data() {
        for length in [None, Some(0), Some(127), Some(128), Some(1 << 20)] {
            let metadata = SnapshotMetadata { index: 7, term: 2, ..Default::default() };
            let snapshot = Snapshot { data: length.map(|it| vec![b'x'; it].into()), metadata };
            let whole = Bytes::from(snapshot.encode(Dialect::V3_6));
            let expected = Contents { crc: crc32c::crc32c(&whole), snapshot: whole };
            let parts = encode(&snapshot);
            assert_eq!(parts.concat(), expected.encode_to_vec());
            assert_eq!(parts[1].as_ptr(), snapshot.data.unwrap_or_default().as_ptr());
        }
    }
}
