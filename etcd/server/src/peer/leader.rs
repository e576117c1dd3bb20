//! Requests that only the leader can answer. Other members forward them.

use super::client::PeerClient;
use super::protocol::{TIME_TO_LIVE, post};
use crate::error::Error;
use crate::member::{Member, leases};
use crate::messages::{
    LeaseInternalRequest, LeaseInternalResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use bytes::Bytes;
use hyper::{Request, Response, StatusCode};
use prost::Message;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::Status;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// How often a member asks again for the answer of a leader, as in etcd.
pub(super) const LEADER_POLL: Duration = Duration::from_millis(50);

/// How many requests are forwarded at a time.
///
/// Each takes one of the 150 files that clients leave to the member. Renewals may take another 64.
const FORWARDED_MAX: usize = 32;

/// Gets answers from the leader, whether that is this member or another one.
#[derive(Debug)]
pub(crate) struct LeaderClient {
    pub(super) member: Arc<Member>,
    pub(super) client: Arc<PeerClient>,
    /// The connections that carry only requests about leases. The leader serves them outside its raft thread.
    /// If such a connection carried another request, the leader would move it back to the raft thread.
    pub(super) lease_client: PeerClient,
    forwarding: Semaphore,
}

/// Another member that leads.
pub(super) struct Leader {
    pub(super) id: MemberId,
    pub(super) term: u64,
    pub(super) urls: Vec<PeerUrl>,
}

impl LeaderClient {
    pub(crate) fn new(member: Arc<Member>, client: Arc<PeerClient>) -> Self {
        let lease_client = PeerClient::of(&member);
        Self { member, client, lease_client, forwarding: Semaphore::new(FORWARDED_MAX) }
    }

    /// Returns the state of a lease, or `None` for an unknown lease.
    pub(crate) async fn time_to_live(
        self: &Arc<Self>,
        request: LeaseTimeToLiveRequest,
    ) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
        let body = LeaseInternalRequest { time_to_live: Some(request) }.encode_to_vec().into();
        let parse = |response: Response<Bytes>| match response.status() {
            StatusCode::OK => {
                let lease =
                    LeaseInternalResponse::decode(response.into_body()).ok()?.time_to_live?;
                (lease.id == request.id).then_some(Ok(Some(lease)))
            }
            StatusCode::NOT_FOUND => Some(Ok(None)),
            _ => None,
        };
        let forwarded = post(TIME_TO_LIVE, body);
        let there = || async { parse(self.forward(forwarded.clone()?).await?) };
        self.here_or_there(|| leases::time_to_live(&self.member, request), there).await
    }

    /// Returns the answer of the leader, and waits until there is one.
    ///
    /// Calls `here`, which answers if this member leads and otherwise returns [`Error::NotLeader`].
    /// After that error, `there` asks the leader. If `there` returns `None`, both are tried again.
    pub(super) async fn here_or_there<T, F, G>(
        &self,
        here: impl Fn() -> F,
        there: impl Fn() -> G,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
        G: Future<Output = Option<Result<T, Error>>>,
    {
        let answer = || async {
            loop {
                match here().await {
                    Err(Error::NotLeader) => {}
                    answer => return answer,
                }
                match there().await {
                    Some(answer) => return answer,
                    None => sleep(LEADER_POLL).await,
                }
            }
        };
        self.member.outlast_stall(answer).await
    }

    /// Posts a request to the leader.
    pub(super) async fn forward(
        self: &Arc<Self>,
        request: Request<Bytes>,
    ) -> Option<Response<Bytes>> {
        let (this, leader) = (self.clone(), self.other_leader()?);
        // A new task waits for the permit, for the same reason as in `Permits::run`.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let asked = async {
                let _permit = this.forwarding.acquire().await;
                let is_about_lease = request.uri() == TIME_TO_LIVE;
                let client = if is_about_lease { &this.lease_client } else { &*this.client };
                client.ask_any(&leader.urls, &request).await
            };
            this.while_leading(&leader, asked).await?
        });
        task.join_next().await?.ok()?
    }

    /// Returns the leader, if it is another member.
    pub(super) fn other_leader(&self) -> Option<Leader> {
        let (id, term) = self.member.node.with_status(|status| (status.leader, status.term));
        let id = id.filter(|id| *id != self.member.id)?;
        Some(Leader { id, term, urls: self.member.cluster().peer_urls(id) })
    }

    /// Waits for the answer of a leader. Gives up if the leader changes, because the old one may hang.
    pub(super) async fn while_leading<T>(
        &self,
        leader: &Leader,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let is_replaced =
            |status: &Status| (status.leader, status.term) != (Some(leader.id), leader.term);
        let node = &self.member.node;
        tokio::select! {
            biased;
            () = node.wait_for(is_replaced) => None,
            // The answer of a replaced leader may be wrong. Check again, because another thread changes the status.
            answer = self.member.in_time(answer) => answer.ok().filter(|_| !node.with_status(is_replaced)),
        }
    }
}
