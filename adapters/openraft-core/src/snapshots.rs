//! Sends a snapshot. It has no deadline of its own: the transport ends a transfer that stands still.

use crate::calls::Kind;
use crate::format::BoxError;
use crate::release::Release;
use crate::target::{Fault, Target};
use crate::wire::Codec;
use raftwire::MemberId;
use raftwire::raftpb::Message;
use raftwire::transport::{Alarm, SentSnapshot, SnapshotBody};
use std::time::Duration;
use tokio::time::Instant;

/// The node sends its answer before it confirms the transfer of a snapshot. That answer gets at least this long.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(2);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

impl<R: Release> Target<R> {
    /// Sends a snapshot or a chunk of one. Returns what `read` finds in the answer, which the node sends once it has
    /// installed or refused the data. Dropping the future cancels the transfer.
    pub async fn send_snapshot<T>(
        &self,
        mut request: Message,
        body: SnapshotBody,
        within: Duration,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, Fault<R::Id>> {
        self.check()?;
        let link = &*self.link;
        let call = link.calls.open(self.member, Kind::Snapshot);
        request.to = MemberId(call.number);
        let sent = link.host.transport.send_snapshot_in(link.group, self.member, &request, body);
        let explain = |error| self.unreachable(link.host.transport.explain(self.member, error));
        let sent = CancelOnDrop(sent.map_err(explain)?);
        sent.0.outcome().await.map_err(|error| self.unreachable(error))?;
        let within = within.clamp(ANSWER_TIME_MIN, ANSWER_TIME_MAX);
        let answer = call.answer(&mut Alarm::default(), Some(Instant::now() + within)).await;
        self.read_answer(answer.ok_or_else(|| self.timed_out(within))?, read)
    }
}

struct CancelOnDrop(SentSnapshot);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
