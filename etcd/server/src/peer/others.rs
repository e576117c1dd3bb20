//! Asks the other members about their versions and their data.

use super::client::PeerClient;
use super::protocol::{RUNNING_HASH, VERSION};
use crate::member::Member;
use crate::state::ClusterVersion;
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::{Request, StatusCode};
use raftwire::MemberId;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a member may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// All members except this one.
#[derive(Debug)]
pub(crate) struct Others {
    member: Arc<Member>,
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
        let parse = |(_, answer): (MemberId, Option<Bytes>)| {
            ClusterVersion::parse(&serde_json::from_slice::<Versions>(&answer?).ok()?.etcdserver)
        };
        self.get(VERSION).await.into_iter().map(parse).collect()
    }

    /// Returns whether each has this [running hash](raftwire_mvcc::Store::running_hash) at a revision.
    ///
    /// Leaves out a member that does not answer, or has forgotten the revision.
    pub(crate) async fn have_running_hash(
        &self,
        revision: i64,
        hash: u64,
    ) -> Vec<(MemberId, bool)> {
        let answers = self.get(&format!("{RUNNING_HASH}{revision}")).await.into_iter();
        answers.filter_map(|(id, answer)| Some((id, answer? == hash.to_string()))).collect()
    }

    /// Sends a GET request to all other members at the same time.
    async fn get(&self, path: &str) -> Vec<(MemberId, Option<Bytes>)> {
        let ids = self.member.cluster().members().into_iter().map(|member| MemberId(member.id));
        let others = ids.filter(|id| *id != self.member.id);
        join_all(others.map(|id| async move { (id, self.get_from(id, path).await) })).await
    }

    async fn get_from(&self, id: MemberId, path: &str) -> Option<Bytes> {
        let request = Request::get(path).body(Bytes::new()).ok()?;
        let urls = self.member.cluster().peer_urls(id);
        let response =
            timeout(ANSWER_TIME_MAX, self.client.ask_any(&urls, &request)).await.ok()??;
        (response.status() == StatusCode::OK).then(|| response.into_body())
    }
}
