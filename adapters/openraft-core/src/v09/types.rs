//! What the network needs to know of an application's types.

use crate::traits::NodeAddress;
use openraft_09::{BasicNode, EmptyNode, Entry, RaftTypeConfig};

/// The types that a network can carry. It is implemented for every `declare_raft_types!` that keeps the default `Entry`.
pub trait RaftTypes: RaftTypeConfig<Entry = Entry<Self>> {}

impl<C: RaftTypeConfig<Entry = Entry<C>>> RaftTypes for C {}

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
