//! Answers the HTTP requests of other members, with the statuses, headers and texts of etcd.

use super::protocol::{
    CLUSTER_ID, DOWNGRADE, HASH, KEEP_ALIVE, MEMBER_ID, MEMBERS, PROMOTE, RENEW_MANY, REVISION,
    RUNNING_HASH, TIME_TO_LIVE, VERSION, in_time, malformed,
};
use super::{LeaderClient, PeerClient, lease_answers, versions};
use crate::auth::{Connection, Permission};
use crate::error::Error;
use crate::member::Member;
use crate::messages::HashKvRequest;
use raftwire::MemberId;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_mvcc::Error as StoreError;
use serde_json::json;
use std::sync::{Arc, OnceLock, Weak};
use tracing::debug;

/// Answers other members.
///
/// The transport of the member has this handler, so it can refer to the member only later.
#[derive(Clone, Debug, Default)]
pub struct PeerHandler(Arc<OnceLock<Weak<Member>>>);

impl PeerHandler {
    /// Lets `member` answer from now on. Only the first call counts.
    pub(crate) fn attach(&self, member: &Arc<Member>) {
        let _ = self.0.set(Arc::downgrade(member));
    }
}

impl HttpHandler for PeerHandler {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        let member = self.0.get().and_then(Weak::upgrade);
        Box::pin(async move {
            match member {
                Some(member) => answer(&member, &request).await,
                None => HttpResponse::error(503, "the member is starting"),
            }
        })
    }
}

async fn answer(member: &Arc<Member>, request: &HttpRequest) -> HttpResponse {
    let HttpRequest { head, body, .. } = request;
    let path = head.target.split('?').next().unwrap_or_default();
    let ids = (path.strip_prefix(PROMOTE), path.strip_prefix(RUNNING_HASH));
    match (head.method.as_str(), path, ids) {
        ("GET", VERSION, _) => versions::answer(member)
            .map_or_else(|| HttpResponse::error(503, "the member is starting"), json_response),
        ("GET", MEMBERS, _) => with_cluster(member, json_response(member.cluster().members_json())),
        ("GET", DOWNGRADE, _) => with_cluster(member, answer_downgrade(member).await),
        ("GET", HASH, _) => answer_hash(member, head.headers.get(CLUSTER_ID), body).await,
        ("GET", _, (_, Some(revision))) => {
            with_cluster(member, answer_running_hash(member, revision).await)
        }
        ("POST", KEEP_ALIVE, _) => lease_answers::keep_alive(member, body).await,
        ("POST", RENEW_MANY, _) => lease_answers::renew_many(member, body).await,
        ("POST", TIME_TO_LIVE, _) => lease_answers::time_to_live(member, body).await,
        ("POST", _, (Some(id), _)) => {
            let token = head.headers.get("Authorization").filter(|token| !token.is_empty());
            with_cluster(member, answer_promotion(member, id, token).await)
        }
        (_, VERSION | MEMBERS | DOWNGRADE | HASH, _) => wrong_method().with("Allow", "GET"),
        (_, KEEP_ALIVE | RENEW_MANY | TIME_TO_LIVE, _) => wrong_method(),
        (_, _, (Some(_), _)) => wrong_method().with("Allow", "POST"),
        _ if PROMOTE.strip_suffix('/') == Some(path) => {
            HttpResponse::new(307, "").with("Location", PROMOTE)
        }
        _ => HttpResponse::error(404, "404 page not found"),
    }
}

/// Tells a joining member of etcd whether a downgrade is in progress.
async fn answer_downgrade(member: &Member) -> HttpResponse {
    match in_time(member.read()).await {
        // etcd cannot parse a line break after the word.
        Ok(()) => HttpResponse::new(200, member.cluster().downgrade.is_some().to_string())
            .with("Content-Type", "text/plain"),
        Err(error) => HttpResponse::error(500, &format!("failed linearized read: {error}")),
    }
}

async fn answer_hash(member: &Member, cluster: Option<&[u8]>, body: &[u8]) -> HttpResponse {
    let own = format!("{:x}", member.cluster_id);
    if cluster.is_some_and(|id| !id.is_empty() && id != own.as_bytes()) {
        return HttpResponse::error(412, "cluster ID mismatch");
    }
    // serde would take an array for the fields, and etcd does not.
    let is_object = body.trim_ascii_start().starts_with(b"{");
    let (true, Ok(request)) = (is_object, serde_json::from_slice::<HashKvRequest>(body)) else {
        return malformed();
    };
    match member.hash_kv(request.revision).await {
        Ok(hash) => {
            let hash = json!({
                "header": { "revision": hash.revision },
                "hash": hash.hash,
                "compact_revision": hash.compact_revision,
                "hash_revision": hash.hash_revision,
            });
            let response = with_cluster(member, json_response(hash.to_string()));
            response.with(MEMBER_ID, &format!("{:x}", member.id.0))
        }
        // A member of etcd recognises these errors by their text.
        Err(Error::Compacted) => HttpResponse::error(400, &StoreError::Compacted.to_string()),
        Err(Error::FutureRevision) => {
            HttpResponse::error(400, &StoreError::FutureRevision.to_string())
        }
        Err(error) => HttpResponse::error(400, &error.to_string()),
    }
}

async fn answer_running_hash(member: &Member, revision: &str) -> HttpResponse {
    let Ok(revision) = revision.parse() else {
        return HttpResponse::error(400, "invalid revision");
    };
    if revision > member.store().revision()
        && let Err(error) = member.read().await
    {
        return HttpResponse::error(503, &error.to_string());
    }
    let current = member.store().revision();
    let response = match member.store().running_hash(revision) {
        Some(hash) => HttpResponse::new(200, hash.to_string()),
        // This member has applied the same entries as the one that asks, and has fewer revisions.
        None if revision > current => HttpResponse::new(200, "missing"),
        None => HttpResponse::error(404, "the revision is unknown"),
    };
    response.with(MEMBER_ID, &format!("{:x}", member.id.0)).with(REVISION, &current.to_string())
}

/// As in etcd, the other member passes on the token of its client, and a follower forwards the request.
async fn answer_promotion(member: &Arc<Member>, id: &str, token: Option<&[u8]>) -> HttpResponse {
    let Some(id) = id.parse().ok().filter(|_| !id.starts_with('+')) else {
        return HttpResponse::error(404, &format!("member {id} not found in cluster"));
    };
    let promoted = async {
        Connection::new(member, None).caller(token).admit(member, Permission::Root).await?;
        let client = Arc::new(PeerClient::new(member.server.node.config().tls.clone()));
        Arc::new(LeaderClient::new(member.clone(), client)).promote(MemberId(id), token).await?;
        // The leader may have applied the change before this member.
        member.read().await
    };
    match in_time(promoted).await {
        Ok(()) => json_response(member.cluster().members_json()),
        Err(Error::MemberNotFound) => HttpResponse::error(404, "membership: ID not found"),
        Err(Error::NotLearner) => {
            HttpResponse::error(412, "membership: can only promote a learner member")
        }
        Err(error @ Error::LearnerBehind) => HttpResponse::error(412, &error.to_string()),
        Err(error) => {
            debug!(member = %MemberId(id), %error, "failed to promote a member");
            let hidden = json!({ "message": "Internal Server Error" });
            HttpResponse { status: 500, ..json_response(hidden.to_string()) }
        }
    }
}

fn with_cluster(member: &Member, response: HttpResponse) -> HttpResponse {
    response.with(CLUSTER_ID, &format!("{:x}", member.cluster_id))
}

fn wrong_method() -> HttpResponse {
    HttpResponse::error(405, "Method Not Allowed")
}

fn json_response(text: String) -> HttpResponse {
    HttpResponse::new(200, text).with("Content-Type", "application/json")
}
