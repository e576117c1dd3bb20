//! What the network needs to know of an application's types.

use bytes::Bytes;

use openraft::type_config::alias::{CommittedLeaderIdOf, EntryPayloadOf};
use openraft::vote::{RaftLeaderId, RaftTerm, leader_id_adv, leader_id_std};
use openraft::{BasicNode, EmptyNode, Entry, EntryPayload, NodeInfo, RaftTypeConfig};
use raftwire::MemberId;
use raftwire::transport::SnapshotBody;
use raftwire_openraft_core::{BoxError, Format, Raw, internal};
use std::fmt;
use std::io::{self, Cursor, Read};

type LeaderId = leader_id_adv::LeaderId<u64, u64>;
type Vote = openraft::Vote<LeaderId>;
type PayloadOf<C> = EntryPayload<<C as RaftTypeConfig>::D, u64, <C as RaftTypeConfig>::Node>;

/// The types that a network can carry with a [`Format`]. It is implemented for every `declare_raft_types!` that fits.
///
/// Only `Payload` and `Entry` must keep openraft's defaults. Each term must fit into a `u64`.
pub trait RaftTypes:
    RaftTypeConfig<
        Term: TryFrom<u64>,
        LeaderId: LeaderIdParts,
        Payload = EntryPayloadOf<Self>,
        Entry = Entry<CommittedLeaderIdOf<Self>, EntryPayloadOf<Self>>,
    >
{
}

impl<C, D, I, N, L> RaftTypes for C
where
    C: RaftTypeConfig<
            D = D,
            NodeId = I,
            Node = N,
            Term: TryFrom<u64>,
            LeaderId = L,
            Payload = EntryPayload<D, I, N>,
            Entry = Entry<L::Committed, EntryPayload<D, I, N>>,
        >,
    D: openraft::AppData,
    I: openraft::NodeId,
    N: openraft::Node,
    L: LeaderIdParts,
{
}

/// Takes the leader in a log id apart. It is implemented for both of openraft's types `LeaderId`.
pub trait LeaderIdParts: RaftLeaderId {
    /// Returns the leader's term and node id. The id is `None` if openraft allows only one leader in a term.
    fn split(leader: &Self::Committed) -> (Self::Term, Option<&Self::NodeId>);

    /// Returns the leader that has these parts, or `None` if the node is missing.
    fn join(term: Self::Term, node: Option<Self::NodeId>) -> Option<Self::Committed>;
}

impl<T: RaftTerm, I: openraft::NodeId> LeaderIdParts for leader_id_adv::LeaderId<T, I> {
    fn split(leader: &Self) -> (T, Option<&I>) {
        (leader.term, Some(&leader.node_id))
    }

    fn join(term: T, node: Option<I>) -> Option<Self> {
        Some(Self { term, node_id: node? })
    }
}

impl<T: RaftTerm, I: openraft::NodeId> LeaderIdParts for leader_id_std::LeaderId<T, I> {
    fn split(leader: &Self::Committed) -> (T, Option<&I>) {
        (leader.term, None)
    }

    fn join(term: T, _: Option<I>) -> Option<Self::Committed> {
        Some(leader_id_std::CommittedLeaderId::new(term))
    }
}

/// The types that a network can carry without a [`Format`]. It is implemented for every `declare_raft_types!` that fits.
pub trait TypeConfig:
    RaftTypeConfig<
        D: AsRef<Bytes> + From<Bytes>,
        Node: NodeAddress,
        NodeId = u64,
        Term = u64,
        LeaderId = LeaderId,
        Vote = Vote,
        Payload = PayloadOf<Self>,
        Entry = Entry<LeaderId, PayloadOf<Self>>,
    >
{
}

impl<C, D, N> TypeConfig for C
where
    C: RaftTypeConfig<
            D = D,
            Node = N,
            NodeId = u64,
            Term = u64,
            LeaderId = LeaderId,
            Vote = Vote,
            Payload = EntryPayload<D, u64, N>,
            Entry = Entry<LeaderId, EntryPayload<D, u64, N>>,
        >,
    D: openraft::AppData + AsRef<Bytes> + From<Bytes>,
    N: openraft::Node + NodeAddress,
{
}

/// Returns the id that a node has in the transport.
///
/// The transport has no member 0, so node 0 is member `u64::MAX`. No node may have the id `u64::MAX`.
#[must_use]
pub const fn member_id(node: u64) -> MemberId {
    internal::member_id(node)
}

/// The data of an entry. It is `Bytes` with the `Display` that openraft demands, which shows only the length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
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
