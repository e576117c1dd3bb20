//! Defers the appends to a follower while the others commit without it. See `TransportConfig::defers_appends`.
//!
//! openraft makes no new request for that follower meanwhile. So its next request has all the new entries.

use super::flight::Flight;
use super::target::Target;
use crate::mutex::lock;
use crate::wire::append::{Append, next_index};
use crate::wire::release::Release;
use raftwire::transport::internal::Deferral;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct Straggler(Deferral);

impl<R: Release> Target<R> {
    /// Records a request of openraft. Returns false if another follower already has a request with later entries.
    pub fn record_append(&self, now: Instant, append: &Append<'_, R>) -> bool {
        let last = next_index::<R>(append.prev).saturating_add(append.entries.len() as u64);
        let mut commits = lock(&self.link.commits);
        commits.record(now, last, next_index::<R>(append.commit));
        last >= commits.newest
    }
}

impl Straggler {
    /// Starts a deferral if the follower is a straggler. Returns whether its next append must wait.
    ///
    /// `sent` is the last entry that was sent to the follower. Call this only before openraft has got the answer to it.
    pub fn defer<R: Release>(
        &mut self,
        target: &Target<R>,
        flight: &Flight<R>,
        sent: Option<&R::LogId>,
    ) -> bool {
        let (link, sent) = (&target.link, next_index::<R>(sent));
        let commits = *lock(&link.commits);
        (commits.committed >= sent && commits.newest > sent && link.may_defer.load(Relaxed))
            && link.host.transport.may_defer(target.member)
            && self.0.begin(Instant::now(), &commits, flight.entry_bytes)
    }

    /// Waits until the deferral has ended.
    pub fn poll<R: Release>(&mut self, target: &Target<R>, cx: &mut Context<'_>) -> Poll<()> {
        self.0.poll(|| *lock(&target.link.commits), cx)
    }
}
