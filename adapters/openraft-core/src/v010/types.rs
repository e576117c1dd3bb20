//! Ids, payloads, nodes and the data of snapshots.

use crate::format::{BoxError, Format, Raw};
use crate::traits::NodeAddress;
use bytes::Bytes;
use openraft_010::{BasicNode, EmptyNode, NodeInfo};
use raftwire::MemberId;
use std::fmt;

/// Returns the id that a node has in the transport.
///
/// The transport has no member 0, so node 0 is member `u64::MAX`. No node may have the id `u64::MAX`.
#[must_use]
pub const fn member_id(node: u64) -> MemberId {
    crate::wire::id::member_id(node)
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

impl NodeAddress for BasicNode {
    fn address(&self) -> &str {
        &self.addr
    }

    fn from_parts(addr: String, _: Vec<u8>) -> Option<Self> {
        Some(Self { addr })
    }
}

/// The application names the address of each node, with `Host::add_node`.
impl NodeAddress for EmptyNode {
    fn address(&self) -> &str {
        ""
    }

    fn from_parts(_: String, _: Vec<u8>) -> Option<Self> {
        Some(Self {})
    }
}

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
