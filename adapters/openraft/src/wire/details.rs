//! What openraft's calls have beyond the fields of a raft message, as protobuf.

use crate::types::{self, LeaderId, NodeAddress};
use bytes::Bytes;
use openraft::Membership;
use prost::Message;
use std::collections::BTreeMap;

/// Longer details are refused. Decoded, they take up to 30 times as much memory.
const BYTES_MAX: usize = 1 << 20;

/// The `context` of a message.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Details {
    #[prost(message, optional, tag = "1")]
    pub(super) vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub(super) log_id: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub(super) other_vote: Option<Vote>,
    #[prost(message, optional, tag = "4")]
    pub(super) other_log_id: Option<LogId>,
    /// The node of the leader of each entry.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) entry_nodes: Vec<u64>,
    #[prost(message, optional, tag = "6")]
    pub(super) members: Option<Members>,
    /// Why the receiver could not ask its raft.
    #[prost(string, optional, tag = "7")]
    pub(super) error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Vote {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(bool, tag = "3")]
    is_committed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LogId {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

/// A membership. It is also the data of an entry that changes it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Members {
    #[prost(message, repeated, tag = "1")]
    configs: Vec<Voters>,
    #[prost(message, repeated, tag = "2")]
    nodes: Vec<Node>,
}

#[derive(Clone, PartialEq, Message)]
struct Voters {
    #[prost(uint64, repeated, tag = "1")]
    ids: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct Node {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

pub(super) fn encode(message: &impl Message) -> Option<Bytes> {
    Some(message.encode_to_vec().into())
}

/// Decodes `bytes`. Missing bytes are an empty message.
pub(super) fn decode<M: Message + Default>(bytes: Option<&Bytes>) -> Option<M> {
    let bytes = bytes.map_or(&[][..], |bytes| bytes);
    (bytes.len() <= BYTES_MAX).then(|| M::decode(bytes).ok())?
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        let LeaderId { term, node_id: node } = vote.leader_id;
        Self { term, node, is_committed: vote.committed }
    }
}

impl From<Vote> for types::Vote {
    fn from(Vote { term, node, is_committed }: Vote) -> Self {
        Self { leader_id: LeaderId { term, node_id: node }, committed: is_committed }
    }
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        Self { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
    }
}

impl From<LogId> for types::LogId {
    fn from(LogId { term, node, index }: LogId) -> Self {
        Self::new(LeaderId { term, node_id: node }, index)
    }
}

impl Members {
    pub(super) fn of<N: openraft::Node + NodeAddress>(membership: &Membership<u64, N>) -> Self {
        let configs = membership.get_joint_config().iter();
        let node =
            |(&id, node): (_, &N)| Node { id, address: node.address().into(), data: node.data() };
        Self {
            configs: configs.map(|ids| Voters { ids: ids.iter().copied().collect() }).collect(),
            nodes: membership.nodes().map(node).collect(),
        }
    }

    pub(super) fn into_membership<N: openraft::Node + NodeAddress>(
        self,
    ) -> Option<Membership<u64, N>> {
        let configs = self.configs.into_iter().map(|voters| voters.ids.into_iter().collect());
        let node = |Node { id, address, data }| Some((id, N::from_parts(address, data)?));
        let nodes: BTreeMap<_, _> = self.nodes.into_iter().map(node).collect::<Option<_>>()?;
        Membership::new(configs.collect(), nodes).ok()
    }
}
