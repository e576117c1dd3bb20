//! Converts between the types of openraft 0.10 and those of the shared modules.

use super::bounds::{CommittedLeaderParts, RaftTypes};
use super::own::{EntryParts, Members, MembershipParts};
use crate::format::Coder;
use crate::wire::release::{AppTypes, Content, Leader, Release};
use openraft_010::LogId;
use openraft_010::raft::ClientWriteResponse;
use openraft_010::type_config::alias::{CommittedLeaderIdOf, LogIdOf};
use openraft_010::vote::{RaftLeaderId, RaftTerm, RaftVote};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

/// Selects openraft 0.10. `Host` uses `V010`, and `Forwarder` uses `V010<C>` with the application's types.
#[derive(Clone, Debug)]
pub struct V010<C = ()>(PhantomData<C>);

impl<C: RaftTypes> AppTypes for V010<C> {
    type Id = C::NodeId;
    type Command = C::D;
    type Response = C::R;
    type WriteResponse = ClientWriteResponse<C>;
}

impl<C: RaftTypes> Release for V010<C> {
    type Vote = C::Vote;
    type LogId = LogIdOf<C>;
    type Node = C::Node;
    type Membership = Members<C::Membership>;
    type Entry = C::Entry;
    type Data = <C::Entry as EntryParts>::Data;

    const HAS_OWN_ENTRIES: bool = C::Entry::IS_OWN;
    const OWN_MEMBERSHIP: Option<Coder<Self::Membership>> = C::Membership::CODER;
    const TAKES_HINTS: bool = true;

    fn split_vote(vote: &C::Vote) -> (Leader<'_, C::NodeId>, bool) {
        let (term, node) = (vote.leader_id().term().as_u64(), vote.leader_id().node_id());
        (Leader { term, node: Some(Cow::Borrowed(node)) }, vote.is_committed())
    }

    fn vote(term: u64, node: Option<C::NodeId>, is_committed: bool) -> Option<C::Vote> {
        Some(C::Vote::from_leader_id(C::LeaderId::new(term.try_into().ok()?, node?), is_committed))
    }

    fn split_log_id(log_id: &LogIdOf<C>) -> (Leader<'_, C::NodeId>, u64) {
        let (term, node) = log_id.leader_id.split();
        (Leader { term: term.as_u64(), node: node.map(Cow::Borrowed) }, log_id.index)
    }

    fn log_id(term: u64, node: Option<C::NodeId>, index: u64) -> Option<LogIdOf<C>> {
        Some(LogId::new(CommittedLeaderIdOf::<C>::join(term.try_into().ok()?, node)?, index))
    }

    fn write_response(log_id: Self::LogId, data: C::R) -> ClientWriteResponse<C> {
        ClientWriteResponse { log_id, data, membership: None }
    }

    fn data_coder(commands: Coder<C::D>) -> Coder<Self::Data> {
        C::Entry::coder(commands)
    }

    fn entry_id(entry: &C::Entry) -> Cow<'_, LogIdOf<C>> {
        entry.id()
    }

    fn content(entry: &C::Entry) -> Content<&Self::Data, Self::Membership> {
        entry.content().map_membership(Members::new)
    }

    fn entry(id: LogIdOf<C>, content: Content<Self::Data, Self::Membership>) -> Option<C::Entry> {
        EntryParts::join(id, content.map_membership(|it| it.membership))
    }

    fn voters(members: &Self::Membership) -> &[BTreeSet<C::NodeId>] {
        members.membership.voters()
    }

    fn nodes(members: &Self::Membership) -> impl Iterator<Item = (&C::NodeId, &C::Node)> {
        members.nodes()
    }

    fn membership(
        voters: Vec<BTreeSet<C::NodeId>>,
        nodes: BTreeMap<C::NodeId, C::Node>,
    ) -> Option<Self::Membership> {
        MembershipParts::join(voters, nodes).map(Members::new)
    }
}
