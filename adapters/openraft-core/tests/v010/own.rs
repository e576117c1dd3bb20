//! An application's own entries, payloads, memberships, votes and leader ids.

use super::types::{Put, runs};
use crate::shared::cluster::{MINUTE, Node, address, host};
use crate::store::{Command, HoldsCommand, Store};
use bytes::Bytes;
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::errors::MembershipError;
use openraft::membership::{NodeRef, RaftMembership, RaftMembershipEdit, RaftMembershipEditOps};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::AppendEntriesRequest;
use openraft::vote::{LeaderIdCompare, RaftLeaderId, RaftVote};
use openraft::{BasicNode, LogId, Raft, RaftNetworkFactory};
use raftwire_openraft_010::{
    BoxError, Format, GroupId, Host, MemoryLog, OwnType, Prost, RaftTypes, Serde,
};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;

openraft::declare_raft_types!(
    OwnMembership: D = Put, R = Option<String>, Membership = Members, MembershipEdit = Learner
);
openraft::declare_raft_types!(
    OwnPayload: D = Put, R = Option<String>, Membership = Members, MembershipEdit = Learner,
    Payload = Payload
);
openraft::declare_raft_types!(
    AllOwn: D = Put, R = Option<String>, Membership = Members, MembershipEdit = Learner,
    Payload = Payload, Entry = Entry, LeaderId = LeaderId, Vote = Vote
);

#[tokio::test]
async fn a_cluster_runs_with_own_types() {
    let (ids, put) = ([1, 2, 3, 4], || Put { value: "blue".into() });
    runs::<OwnMembership>(ids, |host| host.network_with(GroupId(0), Prost), address, put()).await;
    runs::<OwnPayload>(ids, |host| host.network_with(GroupId(0), Serde), address, put()).await;
    runs::<AllOwn>(ids, |host| host.network_with(GroupId(0), Serde), address, put()).await;
}

/// Sends the first entry of term 1 to node 2, and returns the error.
async fn refusal<C>(to: &Host, payload: C::Payload) -> String
where
    C: RaftTypes<D = Put, NodeId = u64, Node = BasicNode, Term = u64>,
{
    let mut network = host(1).network_with::<C, Bytes, _>(GroupId(0), Serde);
    let mut client = network.new_client(2, &address(to)).await;
    let leader = C::LeaderId::new(1, 1);
    let entries = vec![C::Entry::new(LogId::new(leader.to_committed(), 0), payload)];
    let vote = C::Vote::from_leader_id(leader, true);
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
    client.append_entries(request, RPCOption::new(MINUTE)).await.unwrap_err().to_string()
}

#[tokio::test]
async fn a_node_with_the_default_types_refuses_own_types() {
    let node = async || Node::start(2, &host(2), 0, crate::log()).await;
    let error = refusal::<OwnPayload>(&node().await.host, Payload::blank()).await;
    assert!(error.contains("the same types Entry and Payload"), "{error}");
    let members = RaftPayload::membership(Members::default());
    let error = refusal::<OwnMembership>(&node().await.host, members).await;
    assert!(error.contains("the same type Membership"), "{error}");
}

#[tokio::test]
async fn an_entry_with_another_log_id_than_its_message_is_refused() {
    let host = host(2);
    let (network, store) = (host.network_with(GroupId(0), Serde), Store::<AllOwn>::default());
    let raft = Raft::new(2, Default::default(), network.clone(), MemoryLog::typed(), store);
    network.serve(&raft.await.unwrap());
    let error = refusal::<AllOwn>(&host, Payload::normal(Put::default())).await;
    assert!(error.contains("entry 0 has another log id"), "{error}");
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    term: u64,
    index: u64,
    payload: Payload,
}

impl OwnType for Entry {
    type Format = Shifting;
}

/// Writes a wrong index if the command is empty.
struct Shifting;

impl Format<Entry> for Shifting {
    fn encode(entry: &Entry) -> Result<Bytes, BoxError> {
        let shift = u64::from(entry.payload.put == Some(Put::default()));
        Serde::encode(&Entry { index: entry.index + shift, ..entry.clone() })
    }

    fn decode(bytes: Bytes) -> Result<Entry, BoxError> {
        Serde::decode(bytes)
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = u64;
    type Payload = Payload;

    fn new(log_id: LogId<u64>, payload: Payload) -> Self {
        Self { term: log_id.leader_id, index: log_id.index, payload }
    }

    fn log_id_parts(&self) -> (&u64, u64) {
        (&self.term, self.index)
    }

    fn get_membership(&self) -> Option<Members> {
        self.payload.get_membership()
    }
}

impl HoldsCommand for Entry {
    fn command(self) -> Option<Command> {
        self.payload.command()
    }
}

/// A blank payload has no bytes.
#[derive(Clone, prost::Message, Serialize, Deserialize)]
struct Payload {
    #[prost(message, optional, tag = "1")]
    put: Option<Put>,
    #[prost(bytes = "vec", optional, tag = "2")]
    members: Option<Vec<u8>>,
}

impl OwnType for Payload {
    type Format = Prost;
}

impl RaftPayload for Payload {
    type D = Put;
    type Membership = Members;

    fn blank() -> Self {
        Self::default()
    }

    fn with_normal(self, put: Put) -> Self {
        Self { put: Some(put), ..self }
    }

    fn with_membership(self, members: Members) -> Self {
        Self { members: Some(Serde::encode(&members).unwrap().into()), ..self }
    }

    fn get_membership(&self) -> Option<Members> {
        self.members.clone().map(|bytes| Serde::decode(bytes.into()).unwrap())
    }
}

impl HoldsCommand for Payload {
    fn command(self) -> Option<Command> {
        self.put.map(Command::from)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Members {
    inner: openraft::Membership<u64, BasicNode>,
    /// No trait of openraft shows this field.
    edits: u32,
}

impl OwnType for Members {
    type Format = Serde;
}

impl From<BTreeMap<u64, BasicNode>> for Members {
    fn from(nodes: BTreeMap<u64, BasicNode>) -> Self {
        Self { inner: nodes.into(), edits: 0 }
    }
}

impl RaftMembership for Members {
    type NodeId = u64;
    type Node = BasicNode;
    type QuorumSet = Vec<BTreeSet<u64>>;
    type Iter = std::vec::IntoIter<u64>;

    fn read_quorum_set(&self) -> Self::QuorumSet {
        self.inner.read_quorum_set()
    }

    fn write_quorum_set(&self) -> Self::QuorumSet {
        self.inner.write_quorum_set()
    }

    fn supports_direct_transition_to(&self, other: &Self) -> bool {
        self.inner.supports_direct_transition_to(&other.inner)
    }

    fn get_node(&self, id: &u64) -> Option<NodeRef<'_, BasicNode>> {
        RaftMembership::get_node(&self.inner, id)
    }

    fn node_ids(&self) -> Self::Iter {
        self.inner.node_ids()
    }

    fn joint_with(&self, goal: &Self) -> Self {
        Self { inner: self.inner.joint_with(&goal.inner), edits: goal.edits }
    }
}

#[derive(Debug)]
struct Learner(u64, BasicNode);

impl RaftMembershipEdit<Members> for Learner {
    type Error = Infallible;

    fn apply(
        self,
        old: &Members,
        retain: bool,
    ) -> Result<Members, MembershipError<u64, Infallible>> {
        let edit = openraft::ChangeMembers::add_learner(self.0, self.1);
        Ok(Members { inner: edit.apply(&old.inner, retain).unwrap(), edits: old.edits + 1 })
    }
}

impl RaftMembershipEditOps<Members> for Learner {
    fn add_learner(id: u64, node: BasicNode) -> Self {
        Self(id, node)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LeaderId {
    term: u64,
    node: u64,
}

impl RaftLeaderId for LeaderId {
    type Term = u64;
    type NodeId = u64;
    type Committed = u64;

    fn new(term: u64, node: u64) -> Self {
        Self { term, node }
    }

    fn term(&self) -> u64 {
        self.term
    }

    fn node_id(&self) -> &u64 {
        &self.node
    }

    fn to_committed(&self) -> u64 {
        self.term
    }
}

impl PartialOrd for LeaderId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        LeaderIdCompare::std(self, other)
    }
}

impl PartialEq<u64> for LeaderId {
    fn eq(&self, term: &u64) -> bool {
        self.term == *term
    }
}

impl PartialOrd<u64> for LeaderId {
    fn partial_cmp(&self, term: &u64) -> Option<Ordering> {
        self.term.partial_cmp(term)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Vote(LeaderId, bool);

impl RaftVote for Vote {
    type LeaderId = LeaderId;

    fn from_leader_id(leader: LeaderId, is_committed: bool) -> Self {
        Self(leader, is_committed)
    }

    fn leader_id(&self) -> &LeaderId {
        &self.0
    }

    fn is_committed(&self) -> bool {
        self.1
    }
}

macro_rules! display_as_debug {
    ($($type:ty),*) => {$(
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self, f)
            }
        }
    )*};
}

display_as_debug!(Entry, Payload, Members, Learner, LeaderId, Vote);
