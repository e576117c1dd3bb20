//! Ids, payloads, nodes and the data of snapshots.

use bytes::Bytes;
use openraft::NodeInfo;
use raftwire::MemberId;
use raftwire_openraft_core::{BoxError, Format, Raw, internal};
use std::fmt;

/// Returns the id that a node has in the transport.
///
/// The transport has no member 0, so node 0 is member `u64::MAX`. No node may have the id `u64::MAX`.
#[must_use]
pub const fn member_id(node: u64) -> MemberId {
    internal::member_id(node)
}

/// The data of an entry.
///
/// This wraps `Bytes`, and adds the `Display` that openraft requires. `Display` and `Debug` show only the length, because openraft logs them.
#[derive(Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({self})")
    }
}

impl AsRef<Bytes> for Payload {
    fn as_ref(&self) -> &Bytes {
        &self.0
    }
}

impl From<Bytes> for Payload {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl Format<Payload> for Raw {
    const SHARE: Option<fn(&Payload) -> Payload> = Some(Payload::clone);

    fn encode(payload: &Payload) -> Result<Bytes, BoxError> {
        Ok(payload.0.clone())
    }

    fn decode(bytes: Bytes) -> Result<Payload, BoxError> {
        Ok(Payload(bytes))
    }
}

raftwire_openraft_core::define_traits!();

impl NodeAddress for NodeInfo {
    fn address(&self) -> &str {
        &self.raft_addr
    }

    fn data(&self) -> Vec<u8> {
        self.data.clone().into_bytes()
    }

    fn from_parts(raft_addr: String, data: Vec<u8>) -> Option<Self> {
        Some(Self { raft_addr, data: String::from_utf8(data).ok()? })
    }
}
