//! Chooses between raftwire and the application's old network, for each request.
//!
//! Only the transport's probe decides. A request that fails is never sent again over the other network.

use super::target::{RpcFailure, Target};
use crate::group::local_node::LocalNode;
use crate::mutex::lock;
use crate::wire::release::Release;
use futures_util::future::BoxFuture;
use std::fmt;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The old network's client `N` for one node. It exists only while that node is old, because a client may keep a connection.
pub(crate) struct Switch<N> {
    create: Box<dyn Fn() -> BoxFuture<'static, N> + Send + Sync>,
    /// A task creates the client. That may take longer than openraft waits for one request.
    creating: JoinSet<N>,
    old: Option<N>,
}

impl<N: Send + 'static> Switch<N> {
    pub(crate) fn new(create: impl Fn() -> BoxFuture<'static, N> + Send + Sync + 'static) -> Self {
        Self { create: Box::new(create), creating: JoinSet::new(), old: None }
    }

    /// Creates the old client now if the node is known to be old.
    ///
    /// Each vote has a new client. So a slow factory must not use up the time of the request.
    pub(crate) async fn prepare<R: Release>(&mut self, target: &Target<R>) {
        if target.local.host.is_presumed_old(target.member) {
            // The first request tries again, and reports the error.
            let _ = self.change(target).await;
        }
    }

    /// Returns the old client, or `None` if the node speaks raftwire.
    pub(crate) async fn choose<R: Release>(
        &mut self,
        target: &Target<R>,
        within: Duration,
    ) -> Result<Option<&mut N>, RpcFailure<R::Id>> {
        target.check()?;
        let is_old = target.local.host.transport.is_presumed_old(target.member);
        if is_old != Some(self.old.is_some()) || !self.creating.is_empty() {
            // The box keeps the future of each request small.
            let changed = Box::pin(timeout(within, self.change(target))).await;
            changed.map_err(|_| target.timed_out(within))??;
        }
        Ok(self.old.as_mut())
    }

    async fn change<R: Release>(&mut self, target: &Target<R>) -> Result<(), RpcFailure<R::Id>> {
        let host = &target.local.host;
        if host.transport.presumed_old_changed(target.member, None).await != Some(true) {
            (self.creating, self.old) = (JoinSet::new(), None);
            return Ok(());
        }
        if self.creating.is_empty() {
            self.creating.spawn_on((self.create)(), &host.runtime);
        }
        let created = tokio::select! {
            biased;
            fault = target.switched(true) => return Err(fault),
            created = self.creating.join_next() => created.transpose(),
        };
        let failed = |it| target.unreachable(format_args!("the old network has no client: {it}"));
        self.old = created.map_err(failed)?;
        Ok(())
    }

    /// Returns the old client, if the last request has used it.
    pub(crate) const fn old(&self) -> Option<&N> {
        self.old.as_ref()
    }
}

/// Records whether a request for a vote got an answer. It does so in `Drop`, because openraft cancels a request that takes too long.
struct VoteRecorder<'a, R: Release> {
    local: &'a LocalNode<R>,
    vote: R::Vote,
    is_answered: bool,
}

impl<R: Release> Drop for VoteRecorder<'_, R> {
    fn drop(&mut self) {
        lock(&self.local.leaders).asked(&self.vote, self.is_answered);
    }
}

impl<R: Release> LocalNode<R> {
    /// Runs a request for `vote` on either network, and records whether it got an answer.
    ///
    /// A candidate that gets no answers must not depose a working leader. That rule needs these records from both networks.
    pub(crate) async fn watch_vote<T, E>(
        &self,
        vote: R::Vote,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut recorder = VoteRecorder { local: self, vote, is_answered: false };
        let answer = request.await;
        recorder.is_answered = answer.is_ok();
        answer
    }
}

impl<R: Release> Target<R> {
    /// Waits until the node changes its network. Returns the error for a request that is still open.
    pub(crate) fn switched(
        &self,
        was_old: bool,
    ) -> impl Future<Output = RpcFailure<R::Id>> + Send + use<R> {
        let (transport, member) = (self.local.host.transport.clone(), self.member);
        let node = self.node.clone();
        async move {
            transport.presumed_old_changed(member, Some(was_old)).await;
            let network = if was_old { "the old network" } else { "raftwire" };
            RpcFailure::Broken(format!("node {node}: it has left {network}"))
        }
    }
}

impl<N> fmt::Debug for Switch<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Switch").field("is_old", &self.old.is_some()).finish_non_exhaustive()
    }
}
