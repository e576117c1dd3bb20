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
    /// How many entries a node must apply before it reads. Release 0.1.6 needs it.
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

impl<R: Release> Codec<R> {
    pub(crate) fn confirmed(&self, log_id: Option<&R::LogId>) -> Result<Answer, BoxError> {
        let (applied, log_id) = (next_index::<R>(log_id), self.log_id(log_id)?);
        Ok(Answer { applied, log_id, ..Answer::default() })
    }

    /// Fails if the answer has only a number of entries. Without a log id, the read would not wait at all.
    pub(crate) fn read_confirmed(&self, answer: Answer) -> Result<Option<R::LogId>, BoxError> {
        (answer.log_id.is_some() || answer.applied == 0).ok_or("it has no log id")?;
        self.read_log_id(answer.log_id)
    }

    pub(crate) fn written(&self, log_id: &R::LogId, response: Bytes) -> Result<Answer, BoxError> {
        Ok(Answer { log_id: self.log_id(Some(log_id))?, response, ..Answer::default() })
    }

    pub(crate) fn read_written(&self, answer: Answer) -> Result<(R::LogId, Bytes), BoxError> {
        Ok((self.read_log_id(answer.log_id)?.ok_or("it has no log id")?, answer.response))
    }
}
