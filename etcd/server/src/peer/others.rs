//! Sends a request to all other members.

use super::client::PeerClient;
use super::protocol::MEMBERS;
use crate::member::Member;
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::{Request, Response, http};
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::json::MemberJson;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a member may take to answer.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// The peers in the current configuration of a running member.
#[derive(Debug)]
pub(crate) struct CurrentPeers {
    pub(super) member: Arc<Member>,
    pub(super) client: Arc<PeerClient>,
}

impl CurrentPeers {
    pub(crate) fn new(member: Arc<Member>, client: Arc<PeerClient>) -> Self {
        Self { member, client }
    }

    /// Returns the other members of the current configuration.
    pub(crate) fn peers(&self) -> Peers<'_> {
        let Self { member, client } = self;
        Peers { client, cluster_id: member.cluster_id, urls: member.cluster().others(member.id) }
    }

    /// Returns the list of members that each answering member has. An answer in another form lists nobody.
    pub(super) async fn lists(&self) -> Vec<(MemberId, Vec<MemberJson>)> {
        let answers =
            self.peers().ask(Request::get(MEMBERS).body(Bytes::new()), ANSWER_TIME_MAX).await;
        let list = |it: Response<Bytes>| serde_json::from_slice(it.body()).unwrap_or_default();
        answers.into_iter().filter_map(|(id, answer)| Some((id, list(answer?)))).collect()
    }
}

/// A set of members to send requests to. It also works while the local member is stopped.
#[derive(Clone, Debug)]
pub(crate) struct Peers<'a> {
    pub(crate) client: &'a PeerClient,
    pub(crate) cluster_id: u64,
    pub(crate) urls: BTreeMap<MemberId, Vec<PeerUrl>>,
}

impl Peers<'_> {
    /// Sends a request to all these members at the same time. Returns each member's response.
    pub(super) async fn ask(
        &self,
        request: http::Result<Request<Bytes>>,
        time_max: Duration,
    ) -> Vec<(MemberId, Option<Response<Bytes>>)> {
        let Ok(request) = &request else { return Vec::new() };
        let asked = self.urls.iter().map(|(id, urls)| async move {
            (*id, timeout(time_max, self.client.ask_any(urls, request)).await.ok().flatten())
        });
        join_all(asked).await
    }
}
