//! The requests and answers of openraft in protobuf, in JSON, and for the bare socket.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{BasicNode, EntryPayload, Membership, Vote};
use prost::Message;
use raftwire_embedded::Network;
use raftwire_openraft_010::Payload;
use raftwire_services::grpc::Coding;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tonic::codec::EncodeBuf;

use super::Types;
use crate::bare::{self, Flat};
use crate::node::Outcome;

/// A request or its answer.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub(crate) struct Frame {
    /// The vote. Its index is 1 if it is committed, and 0 in a request for a vote.
    #[prost(message, optional, tag = "1")]
    vote: Option<Id>,
    #[prost(message, optional, tag = "2")]
    log_id: Option<Id>,
    #[prost(message, optional, tag = "3")]
    commit: Option<Id>,
    #[prost(message, repeated, tag = "4")]
    entries: Vec<Entry>,
    #[prost(bool, tag = "5")]
    is_refused: bool,
    /// The raft group. Only unary calls set it.
    #[prost(uint32, tag = "6")]
    pub(super) group: u32,
}

#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
struct Id {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
struct Entry {
    #[prost(message, required, tag = "1")]
    id: Id,
    #[prost(bytes = "bytes", optional, tag = "2")]
    #[serde(serialize_with = "to_text", deserialize_with = "from_text")]
    data: Option<Bytes>,
    /// The addresses of the nodes 1, 2 and 3, if the entry is a membership.
    #[prost(string, repeated, tag = "3")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    members: Vec<String>,
}

/// The values of openraft's examples are strings. As a list of numbers, a value would be four times as long.
fn to_text<S: Serializer>(data: &Option<Bytes>, out: S) -> Result<S::Ok, S::Error> {
    data.as_deref().map(str::from_utf8).transpose().map_err(S::Error::custom)?.serialize(out)
}

fn from_text<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Bytes>, D::Error> {
    Ok(Option::<String>::deserialize(input)?.map(Bytes::from))
}

impl Coding for Frame {
    type Message = Self;

    fn put(frame: &Self, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        Ok(frame.encode(out)?)
    }

    fn get(bytes: Bytes) -> Outcome<Self> {
        Ok(Self::decode(bytes)?)
    }
}

/// A membership arrives without its addresses. Only the leader needs them.
impl Flat for Frame {
    type Payload = Bytes;

    fn put(&self, head: &mut Vec<u8>) {
        for id in [self.vote, self.log_id, self.commit] {
            let Id { term, node, index } = id.unwrap_or_default();
            bare::put([id.is_some().into(), term, node, index], head);
        }
        bare::put([self.is_refused.into(), self.entries.len() as u64], head);
        for Entry { id, data, members } in &self.entries {
            let bytes = data.as_ref().map_or(0, Bytes::len);
            bare::put([id.term, id.node, id.index, bytes as u64, members.len() as u64], head);
        }
    }

    fn payloads(&mut self) -> impl Iterator<Item = &mut Self::Payload> {
        self.entries.iter_mut().filter_map(|entry| entry.data.as_mut())
    }

    fn get(head: &mut &[u8], mut payload: impl FnMut(u64) -> Outcome<Bytes>) -> Outcome<Self> {
        let mut id = || {
            bare::get(head)
                .map(|[has, term, node, index]| (has == 1).then_some(Id { term, node, index }))
        };
        let (vote, log_id, commit) = (id()?, id()?, id()?);
        let [is_refused, count] = bare::get(head)?;
        let mut entries = Vec::with_capacity(head.len().min(usize::try_from(count)?));
        for _ in 0..count {
            let [term, node, index, bytes, members] = bare::get(head)?;
            let data = (bytes > 0).then(|| payload(bytes)).transpose()?;
            let members = vec![String::new(); u8::try_from(members)?.into()];
            entries.push(Entry { id: Id { term, node, index }, data, members });
        }
        Ok(Self { vote, log_id, commit, entries, is_refused: is_refused == 1, group: 0 })
    }
}

impl Id {
    const fn of(id: LogIdOf<Types>) -> Self {
        Self { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
    }

    fn of_vote(vote: VoteOf<Types>) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            index: vote.committed.into(),
        }
    }

    fn log_id(self) -> LogIdOf<Types> {
        openraft::LogId::new(LeaderId { term: self.term, node_id: self.node }, self.index)
    }

    fn vote(self) -> VoteOf<Types> {
        Vote { leader_id: self.log_id().leader_id, committed: self.index == 1 }
    }
}

impl Frame {
    fn new(vote: Option<VoteOf<Types>>, log_id: Option<LogIdOf<Types>>, is_refused: bool) -> Self {
        Self {
            vote: vote.map(Id::of_vote),
            log_id: log_id.map(Id::of),
            is_refused,
            ..Self::default()
        }
    }

    /// Returns the body of a unary call: JSON, or protobuf for tonic.
    pub(super) fn write(&self, network: Network) -> Outcome<Bytes> {
        let is_json = network == Network::Json;
        Ok(if is_json { serde_json::to_vec(self)? } else { self.encode_to_vec() }.into())
    }

    pub(super) fn read(network: Network, body: Bytes) -> Outcome<Self> {
        Ok(if network == Network::Json {
            serde_json::from_slice(&body)?
        } else {
            Self::decode(body)?
        })
    }

    pub(super) fn of_vote_request(request: &VoteRequest<Types>) -> Self {
        Self::new(Some(request.vote), request.last_log_id, false)
    }

    /// Returns true if this request asks for a vote.
    pub(super) const fn is_vote_request(&self) -> bool {
        matches!(self.vote, Some(Id { index: 0, .. }))
    }

    pub(super) fn vote_request(&self) -> VoteRequest<Types> {
        VoteRequest::new(self.vote.unwrap_or_default().vote(), self.log_id.map(Id::log_id))
    }

    pub(super) fn of_ballot(response: &VoteResponse<Types>) -> Self {
        Self::new(Some(response.vote), response.last_log_id, !response.vote_granted)
    }

    pub(super) fn ballot(&self) -> VoteResponse<Types> {
        let vote = self.vote.unwrap_or_default().vote();
        VoteResponse::new(vote, self.log_id.map(Id::log_id), !self.is_refused)
    }

    pub(super) fn of_append(request: AppendEntriesRequest<Types>) -> Self {
        let entries = request.entries.into_iter().map(|entry| {
            let (id, mut data, mut members) = (Id::of(entry.log_id), None, Vec::new());
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Payload(bytes)) => data = Some(bytes),
                EntryPayload::Membership(all) => {
                    members.extend(all.nodes().map(|it| it.1.addr.clone()))
                }
            }
            Entry { id, data, members }
        });
        let (commit, entries) = (request.leader_commit.map(Id::of), entries.collect());
        Self { commit, entries, ..Self::new(Some(request.vote), request.prev_log_id, false) }
    }

    pub(super) fn append(self) -> AppendEntriesRequest<Types> {
        let entries = self.entries.into_iter().map(|Entry { id, data, members }| {
            let payload = match data {
                Some(data) => EntryPayload::Normal(Payload(data)),
                None if members.is_empty() => EntryPayload::Blank,
                None => {
                    let nodes = (1..).zip(members.into_iter().map(BasicNode::new));
                    EntryPayload::Membership(Membership::from(nodes.collect::<BTreeMap<_, _>>()))
                }
            };
            openraft::Entry { log_id: id.log_id(), payload }
        });
        AppendEntriesRequest {
            vote: self.vote.unwrap_or_default().vote(),
            prev_log_id: self.log_id.map(Id::log_id),
            entries: entries.collect(),
            leader_commit: self.commit.map(Id::log_id),
        }
    }

    /// Returns the request with which a follower forwards commands. Only this request has no vote.
    pub(super) fn of_writes(commands: Vec<Payload>) -> Self {
        let entries = commands.into_iter().map(|it| Entry { data: Some(it.0), ..Entry::default() });
        Self { entries: entries.collect(), ..Self::default() }
    }

    pub(super) const fn has_writes(&self) -> bool {
        self.vote.is_none()
    }

    pub(super) fn writes(self) -> impl Iterator<Item = Payload> {
        self.entries.into_iter().filter_map(|entry| entry.data.map(Payload))
    }

    pub(super) fn of_written(log_ids: impl Iterator<Item = LogIdOf<Types>>) -> Self {
        let entries = log_ids.map(|it| Entry { id: Id::of(it), ..Entry::default() });
        Self { entries: entries.collect(), ..Self::default() }
    }

    pub(super) fn of_result(result: AppendResult<Types>) -> Self {
        match result {
            Ok(acked) => Self::new(None, acked, false),
            Err(AppendError::Conflict { log_id: id, .. }) => Self::new(None, Some(id), true),
            Err(AppendError::HigherVote(vote)) => Self::new(Some(vote), None, true),
        }
    }

    pub(super) fn result(self) -> AppendResult<Types> {
        match (self.is_refused, self.log_id.map(Id::log_id)) {
            (false, acked) => Ok(acked),
            (true, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
            (true, None) => Err(AppendError::HigherVote(self.vote.unwrap_or_default().vote())),
        }
    }
}
