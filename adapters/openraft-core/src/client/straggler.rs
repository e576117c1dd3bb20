//! Defers the appends to a follower while the others commit without it. See `TransportConfig::defers_appends`.
//!
//! openraft makes no new request for that follower meanwhile. So its next request has all the new entries.

use super::target::Target;
use super::window::AppendWindow;
use crate::mutex::lock;
use crate::wire::append::{Append, next_index};
use crate::wire::release::Release;
use raftwire::transport::internal::Deferral;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Straggler(Deferral);

impl<R: Release> Target<R> {
    /// Records a request of openraft. Returns false if another follower already has a request with later entries.
    pub(crate) fn record_append(&self, now: Instant, append: &Append<'_, R>) -> bool {
        let last = next_index::<R>(append.prev).saturating_add(append.entries.len() as u64);
        let mut commits = lock(&self.local.commits);
        commits.record(now, last, next_index::<R>(append.commit));
        last >= commits.newest
    }
}

impl Straggler {
    /// Starts a deferral if the follower is a straggler. Returns whether its next append must wait.
    ///
    /// `sent` is the last entry that was sent to the follower. Call this only before openraft has got the answer to it.
    pub(crate) fn defer<R: Release>(
        &mut self,
        target: &Target<R>,
        window: &AppendWindow<R>,
        sent: Option<&R::LogId>,
    ) -> bool {
        let (local, sent) = (&target.local, next_index::<R>(sent));
        let commits = *lock(&local.commits);
        (commits.committed >= sent && commits.newest > sent && local.may_defer.load(Relaxed))
            && local.host.transport.may_defer(target.member)
            && self.0.begin(Instant::now(), &commits, window.entry_bytes)
    }

    /// Waits until the deferral has ended.
    pub(crate) fn poll<R: Release>(
        &mut self,
        target: &Target<R>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        self.0.poll(|| *lock(&target.local.commits), cx)
    }
}
