//! The service `Watch`.

use super::decode::Requests;
use super::events::Events;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::Member;
use crate::messages::{WatchCancelRequest, WatchOperation, WatchRequest};
use crate::state::auth::cancel_reason;
use futures_util::{Stream, StreamExt};
use raftwire_mvcc::messages::{WatchCreateRequest, WatchResponse};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::{Interval, MissedTickBehavior, interval};

/// How many responses are sent between two reads of requests. Such a read costs as much as a response.
const ROUND: u32 = 100;

#[derive(Clone, Debug)]
pub(super) struct Watch {
    pub(super) member: Arc<Member>,
}

impl Watch {
    pub(super) fn watch(&self, caller: &Caller, requests: Requests<WatchRequest>) -> Watches {
        let mut progress = interval(self.member.config.progress_period);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        progress.reset();
        Watches {
            caller: caller.clone(),
            requests,
            events: Events::new(self.member.clone(), caller.share.clone()),
            progress,
            round: 0,
        }
    }

    /// Creates a watch for another service, on a stream of its own.
    ///
    /// The watch is canceled if the caller loses the right to its keys.
    pub(super) fn watch_alone(
        &self,
        caller: &Caller,
        watch: &WatchCreateRequest,
    ) -> Result<Events, Error> {
        let events = Events::new(self.member.clone(), caller.share.clone());
        events.create(caller, watch)?;
        Ok(events)
    }
}

/// The watches of one client.
///
/// The same task reads the requests and writes the responses. So a client that does not read cannot
/// queue further requests.
pub(super) struct Watches {
    caller: Caller,
    requests: Requests<WatchRequest>,
    events: Events,
    progress: Interval,
    /// How many responses are sent before the task reads requests again.
    round: u32,
}

impl Watches {
    /// Executes the requests that have arrived, and notifies about the progress when it is time.
    fn begin_round(&mut self, context: &mut Context<'_>) -> Result<(), Error> {
        self.events.defer_to_writer();
        // The stream may be waiting for the store's lock or for the disk. The end of that wait wakes this task again.
        let Some(watches) = self.events.watches() else { return Ok(()) };
        // Each cancellation searches the queue, so the responses must not pile up there.
        let mut requests = 0..ROUND;
        while !watches.is_full() {
            if requests.next().is_none() {
                context.waker().wake_by_ref();
                break;
            }
            // A client that has sent its last request still gets events.
            let Poll::Ready(Some(request)) = self.requests.poll_next_unpin(context) else { break };
            match request?.operation {
                Some(WatchOperation::Create(create)) => {
                    if let Err(error) = self.events.create(&self.caller, &create) {
                        watches.refuse(cancel_reason(&error));
                    }
                }
                Some(WatchOperation::Cancel(WatchCancelRequest { watch_id })) => {
                    watches.cancel(watch_id);
                }
                Some(WatchOperation::Progress(_)) => watches.request_progress(),
                None => {}
            }
        }
        // Only a poll that returns `Pending` wakes the task for the next tick.
        while self.progress.poll_tick(context).is_ready() {
            watches.notify_progress();
        }
        self.round = ROUND;
        Ok(())
    }
}

impl Stream for Watches {
    type Item = Result<WatchResponse, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let is_new_round = self.round == 0;
            if is_new_round {
                self.begin_round(context)?;
            }
            self.round = self.round.saturating_sub(1);
            match self.events.poll_step(context)? {
                Poll::Ready(Some(response)) => {
                    self.events.check_any_allowed(&response)?;
                    return Poll::Ready(Some(Ok(response)));
                }
                Poll::Ready(None) => self.round = 0,
                Poll::Pending => {
                    self.round = 0;
                    // The requests wake the task only after they have returned `Pending`. So poll them before sleeping.
                    if is_new_round {
                        return Poll::Pending;
                    }
                }
            }
        }
    }
}
