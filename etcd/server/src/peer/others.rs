//! Asks the other members about their versions.

use super::client::PeerClient;
use super::protocol::VERSION;
use crate::member::Member;
use crate::state::ClusterVersion;
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::{Request, Response, http};
use raftwire::MemberId;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a member may take to answer.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// All members except this one.
#[derive(Debug)]
pub(crate) struct Others {
    pub(super) member: Arc<Member>,
    client: Arc<PeerClient>,
}

impl Others {
    pub(crate) fn new(member: Arc<Member>, client: Arc<PeerClient>) -> Self {
        Self { member, client }
    }

    /// Returns the version of each, or `None` for a member that does not answer.
    pub(crate) async fn versions(&self) -> Vec<Option<ClusterVersion>> {
        #[derive(Deserialize)]
        struct Versions {
            etcdserver: String,
        }
        let parse = |(_, answer): (MemberId, Option<Response<Bytes>>)| {
            let versions: Versions = serde_json::from_slice(answer?.body()).ok()?;
            ClusterVersion::parse(&versions.etcdserver)
        };
        let request = Request::get(VERSION).body(Bytes::new());
        self.ask(request, ANSWER_TIME_MAX).await.into_iter().map(parse).collect()
    }

    /// Sends a request to all other members at the same time. Returns the response of each.
    pub(super) async fn ask(
        &self,
        request: http::Result<Request<Bytes>>,
        time_max: Duration,
    ) -> Vec<(MemberId, Option<Response<Bytes>>)> {
        let (cluster, Ok(request)) = (self.member.cluster(), request) else { return Vec::new() };
        let ids = cluster.members().into_iter().map(|member| MemberId(member.id));
        let ask = |id| {
            let (urls, request) = (cluster.peer_urls(id), &request);
            async move {
                (id, timeout(time_max, self.client.ask_any(&urls, request)).await.ok().flatten())
            }
        };
        join_all(ids.filter(|id| *id != self.member.id).map(ask)).await
    }
}
