//! openraft's requests and answers as raft messages. `docs/wire.md` has the table.
//!
//! The field `to` of a message is the number of its call, and the transport carries it even in a compact frame. A
//! reader fails for a message that no correct node writes. An answer that cannot be encoded becomes a [`failure`].
//!
//! The field `context` holds the [`Details`], for which a raft message has no fields. This failure has the text "no":
//!
//! ```text
//! 08 04   10 00 .. 58 00   62 04     3a 02 6e 6f     68 00
//! ANSWER  fields of 0      context   Details.error   vote
//! ```
//!
//! ```
//! # use raftwire::raftpb::{Dialect, Wire};
//! # use raftwire_openraft_core::internal::failure;
//! let bytes = bytes::Bytes::from(failure("no").encode(Dialect::V3_6));
//! assert_eq!(format!("{bytes:x}"), "08041000180020002800300040005000580062043a026e6f6800");
//! ```

pub(crate) mod append;
mod details;
pub(crate) mod forwarded;
pub(crate) mod id;
mod parts;
pub(crate) mod recent;
pub(crate) mod release;

use crate::format::{BoxError, Coder, Format};
use details::{Details, decode, encode};
use parts::{OTHER_TYPES, check_leader, check_sender};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use release::Release;
use std::fmt::{self, Display};

/// The type of all answers.
pub const ANSWER: MessageType = MessageType::APP_RESP;

/// The text of a failure is cut after this many characters.
const FAILURE_CHARS_MAX: usize = 4096;

/// The text for each error of a raft that gets a request. openraft's own text may have the values in an error of the store.
pub const STOPPED: &str = "its raft has stopped: the log of that node tells why";

/// Writes and reads the messages of one group, with the application's formats.
pub struct Codec<R: Release> {
    pub commands: Coder<R::Command>,
    pub ids: Coder<R::Id>,
    pub nodes: Nodes<R::Node>,
}

/// Converts the application's nodes to their address and data, and back.
pub struct Nodes<N> {
    pub address: Box<dyn Fn(&N) -> String + Send + Sync>,
    pub data: fn(&N) -> Result<Vec<u8>, BoxError>,
    pub from_parts: fn(String, Vec<u8>) -> Result<N, BoxError>,
}

/// The answer to a request for a vote.
#[derive(Debug)]
pub struct Ballot<R: Release> {
    pub vote: R::Vote,
    pub last: Option<R::LogId>,
    /// Whether the vote is granted.
    pub flag: bool,
}

/// Why a node has refused to take the leadership. The expected value comes first.
#[derive(Debug)]
pub enum Refusal<R: Release> {
    Vote(R::Vote, R::Vote),
    Log(Option<R::LogId>, Option<R::LogId>),
}

/// Describes a snapshot.
#[derive(Debug)]
pub struct Meta<R: Release> {
    pub last: Option<R::LogId>,
    pub membership_id: Option<R::LogId>,
    pub membership: R::Membership,
    /// Empty with openraft 0.10.
    pub id: String,
}

fn message(message_type: MessageType, details: &Details) -> Message {
    Message { message_type, context: encode(details), ..Message::default() }
}

fn answer(reject: bool, details: Result<Details, BoxError>) -> Message {
    details.map_or_else(failure, |details| Message { reject, ..message(ANSWER, &details) })
}

fn read_details(message: &Message) -> Result<Details, BoxError> {
    decode(message.context.as_ref())
}

/// Returns the answer to a request that raft has not handled.
pub fn failure(error: impl ToString) -> Message {
    let error = Some(error.to_string().chars().take(FAILURE_CHARS_MAX).collect());
    message(ANSWER, &Details { error, ..Details::default() })
}

/// Returns the text for a request that a reader has refused.
pub fn not_valid(error: impl Display) -> String {
    format!("the request is not valid: {error}")
}

/// Returns the message that tells a leader that answers were lost.
///
/// Its `context` is invalid protobuf, so it differs from each real answer.
pub(crate) fn lost_answers() -> Message {
    let context = Some(bytes::Bytes::from_static(b"\xff"));
    Message { message_type: ANSWER, reject: true, context, ..Message::default() }
}

/// Returns the text of a [`failure`], without control characters.
pub(crate) fn read_failure(answer: &Message) -> Option<String> {
    answer.context.as_ref()?;
    Some(one_line(&read_details(answer).ok()?.error?))
}

pub(crate) fn one_line(text: &str) -> String {
    text.chars().filter(|char| !char.is_control()).take(FAILURE_CHARS_MAX).collect()
}

impl<R: Release> Codec<R> {
    /// Commands, ids and whole nodes have the format `F`.
    pub fn whole<F>(address: impl Fn(&R::Node) -> String + Send + Sync + 'static) -> Self
    where
        F: Format<R::Command> + Format<R::Id> + Format<R::Node>,
    {
        let nodes = Nodes {
            address: Box::new(address),
            data: |node: &R::Node| (Coder::of::<F>().encode)(node).map(Into::into),
            from_parts: |_, data| (Coder::<R::Node>::of::<F>().decode)(data.into()),
        };
        Self { commands: Coder::of::<F>(), ids: Coder::of::<F>(), nodes }
    }

    pub(crate) fn address(&self, node: &R::Node) -> String {
        (self.nodes.address)(node)
    }

    /// `message_type` tells a vote from a pre-vote. `transfer` is the vote of the leader that has asked for this election.
    pub fn vote_request(
        &self,
        message_type: MessageType,
        vote: &R::Vote,
        last: Option<&R::LogId>,
        transfer: Option<&R::Vote>,
    ) -> Result<Message, BoxError> {
        let other_vote = transfer.map_or(Ok(None), |vote| self.vote(vote))?;
        Ok(message(message_type, &Details { other_vote, ..self.details(vote, last)? }))
    }

    /// Returns the `transfer` of [`vote_request`](Self::vote_request).
    pub fn read_transfer_vote(&self, request: &Message) -> Result<Option<R::Vote>, BoxError> {
        read_details(request)?.other_vote.map(|vote| self.read_vote(Some(vote))).transpose()
    }

    /// Returns the candidate's vote and its last log id.
    pub fn read_vote_request(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> Result<(R::Vote, Option<R::LogId>), BoxError> {
        let Ballot { vote, last, .. } = self.read_vote_answer(request)?;
        check_sender::<R>(&vote, peer)?;
        Ok((vote, last))
    }

    /// This is also the answer to a snapshot, which has only a vote.
    pub fn vote_answer(&self, Ballot { vote, last, flag }: Ballot<R>) -> Message {
        answer(!flag, self.details(&vote, last.as_ref()))
    }

    pub fn read_vote_answer(&self, answer: &Message) -> Result<Ballot<R>, BoxError> {
        let Details { vote, log_id, .. } = read_details(answer)?;
        let (vote, last) = (self.read_vote(vote)?, self.read_log_id(log_id)?);
        Ok(Ballot { vote, last, flag: !answer.reject })
    }

    pub fn transfer_request(
        &self,
        vote: &R::Vote,
        last: Option<&R::LogId>,
        to: &R::Id,
    ) -> Result<Message, BoxError> {
        let (index, name) = self.id(Some(to))?;
        let details = Details { name, ..self.details(vote, last)? };
        Ok(Message { index, ..message(MessageType::TRANSFER_LEADER, &details) })
    }

    /// Also returns the new leader.
    pub fn read_transfer_request(&self, request: &Message) -> Result<(Ballot<R>, R::Id), BoxError> {
        let to = self.read_id(request.index, read_details(request)?.name)?;
        Ok((self.read_vote_answer(request)?, to.ok_or(OTHER_TYPES)?))
    }

    pub fn transfer_answer(&self, refusal: Option<&Refusal<R>>) -> Message {
        let details = || {
            let mut details = Details::default();
            match refusal {
                None => {}
                Some(Refusal::Vote(expected, actual)) => {
                    (details.vote, details.other_vote) = (self.vote(expected)?, self.vote(actual)?);
                }
                Some(Refusal::Log(expected, actual)) => {
                    details.log_id = self.log_id(expected.as_ref())?;
                    details.other_log_id = self.log_id(actual.as_ref())?;
                }
            }
            Ok(details)
        };
        answer(refusal.is_some(), details())
    }

    pub fn read_transfer_answer(&self, answer: &Message) -> Result<Option<Refusal<R>>, BoxError> {
        let Details { vote, other_vote, log_id, other_log_id, .. } = read_details(answer)?;
        Ok(match (answer.reject, vote.is_some()) {
            (false, _) => None,
            (true, true) => Some(Refusal::Vote(self.read_vote(vote)?, self.read_vote(other_vote)?)),
            (true, false) => {
                Some(Refusal::Log(self.read_log_id(log_id)?, self.read_log_id(other_log_id)?))
            }
        })
    }

    pub fn snapshot_request(&self, vote: &R::Vote, meta: Meta<R>) -> Result<Message, BoxError> {
        let details = Details {
            other_log_id: self.log_id(meta.membership_id.as_ref())?,
            members: Some(self.members(&meta.membership)?),
            snapshot_id: meta.id,
            ..self.details(vote, meta.last.as_ref())?
        };
        Ok(Message { snapshot: Some(Box::default()), ..message(MessageType::SNAP, &details) })
    }

    pub fn read_snapshot_request(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> Result<(R::Vote, Meta<R>), BoxError> {
        let details = read_details(request)?;
        let vote = self.read_vote(details.vote)?;
        let meta = Meta {
            last: self.read_log_id(details.log_id)?,
            membership_id: self.read_log_id(details.other_log_id)?,
            membership: self.read_members(details.members.ok_or("it has no membership")?)?,
            id: details.snapshot_id,
        };
        check_sender::<R>(&vote, peer)?;
        check_leader::<R>(&vote, meta.last.as_ref())?;
        Ok((vote, meta))
    }
}

impl<R: Release> fmt::Debug for Codec<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec").finish_non_exhaustive()
    }
}

impl<N> fmt::Debug for Nodes<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nodes").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_short_and_has_one_line() {
        assert_eq!(read_failure(&failure("no\nraft")).unwrap(), "noraft");
        assert_eq!(read_failure(&failure("x".repeat(2 << 20))).unwrap().len(), FAILURE_CHARS_MAX);
    }
}
