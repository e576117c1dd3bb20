//! What members ask each other by HTTP, on the port for members.

use super::cluster::PROMOTE;
use super::leader::PROTOBUF;
use super::lease::{KEEP_ALIVE, RENEW_MANY, Renewals, TIME_TO_LIVE};
use super::{Api, ApiError, http};
use crate::messages::{
    ClusterMember, HashKvRequest, HashKvResponse, LeaseInternalRequest, LeaseInternalResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse,
};
use bytes::Bytes;
use hyper::{Request, StatusCode};
use prost::Message;
use raftwire::MemberId;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_consensus::{ChangeRefused, ProposeError};
use serde_json::json;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::time::timeout;

pub(super) const CLUSTER_ID: &str = "X-Etcd-Cluster-ID";
const DOWNGRADE: &str = "/downgrade/enabled";
const HASH: &str = "/members/hashkv";
/// The path of a running hash, without its revision. Members of etcd do not have it.
const RUNNING_HASH: &str = "/raftwire/running-hash/";

/// How long a member may take to answer a leader that checks it.
const CHECK_TIME_MAX: Duration = Duration::from_secs(1);

/// Answers other members.
///
/// The transport of the member has this handler, so it can refer to the API only later.
#[derive(Clone, Debug, Default)]
pub struct PeerHandler(Arc<OnceLock<Weak<Api>>>);

impl PeerHandler {
    /// Lets `api` answer from now on.
    pub fn set(&self, api: &Arc<Api>) {
        // There is only one API for each member.
        let _ = self.0.set(Arc::downgrade(api));
    }
}

impl HttpHandler for PeerHandler {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        let api = self.0.get().and_then(Weak::upgrade);
        Box::pin(async move {
            match api {
                Some(api) => api.answer_member(&request).await,
                None => HttpResponse::error(503, "the member is starting"),
            }
        })
    }
}

impl Api {
    async fn answer_member(self: Arc<Self>, request: &HttpRequest) -> HttpResponse {
        let cluster_id = format!("{:x}", self.cluster_id);
        let HttpRequest { head, body, .. } = request;
        let path = head.target.split('?').next().unwrap_or_default();
        let response = match (head.method.as_str(), path) {
            ("GET", "/version") => json_response(http::version(&self)),
            ("GET", "/members") => self.members_json(),
            ("GET", DOWNGRADE) => self.answer_downgrade().await,
            ("GET", HASH) => match head.headers.get(CLUSTER_ID).filter(|id| !id.is_empty()) {
                Some(other) if other != cluster_id.as_bytes() => {
                    HttpResponse::error(412, "cluster ID mismatch")
                }
                _ => self.answer_hash(body).await,
            },
            ("POST", KEEP_ALIVE) => self.answer_keep_alive(body).await,
            ("POST", RENEW_MANY) => self.answer_renewals(body).await,
            ("POST", TIME_TO_LIVE) => self.answer_time_to_live(body).await,
            (_, "/version" | "/members" | DOWNGRADE | HASH) => only("GET"),
            (_, KEEP_ALIVE | RENEW_MANY | TIME_TO_LIVE) => only("POST"),
            (method, _) => {
                match (method, path.strip_prefix(PROMOTE), path.strip_prefix(RUNNING_HASH)) {
                    ("POST", Some(id), _) => self.answer_promotion(id).await,
                    (_, Some(_), _) => only("POST"),
                    ("GET", _, Some(revision)) => self.answer_running_hash(revision).await,
                    _ => HttpResponse::error(404, "404 page not found"),
                }
            }
        };
        response.with(CLUSTER_ID, &cluster_id)
    }

    /// Tells a joining member of etcd that there is no downgrade. This member takes part in none.
    async fn answer_downgrade(&self) -> HttpResponse {
        match self.read().await {
            // etcd cannot parse a line break after the word.
            Ok(()) => HttpResponse::new(200, "false").with("Content-Type", "text/plain"),
            Err(error) => HttpResponse::error(500, &error.to_string()),
        }
    }

    async fn answer_hash(self: Arc<Self>, body: &[u8]) -> HttpResponse {
        let Ok(request) = serde_json::from_slice::<HashKvRequest>(body) else {
            return HttpResponse::error(400, "error unmarshalling request");
        };
        match self.hash_kv(request).await {
            Ok(HashKvResponse { header, hash, compact_revision, hash_revision }) => {
                let revision = header.map_or(0, |header| header.revision);
                let hash = json!({
                    "header": { "revision": revision },
                    "hash": hash,
                    "compact_revision": compact_revision,
                    "hash_revision": hash_revision,
                });
                json_response(hash.to_string())
            }
            Err(error) => HttpResponse::error(400, &error.to_string()),
        }
    }

    fn members_json(&self) -> HttpResponse {
        match self.server.node.machine().members_json() {
            Ok(members) => json_response(members),
            Err(error) => HttpResponse::error(500, &error.to_string()),
        }
    }

    async fn answer_running_hash(&self, revision: &str) -> HttpResponse {
        let Ok(revision) = revision.parse() else {
            return HttpResponse::error(400, "invalid revision");
        };
        if revision > self.store().revision()
            && let Err(error) = self.read().await
        {
            return HttpResponse::error(503, &error.to_string());
        }
        match self.store().running_hash(revision) {
            Some(hash) => HttpResponse::new(200, hash.to_string()),
            // This member has applied the same entries as the leader, so it has lost a write.
            None if revision > self.store().revision() => HttpResponse::new(200, "missing"),
            None => HttpResponse::error(404, "the revision is unknown"),
        }
    }

    /// Returns all members except this one.
    pub(crate) fn other_members(&self) -> Vec<ClusterMember> {
        let mut others = self.server.node.machine().members().unwrap_or_default();
        others.retain(|member| member.id != self.id.0);
        others
    }

    /// Returns whether a member has this [running hash](raftwire_mvcc::Store::running_hash) at a revision.
    /// Returns `None` if it does not answer, or has forgotten the revision.
    pub(crate) async fn has_running_hash(
        &self,
        to: &ClusterMember,
        revision: i64,
        hash: u64,
    ) -> Option<bool> {
        let answer = self.get_from(to, &format!("{RUNNING_HASH}{revision}")).await?;
        Some(answer == hash.to_string())
    }

    /// Returns the response of a member, unless there is an error or it takes longer than a second.
    pub(crate) async fn get_from(&self, to: &ClusterMember, path: &str) -> Option<Bytes> {
        let request = Request::get(path).body(Bytes::new()).ok()?;
        let urls = self.server.node.machine().peer_urls(MemberId(to.id));
        let response =
            timeout(CHECK_TIME_MAX, self.peers.ask_any(&urls, &request)).await.ok()??;
        (response.status() == StatusCode::OK).then(|| response.into_body())
    }

    async fn answer_keep_alive(&self, body: &Bytes) -> HttpResponse {
        let Ok(LeaseKeepAliveRequest { id }) = LeaseKeepAliveRequest::decode(body.clone()) else {
            return HttpResponse::error(400, "error unmarshalling request");
        };
        match self.renew_here(&[id]).await.as_deref() {
            Ok([0]) => HttpResponse::error(404, "lease not found"),
            Ok(&[ttl]) if ttl > 0 => protobuf(&LeaseKeepAliveResponse { header: None, id, ttl }),
            Ok(_) => HttpResponse::error(400, "the lease has expired, and is not revoked yet"),
            Err(error) => HttpResponse::error(400, &error.to_string()),
        }
    }

    async fn answer_renewals(&self, body: &Bytes) -> HttpResponse {
        let Ok(Renewals { numbers: ids }) = Renewals::decode(body.clone()) else {
            return HttpResponse::error(400, "error unmarshalling request");
        };
        match self.renew_here(&ids).await {
            Ok(ttls) => protobuf(&Renewals { numbers: ttls }),
            Err(error) => HttpResponse::error(400, &error.to_string()),
        }
    }

    async fn answer_time_to_live(&self, body: &Bytes) -> HttpResponse {
        let request = LeaseInternalRequest::decode(body.clone()).ok();
        let Some(request) = request.and_then(|request| request.time_to_live) else {
            return HttpResponse::error(400, "error unmarshalling request");
        };
        match self.time_to_live_here(request).await {
            Ok(None) => HttpResponse::error(404, "lease not found"),
            Ok(time_to_live) => protobuf(&LeaseInternalResponse { time_to_live }),
            Err(error) => HttpResponse::error(400, &error.to_string()),
        }
    }

    async fn answer_promotion(&self, id: &str) -> HttpResponse {
        // No member has the id 0.
        match self.promote_here(MemberId(id.parse().unwrap_or(0))).await {
            Ok(()) => self.members_json(),
            Err(ApiError::Propose(ProposeError::Refused(ChangeRefused::Unknown(_)))) => {
                HttpResponse::error(404, "membership: ID not found")
            }
            Err(ApiError::Propose(ProposeError::Refused(ChangeRefused::NotLearner(_)))) => {
                HttpResponse::error(412, "membership: can only promote a learner member")
            }
            Err(error @ ApiError::LearnerBehind) => HttpResponse::error(412, &error.to_string()),
            Err(error) => HttpResponse::error(500, &error.to_string()),
        }
    }
}

/// Refuses a request with another method than this one.
fn only(method: &str) -> HttpResponse {
    HttpResponse::error(405, "Method Not Allowed").with("Allow", method)
}

fn json_response(text: String) -> HttpResponse {
    HttpResponse::new(200, text).with("Content-Type", "application/json")
}

fn protobuf(message: &impl Message) -> HttpResponse {
    HttpResponse::new(200, message.encode_to_vec()).with("Content-Type", PROTOBUF)
}
