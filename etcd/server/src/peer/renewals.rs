//! Forwards the renewals of all clients to the leader, many in one round trip.
//!
//! A batch is one request to [`RENEW_MANY`]. A leader of etcd answers 404. It gets a request to [`KEEP_ALIVE`] for
//! each lease, on several connections. They cannot share one, because etcd stalls for up to 5 s if it receives
//! several requests at once.

use super::leader::{Leader, LeaderClient};
use super::protocol::{KEEP_ALIVE, RENEW_MANY, Renewals, post};
use super::renewal_queue::{Pushed, RenewalQueue};
use crate::error::Error;
use crate::member::leadership::led;
use crate::member::leases::{self, ASK_AGAIN};
use crate::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use prost::Message;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::Receiver;
use tokio::time::Instant;

/// How many connections to a leader of etcd a batch may use. etcd's followers have no limit.
const ETCD_CONNECTIONS: usize = 64;
/// After this time a batch begins no further request, so that its clients get the first answers.
const SINGLE_REQUESTS_TIME_MAX: Duration = Duration::from_millis(500);

/// Renews leases at the leader, whether that is this member or another one.
#[derive(Debug)]
pub(crate) struct Renewer {
    leader: Arc<LeaderClient>,
    queue: RenewalQueue,
}

impl Renewer {
    pub(crate) fn new(leader: Arc<LeaderClient>) -> Self {
        Self { leader, queue: RenewalQueue::default() }
    }

    /// Renews leases. Returns the times to live of the first ones, and at least one.
    pub(crate) async fn renew(self: &Arc<Self>, ids: &[i64]) -> Result<Vec<i64>, Error> {
        let decided = |mut ttls: Vec<i64>| {
            ttls.truncate(ttls.iter().take_while(|ttl| **ttl >= 0).count());
            Some(ttls).filter(|ttls| !ttls.is_empty())
        };
        let member = &self.leader.member;
        let here = || async { decided(leases::renew(member, ids).await?).ok_or(Error::NotLeader) };
        let there = || async { decided(self.forward(ids)?.await.ok()?).map(Ok) };
        self.leader.here_or_there(here, there).await
    }

    /// Makes one attempt to reset the time to live of leases whose renewals are still waiting for an answer.
    ///
    /// On a follower, this queues a request to the leader, and returns a channel for the answer.
    /// If the caller drops the channel before the request is sent, the request is cancelled.
    pub(crate) fn extend(self: &Arc<Self>, ids: &[i64]) -> Option<Receiver<Vec<i64>>> {
        let member = &self.leader.member;
        let Some(term) = member.node.with_status(led) else { return self.forward(ids) };
        drop(leases::renew_in_memory(member, term, ids));
        None
    }

    /// Asks the leader to renew leases. The returned channel gets their times to live. The last ones may be missing.
    fn forward(self: &Arc<Self>, ids: &[i64]) -> Option<Receiver<Vec<i64>>> {
        let Pushed { answer, needs_sender } = self.queue.push(ids)?;
        if needs_sender {
            // A connection does not poll its calls while its client does not read. So a task sends.
            tokio::spawn(self.clone().send_renewals());
        }
        Some(answer)
    }

    async fn send_renewals(self: Arc<Self>) {
        while let Some(batch) = self.queue.take() {
            let Some(leader) = self.leader.other_leader() else { continue };
            let renewed = self.leader.while_leading(&leader, self.renew_at(&leader, batch.ids()));
            batch.answer(&renewed.await.flatten().unwrap_or_default());
        }
    }

    async fn renew_at(&self, leader: &Leader, ids: Vec<i64>) -> Option<Vec<i64>> {
        let queue = &self.queue;
        let ids = Renewals { numbers: ids };
        if !queue.needs_single_requests(leader.term) {
            let request = post(RENEW_MANY, ids.encode_to_vec().into())?;
            let response = self.leader.lease_client.ask_any(&leader.urls, &request).await?;
            if response.status() == StatusCode::OK {
                return Some(Renewals::decode(response.into_body()).ok()?.numbers);
            }
            if response.status() != StatusCode::NOT_FOUND {
                return None;
            }
            queue.set_single_requests(leader.term);
        }
        let begin = Instant::now();
        let ids =
            ids.numbers.into_iter().take_while(|_| begin.elapsed() < SINGLE_REQUESTS_TIME_MAX);
        let ttls =
            stream::iter(ids).map(|id| self.renew_one_at(leader, id)).buffered(ETCD_CONNECTIONS);
        Some(ttls.scan((), |(), ttl| ready(ttl)).collect().await)
    }

    /// Returns `None` if the leader does not answer.
    async fn renew_one_at(&self, leader: &Leader, id: i64) -> Option<i64> {
        let request = post(KEEP_ALIVE, LeaseKeepAliveRequest { id }.encode_to_vec().into())?;
        let response = self.leader.lease_client.ask_any(&leader.urls, &request).await?;
        Some(match (response.status(), LeaseKeepAliveResponse::decode(response.into_body())) {
            (StatusCode::OK, Ok(renewed)) if renewed.id == id => renewed.ttl,
            (StatusCode::NOT_FOUND, _) => 0,
            _ => ASK_AGAIN,
        })
    }
}
