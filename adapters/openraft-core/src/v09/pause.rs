//! The pause after a node has refused entries or a snapshot.
//!
//! After `Unreachable`, openraft sends nothing for a while, not even heartbeats. A node that is up would then start an
//! election. So the adapter makes that pause itself, and the heartbeats go on.

use super::types::RaftTypes;
use super::wire::V09;
use crate::client::target::{RpcFailure, Target};
use crate::mutex::lock;
use crate::wire::Codec;
use crate::wire::append::{Append, Outcome};
use openraft_09::Vote;
use openraft_09::network::Backoff;
use raftwire::raftpb::MessageType;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// As long as openraft's default backoff.
const PAUSE: Duration = Duration::from_millis(500);

/// As openraft's default `heartbeat_interval`. The call for a snapshot does not tell the actual one.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);

/// When the pause for the entries to one node ends.
#[derive(Debug, Default)]
pub(crate) struct Pause(Arc<Mutex<Option<Instant>>>);

impl Pause {
    pub(crate) fn begin(&self) {
        *lock(&self.0) = Some(Instant::now() + PAUSE);
    }

    pub(crate) fn end(&self) {
        *lock(&self.0) = None;
    }

    /// Ends the pause if its time has passed.
    pub(crate) fn is_on(&self) -> bool {
        let mut end = lock(&self.0);
        end.take_if(|end| *end <= Instant::now());
        end.is_some()
    }

    /// Returns a backoff that is zero during a pause, and otherwise two heartbeat intervals.
    ///
    /// openraft keeps a backoff until a call succeeds. A node that was down, and now refuses entries, still needs heartbeats.
    /// With openraft's own backoff, a node that is back may reach its election timeout first.
    pub(crate) fn backoff(&self, heartbeat_interval: Option<Duration>) -> Backoff {
        let wait = heartbeat_interval.unwrap_or(HEARTBEAT_INTERVAL).saturating_mul(2).min(PAUSE);
        let end = self.0.clone();
        Backoff::new(std::iter::repeat_with(move || {
            if lock(&end).is_some() { Duration::ZERO } else { wait }
        }))
    }
}

/// Sends heartbeats while `send` sends a snapshot, because openraft sends none. A failure returns after a pause.
///
/// Returns the node's vote. A higher vote ends the transfer, because openraft does not cancel the transfers of a deposed leader.
/// The first heartbeat leaves at once. A leader that has restarted may be deposed already, and begin with a snapshot.
pub(crate) async fn with_heartbeats<C: RaftTypes>(
    target: &Target<V09<C>>,
    vote: &Vote<C::NodeId>,
    send: impl Future<Output = Result<Vote<C::NodeId>, RpcFailure<C::NodeId>>>,
) -> Result<Vote<C::NodeId>, RpcFailure<C::NodeId>> {
    let is_up = AtomicBool::new(false);
    let heartbeats = async {
        loop {
            let append = Append { vote, prev: None, entries: &[], commit: None };
            let request = target.local.encode_append(MessageType::HEARTBEAT, append);
            let answer =
                target.call(request.map(|it| it.message), PAUSE, Codec::read_append_answer);
            match answer.await {
                Ok((_, Outcome::HigherVote(other))) if other > *vote => return Ok(other),
                answer => is_up.store(matches!(answer, Ok((_, Outcome::Accepted(_)))), Relaxed),
            }
            sleep(HEARTBEAT_INTERVAL).await;
        }
    };
    let send = async {
        let text = match send.await {
            Err(RpcFailure::Unreachable(text) | RpcFailure::Refused(text)) => text,
            sent => return sent,
        };
        sleep(PAUSE).await;
        Err(if is_up.load(Relaxed) {
            RpcFailure::Broken(text)
        } else {
            RpcFailure::Unreachable(text)
        })
    };
    tokio::select! {
        biased;
        sent = send => sent,
        deposed = heartbeats => deposed,
    }
}
