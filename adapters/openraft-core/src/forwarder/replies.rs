//! Passes raft's results to the callers of their writes. Results that are ready together are delivered as one batch.

use super::local_raft::{NotWritten, Written};
use super::shared::{Collected, Owner, Shared, catch_panic};
use crate::format::{CommandEncoder, SPARES};
use crate::mutex::lock;
use crate::wire::forwarded::Answer;
use crate::wire::release::Release;
use prost::Message;
use raftwire::transport::internal::Answers;
use std::sync::{Arc, MutexGuard};

/// After each batch, the list of results for local writes shrinks to this capacity.
const KEPT_RESULTS_MAX: usize = 1024;

/// Buffers results, and delivers them on drop. It holds a lock, so do not create a second one meanwhile.
pub(super) struct Replies<'a, R: Release> {
    shared: &'a Arc<Shared<R>>,
    collected: MutexGuard<'a, Collected<R>>,
    encoder: Option<CommandEncoder<'static, R::Response>>,
}

impl<'a, R: Release> Replies<'a, R> {
    pub(super) fn new(shared: &'a Arc<Shared<R>>) -> Self {
        Self { shared, collected: lock(&shared.collected), encoder: None }
    }

    pub(super) fn add(&mut self, owner: Owner, written: Written<R>) {
        let mut remote = match owner {
            Owner::Own(number, _) => return self.collected.own.push((number, written)),
            Owner::Remote(remote) => remote,
        };
        let Some(call) = remote.call.take() else { return };
        let answer = match self.shared.answer(&written, &mut self.encoder) {
            Ok(answer) => answer,
            Err(error) => return call.answer(Err(error)),
        };
        let length = answer.encoded_len();
        let is_congested = call.is_congested(length);
        if length <= Answers::BYTES_MAX && !is_congested {
            return self.collected.remote.add(call, |out| answer.encode_raw(out));
        }
        // More long responses may follow. Earlier results must not wait for them, and the encoder's buffer must not grow with them.
        self.send();
        self.encoder = None;
        if !is_congested {
            return call.answer(Ok(answer.into_bytes()));
        }
        // Drop the encoding, and make it again after the wait. The response may share memory with the state machine, but its encoding is a copy.
        let shared = self.shared.clone();
        self.shared.local.host.runtime.spawn(async move {
            call.decongested(length).await;
            if call.is_open() {
                call.answer(shared.answer(&written, &mut None).map(Answer::into_bytes));
            }
        });
    }

    fn send(&mut self) {
        let Collected { own, remote } = &mut *self.collected;
        remote.send();
        if !own.is_empty() {
            self.shared.written(own.drain(..));
            own.shrink_to(KEPT_RESULTS_MAX);
        }
    }
}

impl<R: Release> Drop for Replies<'_, R> {
    fn drop(&mut self) {
        self.send();
    }
}

impl<R: Release> Shared<R> {
    /// Returns the answer for another node, or the text of an error. The next response may use `encoder` again.
    fn answer(
        &self,
        written: &Written<R>,
        encoder: &mut Option<CommandEncoder<'static, R::Response>>,
    ) -> Result<Answer, String> {
        match written {
            Ok((log_id, response)) => catch_panic(|| {
                let used = encoder.get_or_insert_with(|| SPARES.encoder(self.responses));
                let response = used.encode_checked(response);
                let response =
                    response.map_err(|it| format!("cannot encode the response: {it}"))?;
                self.local.codec.written(log_id, response)
            })
            .map_err(|error| {
                *encoder = None;
                error.to_string()
            }),
            Err(NotWritten::Refused(reason)) => Ok(Answer::refused(reason.clone(), false)),
            Err(NotWritten::Invalid(reason)) => Ok(Answer::refused(reason.clone(), true)),
            Err(NotWritten::Unknown(reason)) => Err(reason.clone()),
        }
    }
}
