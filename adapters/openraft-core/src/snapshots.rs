//! Sends a snapshot within its deadline.

use crate::format::BoxError;
use crate::release::Release;
use crate::target::{Fault, Target};
use crate::wire::Codec;
use raftwire::MemberId;
use raftwire::raftpb::Message;
use raftwire::transport::{SentSnapshot, SnapshotBody};
use std::time::Duration;
use tokio::time::timeout;

/// The node sends its answer before it confirms the transfer of a snapshot. After this long, that answer is lost.
const SNAPSHOT_ANSWER: Duration = Duration::from_secs(5);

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
        let mut call = link.calls.open(self.member, true);
        request.to = MemberId(call.number);
        let sent = link.host.transport.send_snapshot_in(link.group, self.member, &request, body);
        let sent = CancelOnDrop(sent.map_err(|error| self.unreachable(error))?);
        let answer = async {
            sent.0.outcome().await.map_err(|error| self.unreachable(error))?;
            Ok(timeout(SNAPSHOT_ANSWER, call.answers.recv()).await.ok().flatten())
        };
        let answer = timeout(within, answer).await.map_err(|_| self.timed_out(within))??;
        self.read_answer(answer, read)
    }
}

struct CancelOnDrop(SentSnapshot);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
