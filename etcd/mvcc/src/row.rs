//! The rows of the bucket `key`.

use crate::error::Error;
use crate::messages::KeyValue;
use crate::revision::Revision;
use crate::schema;
use bytes::{Bytes, BytesMut};
use prost::Message;

/// A change of a key, as the file stores it.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) revision: Revision,
    pub(crate) deleted: bool,
    /// An encoded [`KeyValue`]. That of a deletion has only the key.
    pub(crate) pair: Bytes,
}

/// The size of an allocation that small pairs share. They are dropped at about the same time, after the
/// next commit of the file.
pub(crate) const PAIRS_BYTES: usize = 4 << 10;

/// Encodes a pair into the free rest of the last allocation.
pub(crate) fn encode(pair: &KeyValue, free: &mut BytesMut) -> Bytes {
    let bytes = pair.encoded_len();
    if free.capacity() < bytes {
        *free = BytesMut::with_capacity(bytes.max(PAIRS_BYTES));
    }
    pair.encode_raw(free);
    free.split().freeze()
}

/// Returns what the file stores for a deleted key.
pub(crate) fn deleted_pair(key: &[u8]) -> Bytes {
    let key = Bytes::copy_from_slice(key);
    KeyValue { key, ..KeyValue::default() }.encode_to_vec().into()
}

/// Returns the error for a row whose key is not a revision.
pub(crate) fn invalid_key(key: &[u8]) -> Error {
    Error::Invalid { bucket: schema::KEY, key: key.to_vec(), reason: "the key is not a revision" }
}
