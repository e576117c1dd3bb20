//! Votes, pre-votes and transfers of the leadership, and their answers.

use super::details::Details;
use super::parts::{OTHER_TYPES, check_sender};
use super::release::Release;
use super::{ANSWER, Codec, failure, message, read_details};
use crate::format::BoxError;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};

/// The answer to a request for a vote.
#[derive(Debug)]
pub(crate) struct VoteAnswer<R: Release> {
    pub(crate) vote: R::Vote,
    pub(crate) last: Option<R::LogId>,
    /// In the answer to a snapshot, this tells whether the node has taken the data.
    pub(crate) is_granted: bool,
}

/// Why a node has refused to take the leadership. The expected value comes first.
#[derive(Debug)]
pub(crate) enum TransferRefusal<R: Release> {
    Vote(R::Vote, R::Vote),
    Log(Option<R::LogId>, Option<R::LogId>),
}

fn answer(reject: bool, details: Result<Details, BoxError>) -> Message {
    details.map_or_else(failure, |details| Message { reject, ..message(ANSWER, &details) })
}

impl<R: Release> Codec<R> {
    /// `message_type` tells a vote from a pre-vote. `transfer` is the vote of the leader that has asked for this election.
    pub(crate) fn vote_request(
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
    pub(crate) fn read_transfer_vote(
        &self,
        request: &Message,
    ) -> Result<Option<R::Vote>, BoxError> {
        read_details(request)?.other_vote.map(|vote| self.read_vote(Some(vote))).transpose()
    }

    /// Returns the candidate's vote and its last log id.
    pub(crate) fn read_vote_request(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> Result<(R::Vote, Option<R::LogId>), BoxError> {
        let VoteAnswer { vote, last, .. } = self.read_vote_answer(request)?;
        check_sender::<R>(&vote, peer)?;
        Ok((vote, last))
    }

    /// Encodes the answer to a vote request. The answer to a snapshot has the same encoding, because it contains only a vote.
    pub(crate) fn vote_answer(
        &self,
        VoteAnswer { vote, last, is_granted }: VoteAnswer<R>,
    ) -> Message {
        answer(!is_granted, self.details(&vote, last.as_ref()))
    }

    pub(crate) fn read_vote_answer(&self, answer: &Message) -> Result<VoteAnswer<R>, BoxError> {
        let Details { vote, log_id, .. } = read_details(answer)?;
        let (vote, last) = (self.read_vote(vote)?, self.read_log_id(log_id)?);
        Ok(VoteAnswer { vote, last, is_granted: !answer.reject })
    }

    pub(crate) fn transfer_request(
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
    pub(crate) fn read_transfer_request(
        &self,
        request: &Message,
    ) -> Result<(VoteAnswer<R>, R::Id), BoxError> {
        let to = self.read_id(request.index, read_details(request)?.name)?;
        Ok((self.read_vote_answer(request)?, to.ok_or(OTHER_TYPES)?))
    }

    pub(crate) fn transfer_answer(&self, refusal: Option<&TransferRefusal<R>>) -> Message {
        let details = || {
            let mut details = Details::default();
            match refusal {
                None => {}
                Some(TransferRefusal::Vote(expected, actual)) => {
                    (details.vote, details.other_vote) = (self.vote(expected)?, self.vote(actual)?);
                }
                Some(TransferRefusal::Log(expected, actual)) => {
                    details.log_id = self.log_id(expected.as_ref())?;
                    details.other_log_id = self.log_id(actual.as_ref())?;
                }
            }
            Ok(details)
        };
        answer(refusal.is_some(), details())
    }

    pub(crate) fn read_transfer_answer(
        &self,
        answer: &Message,
    ) -> Result<Option<TransferRefusal<R>>, BoxError> {
        let Details { vote, other_vote, log_id, other_log_id, .. } = read_details(answer)?;
        Ok(match (answer.reject, vote.is_some()) {
            (false, _) => None,
            (true, true) => {
                Some(TransferRefusal::Vote(self.read_vote(vote)?, self.read_vote(other_vote)?))
            }
            (true, false) => Some(TransferRefusal::Log(
                self.read_log_id(log_id)?,
                self.read_log_id(other_log_id)?,
            )),
        })
    }
}
