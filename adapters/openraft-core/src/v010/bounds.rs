//! What the network demands of an application's `declare_raft_types!`.

use super::own::{EntryParts, MembershipParts};
use crate::traits::NodeAddress;
use bytes::Bytes;
use openraft_010::type_config::alias::{CommittedLeaderIdOf, NodeIdOf, NodeOf, TermOf};
use openraft_010::vote::{RaftLeaderId, RaftTerm, leader_id_adv, leader_id_std};
use openraft_010::{Entry, EntryPayload, Membership, RaftTypeConfig};

type LeaderId = leader_id_adv::LeaderId<u64, u64>;
type Vote = openraft_010::Vote<LeaderId>;
type PayloadOf<C> = EntryPayload<<C as RaftTypeConfig>::D, Membership<u64, NodeOf<C>>>;

/// The types that a network can carry with a [`Format`](crate::Format). It is implemented for every `declare_raft_types!` that fits.
///
/// - An `Entry`, `Payload` or `Membership` of your own needs [`OwnType`](super::OwnType).
/// - `Vote` and `LeaderId` may be any types. If `LeaderId::Committed` is a struct of your own, it needs [`CommittedLeaderParts`].
/// - Each term must fit into a `u64`.
#[expect(private_bounds, reason = "applications implement only `OwnType`")]
pub trait RaftTypes:
    RaftTypeConfig<
        Term: TryFrom<u64>,
        LeaderId: RaftLeaderId<Committed: CommittedLeaderParts<TermOf<Self>, NodeIdOf<Self>>>,
        Membership: MembershipParts,
        Entry: EntryParts,
    >
{
}

impl<C: RaftTypeConfig> RaftTypes for C
where
    C::Term: TryFrom<u64>,
    CommittedLeaderIdOf<C>: CommittedLeaderParts<C::Term, C::NodeId>,
    C::Membership: MembershipParts,
    C::Entry: EntryParts,
{
}

/// Takes the leader in a log id apart, into a term `T` and a node id `I`.
///
/// It is implemented for openraft's types, and for a bare term.
pub trait CommittedLeaderParts<T, I>: Sized {
    /// Returns the leader's term and node id. The id is `None` if a term has only one leader.
    fn split(&self) -> (T, Option<&I>);

    /// Returns the leader that has these parts, or `None` if the node is missing.
    fn join(term: T, node: Option<I>) -> Option<Self>;
}

impl<T: RaftTerm, I: openraft_010::NodeId> CommittedLeaderParts<T, I>
    for leader_id_adv::LeaderId<T, I>
{
    fn split(&self) -> (T, Option<&I>) {
        (self.term, Some(&self.node_id))
    }

    fn join(term: T, node: Option<I>) -> Option<Self> {
        Some(Self { term, node_id: node? })
    }
}

impl<T: RaftTerm, I> CommittedLeaderParts<T, I> for leader_id_std::CommittedLeaderId<T> {
    fn split(&self) -> (T, Option<&I>) {
        (self.term, None)
    }

    fn join(term: T, _: Option<I>) -> Option<Self> {
        Some(Self::new(term))
    }
}

impl<T: RaftTerm, I> CommittedLeaderParts<T, I> for T {
    fn split(&self) -> (T, Option<&I>) {
        (*self, None)
    }

    fn join(term: T, _: Option<I>) -> Option<Self> {
        Some(term)
    }
}

/// The types that a network can carry without a [`Format`](crate::Format). It is implemented for every `declare_raft_types!` that fits.
pub trait TypeConfig:
    RaftTypeConfig<
        D: AsRef<Bytes> + From<Bytes>,
        Node: NodeAddress,
        NodeId = u64,
        Term = u64,
        LeaderId = LeaderId,
        Vote = Vote,
        Membership = Membership<u64, NodeOf<Self>>,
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
            Membership = Membership<u64, N>,
            Payload = EntryPayload<D, Membership<u64, N>>,
            Entry = Entry<LeaderId, EntryPayload<D, Membership<u64, N>>>,
        >,
    D: openraft_010::AppData + AsRef<Bytes> + From<Bytes>,
    N: openraft_010::Node + NodeAddress,
{
}
