//! Writes and reads that are forwarded, and their answers. The request of a write is only the command.

use super::append::next_index;
use super::details::LogId;
use super::release::Release;
use super::{Codec, one_line};
use crate::format::BoxError;
use bytes::Bytes;
use prost::Message;

/// The names of the calls.
pub(crate) const WRITE: &str = "raftwire.write";
pub(crate) const READ: &str = "raftwire.read";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    /// Why the node has not taken the request. Any other failure is an error of the call.
    #[prost(string, optional, tag = "1")]
    pub(crate) refusal: Option<String>,
    /// Whether a later attempt would be refused too.
    #[prost(bool, tag = "2")]
    pub(crate) is_final: bool,
    #[prost(message, optional, tag = "3")]
    log_id: Option<LogId>,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) response: Bytes,
    /// How many entries a node must apply before it reads.
    #[prost(uint64, tag = "5")]
    pub(crate) applied: u64,
}

impl Answer {
    pub(crate) fn refused(reason: String, is_final: bool) -> Self {
        Self { refusal: Some(reason), is_final, ..Self::default() }
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Leaves control characters out of the texts, so that the peer cannot forge lines in a log.
    pub(crate) fn read(bytes: Bytes) -> Result<Self, BoxError> {
        let mut answer = Self::decode(bytes)?;
        answer.refusal = answer.refusal.map(|text| one_line(&text));
        Ok(answer)
    }
}

/// What a node must apply before it reads.
#[doc(hidden)]
#[derive(Debug)]
pub struct ReadMark<R: Release> {
    pub(crate) count: u64,
    pub(crate) log_id: Option<R::LogId>,
}

impl<R: Release> ReadMark<R> {
    /// Returns whether a node may read once it has applied this entry.
    ///
    /// The leader may have named an entry that never commits, and the log of its successor may be shorter. Any entry of a later
    /// leader has a greater log id, and follows all that was committed before the read.
    pub fn is_reached(&self, applied: Option<&R::LogId>) -> bool {
        next_index::<R>(applied) >= self.count
            || self.log_id.as_ref().is_some_and(|log_id| applied >= Some(log_id))
    }
}

impl<R: Release> Codec<R> {
    /// A read is also correct with only the number of entries. So it does not fail if the log id cannot be encoded or decoded.
    pub(crate) fn confirmed(&self, log_id: Option<&R::LogId>) -> Answer {
        let (applied, log_id) = (next_index::<R>(log_id), self.log_id(log_id).ok().flatten());
        Answer { applied, log_id, ..Answer::default() }
    }

    pub(crate) fn read_confirmed(&self, answer: Answer) -> ReadMark<R> {
        ReadMark { count: answer.applied, log_id: self.read_log_id(answer.log_id).ok().flatten() }
    }

    pub(crate) fn written(&self, log_id: &R::LogId, response: Bytes) -> Result<Answer, BoxError> {
        Ok(Answer { log_id: self.log_id(Some(log_id))?, response, ..Answer::default() })
    }

    pub(crate) fn read_written(&self, answer: Answer) -> Result<(R::LogId, Bytes), BoxError> {
        Ok((self.read_log_id(answer.log_id)?.ok_or("it has no log id")?, answer.response))
    }
}
