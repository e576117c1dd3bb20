//! Takes the responses of watches from the store. Another thread reads those that need the disk.

use crate::auth::Caller;
use crate::error::Error;
use crate::member::{Member, Share};
use crate::state::auth::{OwnedStream, Right};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raftwire_mvcc::WatchStream;
use raftwire_mvcc::messages::{WatchCreateRequest, WatchResponse};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two history reads of a watch that is far behind.
///
/// The pause lets other calls run on the same thread.
const HISTORY_PAUSE: Duration = Duration::from_millis(1);

/// The responses to the watches of one stream.
pub(super) struct Events {
    member: Arc<Member>,
    share: Arc<Share>,
    stream: Arc<OwnedStream>,
    /// The pending read of events from the disk, or the pause after a large read.
    reading: Option<BoxFuture<'static, Result<Option<WatchResponse>, Error>>>,
    /// True if the watch stream has waited for the store's lock since it last read events.
    /// It waits at most once per read, so that continuous writes cannot starve it.
    has_deferred: bool,
}

impl Events {
    pub(super) fn new(member: Arc<Member>, share: Arc<Share>) -> Self {
        let stream = Arc::new(member.store().watch_stream());
        member.budgets.watch_queues.add(&stream, share.remote);
        let stream = member.state().watch_streams.add(stream);
        Self { stream, member, share, reading: None, has_deferred: false }
    }

    /// Returns the watches, unless another thread reads for them.
    pub(super) fn watches(&self) -> Option<&WatchStream> {
        self.reading.is_none().then_some(&self.stream.watches)
    }

    /// Creates a watch if the caller may read its keys. The watch is canceled when the caller loses that right.
    pub(super) fn create(&self, caller: &Caller, watch: &WatchCreateRequest) -> Result<(), Error> {
        let key: &[u8] = if watch.key.is_empty() { b"\0" } else { &watch.key };
        self.stream.create(watch, || {
            caller.check_owner(&self.member, |it| it.check(Right::Read, key, &watch.range_end))
        })
    }

    /// Fails if a response says that a watch has lost its right, and no other watch is left.
    ///
    /// Go's client ignores the reason in such a response, but it reports the error of a stream.
    pub(super) fn check_any_allowed(&self, response: &WatchResponse) -> Result<(), Error> {
        let is_denial = !response.created && !response.cancel_reason.is_empty();
        if is_denial && !self.stream.watches.has_watches() {
            Err(self.stream.denial())
        } else {
            Ok(())
        }
    }

    /// Pauses the watch stream while a slow write holds the store's lock.
    /// Returns true if this call has paused the stream.
    pub(super) fn defer_to_writer(&mut self) -> bool {
        let defers = self.reading.is_none()
            && !self.has_deferred
            && self.member.store().is_locked_for_long();
        if defers {
            self.has_deferred = true;
            let member = self.member.clone();
            let unlocked = async move { member.await_unlocked().await };
            self.reading = Some(unlocked.map(|()| Ok(None)).boxed());
        }
        defers
    }

    /// Returns the next response. Returns `None` when a read on another thread has ended without one.
    pub(super) fn poll_step(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<WatchResponse>, Error>> {
        self.member.check_sound()?;
        let mut response = loop {
            if let Some(reading) = &mut self.reading {
                let response = ready!(reading.poll_unpin(context));
                self.reading = None;
                break response?;
            }
            if self.stream.watches.take_pause() {
                self.reading = Some(sleep(HISTORY_PAUSE).map(|()| Ok(None)).boxed());
                continue;
            }
            if self.defer_to_writer() {
                continue;
            }
            self.has_deferred = false;
            if let response @ Some(_) = ready!(self.stream.watches.poll_cached(context))? {
                break response;
            }
            let (permits, stream) = (self.member.budgets.cold_reads.clone(), self.stream.clone());
            let share = self.share.clone();
            self.reading = Some(Box::pin(async move {
                let _place = share.cold_reads.take(1).await;
                Ok(permits.run(move || step(&stream.watches)).await??)
            }));
        };
        if let Some(response) = &mut response {
            self.member.complete(&mut response.header);
            self.member.counters.events.inc_by(response.events.len() as u64);
        }
        Poll::Ready(Ok(response))
    }
}

/// Reads one step of the history. So a watch with a long history does not keep other reads waiting.
fn step(stream: &WatchStream) -> Result<Option<WatchResponse>, raftwire_mvcc::Error> {
    match stream.poll_next(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(response) => response.map(Some),
        Poll::Pending => Ok(None),
    }
}
