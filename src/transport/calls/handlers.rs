//! The embedder's handlers for calls, by name.
//!
//! `call_tasks/callee.rs` runs them. Raft's messages go to `handler/message_handler.rs` instead.

use super::frame::Status;
use super::replies::Reply;
use crate::buf::Reader;
use crate::transport::CallErrorKind;
use crate::{GroupId, MemberId};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::error::Error;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, PoisonError, RwLock};
use std::task::Poll;
use std::vec::Drain;

/// How much of a handler's error the caller gets. It need not fit the limit for answers.
///
/// This is enough for an error with its causes, and keeps a peer from filling the caller's log.
pub(crate) const ERROR_BYTES_MAX: usize = 4 << 10;

/// A call that has arrived. See [`Transport::answer_calls`](crate::transport::Transport::answer_calls).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Call {
    /// The caller. It belongs to this cluster and was not removed, but it need not be a peer.
    pub from: MemberId,
    /// The group that the caller has named, or group 0.
    pub group: GroupId,
    /// The request. It has memory of its own, so the handler may keep it.
    pub request: Bytes,
    /// Where the answer goes. This is `None` unless the call is ordered.
    pub(crate) reply: Option<Reply>,
}

type Answering = Pin<Box<dyn Future<Output = Result<Bytes, Box<dyn Error + Send + Sync>>> + Send>>;
pub(crate) type TaskHandler = Arc<dyn Fn(Call) -> Answering + Send + Sync>;
type OrderedHandler = Arc<dyn Fn(Drain<'_, Call>) + Send + Sync>;

#[derive(Clone)]
pub(crate) enum CallHandler {
    Task(TaskHandler),
    /// Runs in the task of the connection, and gets a batch of calls. The handler answers through each [`Call`].
    Ordered(OrderedHandler),
}

/// The handlers of a transport. `None` once it has stopped.
pub(crate) struct CallHandlers(RwLock<Option<BTreeMap<Box<str>, CallHandler>>>);

impl Default for CallHandlers {
    fn default() -> Self {
        Self(RwLock::new(Some(BTreeMap::new())))
    }
}

impl CallHandlers {
    pub(crate) fn set(&self, name: &str, handler: &CallHandler) {
        let mut handlers = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let replaced = handlers.as_mut().and_then(|all| all.insert(name.into(), handler.clone()));
        // Dropping a handler runs the embedder's code, which may use the transport.
        drop((handlers, replaced));
    }

    pub(crate) fn find(&self, name: &str) -> Option<CallHandler> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).as_ref()?.get(name).cloned()
    }

    pub(crate) fn is_empty(&self) -> bool {
        let handlers = self.0.read().unwrap_or_else(PoisonError::into_inner);
        handlers.as_ref().is_none_or(BTreeMap::is_empty)
    }

    /// Drops all handlers, which may hold the transport, and accepts no new ones.
    pub(crate) fn close(&self) {
        let handlers = self.0.write().unwrap_or_else(PoisonError::into_inner).take();
        drop(handlers);
    }
}

/// Runs a handler. Returns the status and the body of the answer.
pub(crate) async fn answer(handler: TaskHandler, call: Call, bytes_max: usize) -> (Status, Bytes) {
    let mut answering = pin!(async { handler(call).await.map_err(|error| error.to_string()) });
    let result = poll_fn(|cx| {
        catch_unwind(AssertUnwindSafe(|| answering.as_mut().poll(cx)))
            .unwrap_or_else(|_| Poll::Ready(Err("the handler panicked".to_owned())))
    });
    encode(result.await, bytes_max)
}

/// Returns the status and the body for the result of a handler.
pub(crate) fn encode(result: Result<Bytes, String>, bytes_max: usize) -> (Status, Bytes) {
    match result {
        Ok(answer) if answer.len() <= bytes_max => (Status::Answered, answer),
        Ok(answer) => (Status::TooLarge, (answer.len() as u64).to_be_bytes().to_vec().into()),
        Err(mut text) => {
            text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
            (Status::Failed, Bytes::copy_from_slice(text.as_bytes()))
        }
    }
}

/// Returns what an answer means to the caller.
pub(crate) fn outcome(
    status: Status,
    body: Bytes,
    bytes_max: usize,
) -> Result<Bytes, CallErrorKind> {
    let too_large = |bytes| CallErrorKind::AnswerTooLarge { bytes, bytes_max: bytes_max as u64 };
    Err(match status {
        Status::Answered if body.len() <= bytes_max => return Ok(body),
        Status::Answered => too_large(body.len() as u64),
        Status::TooLarge => too_large(Reader::new(&body).u64().unwrap_or(0)),
        Status::Failed => {
            let text = body.get(..ERROR_BYTES_MAX).unwrap_or(&body);
            CallErrorKind::Handler(String::from_utf8_lossy(text).into_owned())
        }
        Status::NoHandler => CallErrorKind::NoHandler,
        Status::Busy => CallErrorKind::Busy,
    })
}
