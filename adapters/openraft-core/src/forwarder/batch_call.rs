//! Both ends of the call that carries a batch of writes to the leader.

use super::queue::{Caller, Reply, poll_cancelled, reply_all};
use super::{Forwarder, NotWritten, Shared, Written, lock, parts};
use crate::error::Error;
use crate::format::{BoxError, Coder, SPARES};
use crate::wire::forwarded::{Answer, REST, WRITES, Writes};
use crate::wire::release::Release;
use bytes::Bytes;
use prost::Message;
use raftwire::transport::CallError;
use raftwire::transport::CallErrorKind::{AnswerTooLarge, NoHandler, RequestTooLarge, Timeout};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use tokio::time::Instant;

/// How long a follower sends single writes after a leader has rejected a batch as unsupported or too large.
const SINGLY_FOR: Duration = Duration::from_secs(10);

/// The extra bytes that each answer may use for an error message, beyond the size limit of a call.
const TEXT_BYTES_MAX: usize = 32 << 10;

impl<R: Release, T: Send + 'static> Forwarder<R, T> {
    pub(super) async fn send_batch(
        &self,
        leader: &R::Id,
        commands: Vec<Bytes>,
        mut callers: Vec<Caller<R, T>>,
        start: Instant,
    ) {
        let mut answers = Vec::new();
        let is_taken = tokio::select! {
            biased;
            is_taken = self.call(leader, commands, start, &mut answers) => is_taken,
            () = poll_fn(|cx| poll_cancelled(&mut callers, cx)) => return,
        };
        if matches!(is_taken, Ok(false)) {
            return reply_all(callers, || Reply::NotTaken(start));
        }
        let mut answers = Bytes::from(answers);
        let failed = |reason| Reply::Failed(Error::failed(leader, reason));
        for caller in callers {
            let _ = caller.send(match Answer::read_next(&mut answers) {
                Ok(Answer { failure: Some(reason), .. }) => failed(reason),
                Ok(Answer { refusal: Some(reason), is_final: true, .. }) => {
                    Reply::Failed(Error::invalid(leader, reason))
                }
                Ok(Answer { refusal: Some(_), .. }) => Reply::NotTaken(start),
                Ok(mut answer) => {
                    answer.response = detach(answer.response, &self.shared.responses);
                    match catch_panic(|| Ok(self.read_response(leader, answer))) {
                        Ok(Ok((log_id, response))) => Reply::Written(log_id, response),
                        Ok(Err(error)) => Reply::Failed(error),
                        Err(panic) => failed(panic.to_string()),
                    }
                }
                Err(error) => match &is_taken {
                    Ok(_) => failed(error.to_string()),
                    Err(of_call) => Reply::Failed(of_call.clone()),
                },
            });
        }
    }

    /// Appends the encoded answers as they arrive. Returns false if the leader has taken no command.
    async fn call(
        &self,
        leader: &R::Id,
        commands: Vec<Bytes>,
        start: Instant,
        answers: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        let (Shared { link, singly_until, .. }, host) = (&*self.shared, &self.shared.link.host);
        let Ok(route) = link.reach_leader(leader) else { return Ok(false) };
        if self.is_old(leader, route.host).await || Some(start) < *lock(singly_until) {
            return Ok(false);
        }
        let call = |name, request| {
            host.transport.call_in(route.inbox, route.host, name, request, self.left(start))
        };
        let lost = |error: CallError| match error.kind {
            Timeout(_) => self.unanswered(leader),
            kind => Error::of_call(leader, &kind, true),
        };
        let bytes_max = commands.len().saturating_mul(host.call_bytes_max + TEXT_BYTES_MAX);
        let request = Writes { commands, bytes_max: host.call_bytes_max as u64 }.encode_to_vec();
        let mut part = match call(WRITES, request.into()).await {
            Ok(part) if part.is_empty() => return Ok(false),
            Ok(part) => part,
            Err(error) if error.may_have_run => return Err(lost(error)),
            Err(error @ CallError { kind: Timeout(_), .. }) => {
                return Err(self.timed_out(Error::of_call(leader, &error.kind, false)));
            }
            Err(error) => {
                if matches!(error.kind, NoHandler | RequestTooLarge { .. }) {
                    *lock(singly_until) = Some(start + SINGLY_FOR);
                }
                return Ok(false);
            }
        };
        loop {
            let ticket = parts::take_ticket(&mut part);
            answers.extend_from_slice(&part);
            let Some(ticket) = ticket else { return Ok(true) };
            if part.is_empty() || answers.len() > bytes_max {
                return Err(Error::failed(leader, "its answer has no end"));
            }
            part = call(REST, ticket).await.map_err(lost)?;
        }
    }
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    /// Writes the commands of another node, and returns the first part of their answers.
    pub(super) async fn answer_batch(&self, request: Bytes) -> Result<Bytes, BoxError> {
        let Writes { commands, bytes_max } = Writes::read(request)?;
        let bytes_max = self.link.host.call_bytes_max.min(bytes_max.try_into()?);
        let mut decoded = Vec::with_capacity(commands.len());
        let errors = Vec::from_iter(commands.into_iter().map(|bytes| {
            let (length, coder) = (bytes.len(), &self.link.codec.commands);
            let command = catch_panic(|| coder.at_leader(detach(bytes, coder)));
            command.map(|it| decoded.push((it, length))).err()
        }));
        let mut results = Vec::with_capacity(decoded.len());
        if !decoded.is_empty() {
            self.write_packed(decoded, &mut |written| results.push(written)).await;
        }
        let (mut results, mut answers) =
            (results.into_iter(), Vec::with_capacity(32 * errors.len()));
        for error in errors {
            let answer = match error {
                Some(error) => Answer::undecodable(&error),
                None => {
                    let written = results.next().ok_or("raft has not answered each write")?;
                    catch_panic(|| self.answer_within(written, bytes_max))
                        .unwrap_or_else(Answer::failed)
                }
            };
            answer.encode_length_delimited(&mut answers)?;
        }
        Ok(self.parts.first(answers, bytes_max))
    }

    /// A response that is too large for a call of its own fails in a batch too. So the result does not depend on the load.
    fn answer_within(&self, written: Written<R::LogId, T>, max: usize) -> Result<Answer, BoxError> {
        let answer = self.answer_of(written)?;
        let (bytes, bytes_max) = (answer.encoded_len() as u64, max as u64);
        if bytes > bytes_max {
            return Err(AnswerTooLarge { bytes, bytes_max }.to_string().into());
        }
        Ok(answer)
    }

    /// Fails if the caller cannot know whether its command is applied, or cannot get the response.
    pub(super) fn answer_of(&self, written: Written<R::LogId, T>) -> Result<Answer, BoxError> {
        match written {
            Ok((log_id, response)) => {
                let response = SPARES.encoder(self.responses).encode(&response);
                let response =
                    response.map_err(|it| format!("cannot encode the response: {it}"))?;
                self.link.codec.written(&log_id, response)
            }
            Err(NotWritten::Refused(reason)) => Ok(Answer::refused(reason, false)),
            Err(NotWritten::Unknown(reason)) => Err(reason.into()),
        }
    }
}

/// Copies a part of a batch if the decoded value may keep it. Otherwise one small value would keep the whole batch alive.
fn detach<T>(bytes: Bytes, coder: &Coder<T>) -> Bytes {
    if coder.write.is_none() { Bytes::copy_from_slice(&bytes) } else { bytes }
}

/// Turns a panic in the application's encoder or decoder into an error, so that only one write of the batch fails.
fn catch_panic<T>(run: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("the format has panicked".into()))
}
