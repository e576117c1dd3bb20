//! The service `Watch`.

use super::grpc::Requests;
use super::{Api, ApiError};
use crate::messages::{WatchCancelRequest, WatchOperation, WatchRequest};
use futures_util::Stream;
use raftwire_mvcc::WatchStream;
use raftwire_mvcc::messages::WatchResponse;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::Status;

/// The watches of one client.
///
/// The same task reads the requests and writes the responses. So a client that does not read cannot
/// queue further requests.
pub(super) struct Watches {
    api: Arc<Api>,
    requests: Requests<WatchRequest>,
    stream: WatchStream,
    progress: Interval,
    /// How many responses are sent before the task reads requests again.
    turn: u32,
}

/// How many responses are sent between two reads of requests. Such a read costs as much as a response.
const TURN: u32 = 100;

impl Api {
    pub(super) fn watch(self: Arc<Self>, requests: Requests<WatchRequest>) -> Watches {
        let stream = self.store().watch_stream();
        let mut progress = interval(self.progress_period);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        progress.reset();
        Watches { api: self, requests, stream, progress, turn: 0 }
    }
}

impl Watches {
    fn execute(&self, request: WatchRequest) {
        match request.operation {
            Some(WatchOperation::Create(create)) => self.stream.create(&create),
            Some(WatchOperation::Cancel(WatchCancelRequest { watch_id })) => {
                self.stream.cancel(watch_id);
            }
            Some(WatchOperation::Progress(_)) => self.stream.request_progress(),
            None => {}
        }
    }
}

impl Stream for Watches {
    type Item = Result<WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let is_new_turn = self.turn == 0;
            if is_new_turn {
                // Each cancellation searches the queue, so the responses must not pile up there.
                let mut requests = 0..TURN;
                while !self.stream.is_full() {
                    if requests.next().is_none() {
                        context.waker().wake_by_ref();
                        break;
                    }
                    match Pin::new(&mut self.requests).poll_next(context) {
                        Poll::Ready(Some(Ok(request))) => self.execute(request),
                        Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                        // A client that has sent its last request still gets events.
                        Poll::Ready(None) | Poll::Pending => break,
                    }
                }
                // Only a poll that returns `Pending` wakes the task for the next tick.
                while self.progress.poll_tick(context).is_ready() {
                    self.stream.notify_progress();
                }
                self.turn = TURN;
            }
            self.turn -= 1;
            match self.stream.poll_next(context) {
                Poll::Ready(response) => {
                    let response = response.map_err(|error| ApiError::from(error).into());
                    return Poll::Ready(Some(response.map(|mut response| {
                        self.api.complete(&mut response.header);
                        response
                    })));
                }
                Poll::Pending => self.turn = 0,
            }
            // A new request wakes the task only if the task has found no request before.
            if is_new_turn {
                return Poll::Pending;
            }
        }
    }
}
