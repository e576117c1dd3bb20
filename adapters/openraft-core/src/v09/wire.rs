//! Converts between openraft's types and the parts that the messages carry.

use super::types::RaftTypes;
use crate::client::target::RpcFailure;
use crate::format::Coder;
use crate::wire::append::Append;
use crate::wire::release::{AppTypes, Content, Leader, Release};
use crate::wire::snapshot::SnapshotHead;
use openraft_09::error::{NetworkError, RPCError, Timeout, Unreachable};
use openraft_09::raft::{AppendEntriesRequest, ClientWriteResponse};
use openraft_09::{
    AnyError, CommittedLeaderId, Entry, EntryPayload, LogId, Membership, NodeId, RPCTypes,
    RaftTypeConfig, SnapshotMeta, StoredMembership, Vote,
};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::marker::PhantomData;

pub(crate) type MetaOf<C> =
    SnapshotMeta<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;
pub(crate) type RpcError<C, E> =
    RPCError<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node, E>;

/// Selects openraft 0.9. `Host` uses `V09`, and `Forwarder` uses `V09<C>` with the application's types.
#[derive(Clone, Debug)]
pub struct V09<C = ()>(PhantomData<C>);

/// With openraft's feature `single-term-leader`, the leader in a log id has no node. Without it, an inherent method of the
/// same name takes precedence.
#[allow(dead_code, reason = "it depends on a feature of openraft")]
trait WithoutNode<I> {
    fn voted_for(&self) -> Option<I> {
        None
    }
}

impl<I: NodeId> WithoutNode<I> for CommittedLeaderId<I> {}

impl<C: RaftTypes> AppTypes for V09<C> {
    type Id = C::NodeId;
    type Command = C::D;
    type Response = C::R;
    type WriteResponse = ClientWriteResponse<C>;
}

impl<C: RaftTypes> Release for V09<C> {
    type Vote = Vote<C::NodeId>;
    type LogId = LogId<C::NodeId>;
    type Node = C::Node;
    type Membership = Membership<C::NodeId, C::Node>;
    type Entry = C::Entry;
    type Data = C::D;

    const SYNCS_EACH_ENTRY: bool = true;

    fn split_vote(Vote { leader_id, committed }: &Self::Vote) -> (Leader<'_, C::NodeId>, bool) {
        let node = leader_id.voted_for().map(Cow::Owned);
        (Leader { term: Some(leader_id.term), node }, *committed)
    }

    fn vote(term: u64, node: Option<C::NodeId>, committed: bool) -> Option<Self::Vote> {
        let mut vote = node.map_or_else(Vote::default, |node| Vote::new(term, node));
        (vote.leader_id.term, vote.committed) = (term, committed);
        Some(vote)
    }

    fn split_log_id(LogId { leader_id, index }: &Self::LogId) -> (Leader<'_, C::NodeId>, u64) {
        let node = leader_id.voted_for().map(Cow::Owned);
        (Leader { term: Some(leader_id.term), node }, *index)
    }

    fn log_id(term: u64, node: Option<C::NodeId>, index: u64) -> Option<Self::LogId> {
        let has_node = node.is_some();
        let leader_id = CommittedLeaderId::new(term, node.unwrap_or_default());
        // `LogId::new` panics at some ids of term 0.
        (has_node || leader_id.voted_for().is_none()).then_some(LogId { leader_id, index })
    }

    fn write_response(log_id: Self::LogId, data: C::R) -> ClientWriteResponse<C> {
        ClientWriteResponse { log_id, data, membership: None }
    }

    fn data_coder(commands: Coder<C::D>) -> Coder<C::D> {
        commands
    }

    fn entry_id(entry: &C::Entry) -> Cow<'_, Self::LogId> {
        Cow::Borrowed(&entry.log_id)
    }

    fn content(entry: &C::Entry) -> Content<&C::D, Self::Membership> {
        match &entry.payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Normal(command) => Content::Command(command),
            EntryPayload::Membership(membership) => Content::Membership(membership.clone()),
        }
    }

    fn entry(log_id: Self::LogId, content: Content<C::D, Self::Membership>) -> Option<C::Entry> {
        let payload = match content {
            Content::Blank => EntryPayload::Blank,
            Content::Command(command) => EntryPayload::Normal(command),
            Content::Membership(membership) => EntryPayload::Membership(membership),
        };
        Some(Entry { log_id, payload })
    }

    fn voters(membership: &Self::Membership) -> &[BTreeSet<C::NodeId>] {
        membership.get_joint_config()
    }

    fn nodes(membership: &Self::Membership) -> impl Iterator<Item = (&C::NodeId, &C::Node)> {
        membership.nodes()
    }

    fn membership(
        voters: Vec<BTreeSet<C::NodeId>>,
        nodes: BTreeMap<C::NodeId, C::Node>,
    ) -> Option<Self::Membership> {
        Some(Membership::new(voters, nodes))
    }
}

pub(crate) fn meta<C: RaftTypes>(meta: &MetaOf<C>) -> SnapshotHead<V09<C>> {
    SnapshotHead {
        last: meta.last_log_id.clone(),
        membership_id: meta.last_membership.log_id().clone(),
        membership: meta.last_membership.membership().clone(),
        id: meta.snapshot_id.clone(),
    }
}

pub(crate) fn snapshot_meta<C: RaftTypes>(meta: SnapshotHead<V09<C>>) -> MetaOf<C> {
    let last_membership = StoredMembership::new(meta.membership_id, meta.membership);
    SnapshotMeta { last_log_id: meta.last, last_membership, snapshot_id: meta.id }
}

/// Returns an `RPCError` or a `StreamingError`.
pub(crate) fn error<I: NodeId, E>(action: RPCTypes, fault: RpcFailure<I>) -> E
where
    E: Error + From<Unreachable> + From<NetworkError> + From<Timeout<I>>,
{
    match fault {
        RpcFailure::Unreachable(text) | RpcFailure::Refused(text) => {
            Unreachable::new(&AnyError::error(text)).into()
        }
        // After `Unreachable`, the refusal of one heartbeat would delay all appends.
        RpcFailure::Broken(text) | RpcFailure::Busy(text) => {
            NetworkError::new(&AnyError::error(text)).into()
        }
        RpcFailure::Timeout { id, target, timeout } => {
            Timeout { action, id, target, timeout }.into()
        }
    }
}

pub(crate) fn without_entries<C: RaftTypes>(
    request: &AppendEntriesRequest<C>,
) -> Append<'_, V09<C>> {
    let AppendEntriesRequest { vote, prev_log_id: prev, leader_commit: commit, .. } = request;
    Append { vote, prev: prev.as_ref(), entries: &[], commit: commit.as_ref() }
}
