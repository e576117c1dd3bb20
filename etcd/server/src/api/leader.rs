//! Requests that only the leader can answer. Other members forward them.

use super::{Api, ApiError};
use bytes::Bytes;
use hyper::{Request, Response, header};
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::{Role, Status};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// How often a member asks again for the answer of a leader, as in etcd.
const LEADER_POLL: Duration = Duration::from_millis(50);

/// How many requests are forwarded at a time.
///
/// The leader keeps 32 connections from one address, and several members may share an address.
static FORWARDING: Semaphore = Semaphore::const_new(8);

pub(super) const PROTOBUF: &str = "application/protobuf";

/// Another member that leads.
pub(super) struct Leader {
    id: MemberId,
    pub(super) term: u64,
    pub(super) urls: Vec<PeerUrl>,
}

impl Api {
    /// Returns the term in which this member leads. An answer to a client also needs
    /// [`confirm_term`](Self::confirm_term).
    ///
    /// The role alone is not enough. A member whose disk hangs does not notice that it was replaced.
    /// So a member that has missed three ticks asks a quorum, which may take a whole request timeout.
    pub(crate) async fn led_term(&self) -> Result<u64, ApiError> {
        let term = self.server.node.with_status(led).ok_or(ApiError::NotLeader)?;
        if self.server.node.since_tick() > self.server.node.config().tick.saturating_mul(3) {
            self.confirm_term(term).await?;
        }
        Ok(term)
    }

    /// Asks a quorum whether this member still leads in `term`, and waits for all committed entries.
    pub(crate) async fn confirm_term(&self, term: u64) -> Result<(), ApiError> {
        self.read().await?;
        let is_same = self.server.node.with_status(led) == Some(term);
        is_same.then_some(()).ok_or(ApiError::NotLeader)
    }

    /// Returns the answer of the leader, and waits until there is one.
    ///
    /// `here` answers if this member leads, and returns [`ApiError::NotLeader`] otherwise. Then `body` is
    /// posted to `path` on the leader. If `parse` returns `None` for the response, both are tried again.
    pub(super) async fn ask_leader<T, F: Future<Output = Result<T, ApiError>>>(
        self: &Arc<Self>,
        here: impl Fn() -> F,
        (path, body): (&str, Bytes),
        parse: impl Fn(Response<Bytes>) -> Option<Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let there = || async { parse(self.forward(path, body.clone()).await?) };
        self.here_or_there(here, there).await
    }

    /// Tries `here` and then `there`, until one of them has the answer of the leader.
    pub(super) async fn here_or_there<T, F, G>(
        &self,
        here: impl Fn() -> F,
        there: impl Fn() -> G,
    ) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, ApiError>>,
        G: Future<Output = Option<Result<T, ApiError>>>,
    {
        let answer = async {
            loop {
                match here().await {
                    Err(ApiError::NotLeader) => {}
                    answer => return answer,
                }
                match there().await {
                    Some(answer) => return answer,
                    None => sleep(LEADER_POLL).await,
                }
            }
        };
        self.in_time(answer).await?
    }

    /// Posts a request to the leader.
    async fn forward(self: &Arc<Self>, path: &str, body: Bytes) -> Option<Response<Bytes>> {
        let (api, leader, request) = (self.clone(), self.other_leader()?, post(path, body)?);
        // A new task waits for the permit, for the same reason as in `run_in_turn`.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let asked = async {
                let _permit = FORWARDING.acquire().await;
                api.peers.ask_any(&leader.urls, &request).await
            };
            api.while_leading(&leader, asked).await?
        });
        task.join_next().await?.ok()?
    }

    /// Returns the leader, if it is another member.
    pub(super) fn other_leader(&self) -> Option<Leader> {
        let (id, term) = self.server.node.with_status(|status| (status.leader, status.term));
        let id = id.filter(|id| *id != self.id)?;
        Some(Leader { id, term, urls: self.server.node.machine().peer_urls(id) })
    }

    /// Waits for the answer of a leader. Gives up if the leader changes, because the old one may hang.
    pub(super) async fn while_leading<T>(
        &self,
        leader: &Leader,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let is_replaced =
            |status: &Status| (status.leader, status.term) != (Some(leader.id), leader.term);
        tokio::select! {
            // The answer of a replaced leader may be wrong.
            biased;
            () = self.server.node.wait_for(is_replaced) => None,
            answer = self.in_time(answer) => answer.ok(),
        }
    }
}

/// Returns a request with a protobuf message.
pub(super) fn post(path: &str, body: Bytes) -> Option<Request<Bytes>> {
    Request::post(path).header(header::CONTENT_TYPE, PROTOBUF).body(body).ok()
}

/// Returns the term in which the member believes that it leads.
pub(super) fn led(status: &Status) -> Option<u64> {
    (status.role == Role::Leader).then_some(status.term)
}
