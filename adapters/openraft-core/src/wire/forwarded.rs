//! The answer to a write or a read that was forwarded. The request is only the command.

use super::Codec;
use super::details::LogId;
use crate::format::BoxError;
use crate::release::Release;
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

    pub(crate) fn of_read(applied: u64) -> Self {
        Self { applied, ..Self::default() }
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Leaves control characters out of a refusal, so that the peer cannot forge lines in a log.
    pub(crate) fn read(bytes: Bytes) -> Result<Self, BoxError> {
        let mut answer = Self::decode(bytes)?;
        answer.refusal = answer.refusal.map(|text| super::one_line(&text));
        Ok(answer)
    }
}

impl<R: Release> Codec<R> {
    pub(crate) fn written(&self, log_id: &R::LogId, response: Bytes) -> Result<Answer, BoxError> {
        Ok(Answer { log_id: self.log_id(Some(log_id))?, response, ..Answer::default() })
    }

    pub(crate) fn read_written(&self, answer: Answer) -> Result<(R::LogId, Bytes), BoxError> {
        Ok((self.read_log_id(answer.log_id)?.ok_or("it has no log id")?, answer.response))
    }
}
