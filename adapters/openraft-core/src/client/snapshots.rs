//! Sends a snapshot. It has no deadline of its own: the transport ends a transfer that stands still.

use super::target::{RpcFailure, Target};
use crate::host::calls::Kind;
use crate::wire::Codec;
use crate::wire::release::Release;
use crate::wire::votes::VoteAnswer;
use raftwire::raftpb::Message;
use raftwire::transport::internal::LazyTimer;
use raftwire::transport::{SentSnapshot, SnapshotBody};
use std::time::Duration;
use tokio::time::Instant;

/// The node sends its answer before it confirms the transfer of a snapshot. That answer gets at least this long.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(2);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

impl<R: Release> Target<R> {
    /// Sends a snapshot or a chunk of one. Returns the answer, which the node sends once it has
    /// installed or refused the data. The transfer is cancelled if the future is dropped, or if `is_refusal` is true for an answer.
    pub(crate) async fn send_snapshot(
        &self,
        mut request: Message,
        body: SnapshotBody,
        within: Duration,
        is_refusal: impl FnOnce(&VoteAnswer<R>) -> bool,
    ) -> Result<VoteAnswer<R>, RpcFailure<R::Id>> {
        self.check()?;
        let local = &*self.local;
        let call = local.calls.open(self.member, Kind::Snapshot);
        local.label(&mut request, call.number);
        let sent = local.host.transport.send_snapshot_in(self.inbox, self.member, &request, body);
        let explain = |error| self.unreachable(local.host.transport.explain(self.member, error));
        let sent = CancelOnDrop(sent.map_err(explain)?);
        let confirmed =
            || async { sent.0.outcome().await.map_err(|error| self.unreachable(error)) };
        let (within, mut timer) =
            (within.clamp(ANSWER_TIME_MIN, ANSWER_TIME_MAX), LazyTimer::default());
        let answer = tokio::select! {
            biased;
            outcome = confirmed() => {
                outcome?;
                call.answer(&mut timer, Some(Instant::now() + within)).await
            }
            answer = call.answer(&mut timer, None) => answer,
        };
        let answer = answer.ok_or_else(|| self.timed_out(within))?;
        let answer = self.read_answer(answer, Codec::read_vote_answer)?;
        if !is_refusal(&answer) {
            confirmed().await?;
        }
        Ok(answer)
    }
}

struct CancelOnDrop(SentSnapshot);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
