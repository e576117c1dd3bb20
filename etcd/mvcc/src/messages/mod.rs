//! The requests and responses of the store, in etcd's protobuf format.
//!
//! They are generated from the files in `proto/etcd`.
//!
//! Fields with stored key-value pairs have the type [`Bytes`](bytes::Bytes). On the wire they are
//! the same as fields of type `KeyValue`, so a stored pair reaches the client without being
//! decoded. Use [`KeyValue::decode`](prost::Message::decode) to read one.

mod generated;

pub use generated::*;

impl ResponseHeader {
    pub(crate) fn at(revision: i64) -> Option<Self> {
        Some(Self { revision, ..Self::default() })
    }
}
