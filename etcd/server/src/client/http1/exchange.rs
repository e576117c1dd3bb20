//! Follows the requests of a connection, because `hyper` does not tell whether one is open.

use crate::mutex::lock;
use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use tokio_util::task::task_tracker::TaskTrackerToken;

/// How far a connection is with a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// A part of the head has arrived.
    Head,
    Answering,
    /// `hyper` has the whole response, and the socket may not.
    Flushing,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) phase: Phase,
    /// How many requests have begun.
    pub(super) requests: u64,
    /// Whether the response holds something that other clients may need.
    pub(super) is_download: bool,
    /// Whether the body of a request was dropped before its end. Then no other request can follow.
    pub(super) is_cut_off: bool,
    /// Makes a stop wait for the response.
    pub(super) owed: Option<TaskTrackerToken>,
}

/// The current request of a connection, and its response.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchange(Arc<Mutex<State>>);

impl Exchange {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    /// Records that bytes have arrived.
    pub(super) fn received(&self) {
        let mut state = self.state();
        if state.phase == Phase::Idle {
            state.phase = Phase::Head;
        }
    }

    /// Records that a head is complete.
    pub(super) fn begin(&self, owed: TaskTrackerToken) {
        let mut state = self.state();
        (state.phase, state.owed) = (Phase::Answering, Some(owed));
        state.requests += 1;
    }

    /// Records that the socket has all that was written.
    pub(super) fn flushed(&self) {
        let mut state = self.state();
        if state.phase == Phase::Flushing {
            (state.phase, state.owed) = (Phase::Idle, None);
        }
    }

    pub(super) fn request_body<B: Body>(&self, body: B) -> Followed<B> {
        let on_drop = |state: &mut State, is_complete: bool| state.is_cut_off |= !is_complete;
        Followed { body, has_ended: false, exchange: self.clone(), on_drop }
    }

    pub(super) fn response_body<B: Body>(&self, body: B) -> Followed<B> {
        let on_drop = |state: &mut State, _| state.phase = Phase::Flushing;
        Followed { body, has_ended: false, exchange: self.clone(), on_drop }
    }
}

/// A body that tells its exchange when it is dropped, and whether it was complete.
pub(in crate::client) struct Followed<B: Body> {
    body: B,
    has_ended: bool,
    exchange: Exchange,
    on_drop: fn(&mut State, bool),
}

impl<B: Body<Data = Bytes> + Unpin> Body for Followed<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.has_ended = frame.is_none();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B: Body> Drop for Followed<B> {
    fn drop(&mut self) {
        (self.on_drop)(&mut self.exchange.state(), self.has_ended || self.body.is_end_stream());
    }
}
