//! Answers the HTTP requests of other members.

use super::protocol::{
    CLUSTER_ID, DOWNGRADE, HASH, KEEP_ALIVE, MEMBER_ID, MEMBERS, PROMOTE, PROTOBUF, RENEW_MANY,
    REVISION, RUNNING_HASH, Renewals, TIME_TO_LIVE, VERSION,
};
use super::versions;
use crate::auth::{Connection, Permission};
use crate::error::Error;
use crate::member::{Member, leases, membership};
use crate::messages::{
    HashKvRequest, LeaseInternalRequest, LeaseInternalResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
};
use bytes::Bytes;
use prost::Message;
use raftwire::MemberId;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_mvcc::Error as StoreError;
use serde_json::json;
use std::sync::{Arc, OnceLock, Weak};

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

async fn answer(member: &Member, request: &HttpRequest) -> HttpResponse {
    let cluster_id = format!("{:x}", member.cluster_id);
    let HttpRequest { head, body, .. } = request;
    let path = head.target.split('?').next().unwrap_or_default();
    let response = match (head.method.as_str(), path) {
        ("GET", VERSION) => json_response(versions::answer(member)),
        ("GET", MEMBERS) => json_response(member.cluster().members_json()),
        ("GET", DOWNGRADE) => answer_downgrade(member).await,
        ("GET", HASH) => match head.headers.get(CLUSTER_ID).filter(|id| !id.is_empty()) {
            Some(other) if other != cluster_id.as_bytes() => {
                HttpResponse::error(412, "cluster ID mismatch")
            }
            _ => answer_hash(member, body).await,
        },
        ("POST", KEEP_ALIVE) => answer_keep_alive(member, body).await,
        ("POST", RENEW_MANY) => answer_renewals(member, body).await,
        ("POST", TIME_TO_LIVE) => answer_time_to_live(member, body).await,
        (_, VERSION | MEMBERS | DOWNGRADE | HASH) => only("GET"),
        (_, KEEP_ALIVE | RENEW_MANY | TIME_TO_LIVE) => only("POST"),
        (method, _) => {
            match (method, path.strip_prefix(PROMOTE), path.strip_prefix(RUNNING_HASH)) {
                ("POST", Some(id), _) => {
                    answer_promotion(member, id, head.headers.get("Authorization")).await
                }
                (_, Some(_), _) => only("POST"),
                ("GET", _, Some(revision)) => answer_running_hash(member, revision).await,
                _ => HttpResponse::error(404, "404 page not found"),
            }
        }
    };
    response.with(CLUSTER_ID, &cluster_id)
}

/// Tells a joining member of etcd whether a downgrade is in progress.
async fn answer_downgrade(member: &Member) -> HttpResponse {
    match member.read().await {
        // etcd cannot parse a line break after the word.
        Ok(()) => HttpResponse::new(200, member.cluster().downgrade.is_some().to_string())
            .with("Content-Type", "text/plain"),
        Err(error) => HttpResponse::error(500, &error.to_string()),
    }
}

async fn answer_hash(member: &Member, body: &[u8]) -> HttpResponse {
    let Ok(request) = serde_json::from_slice::<HashKvRequest>(body) else {
        return HttpResponse::error(400, "error unmarshalling request");
    };
    match member.hash_kv(request.revision).await {
        Ok(hash) => {
            let hash = json!({
                "header": { "revision": hash.revision },
                "hash": hash.hash,
                "compact_revision": hash.compact_revision,
                "hash_revision": hash.hash_revision,
            });
            json_response(hash.to_string()).with(MEMBER_ID, &format!("{:x}", member.id.0))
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

async fn answer_keep_alive(member: &Member, body: &Bytes) -> HttpResponse {
    let Ok(LeaseKeepAliveRequest { id }) = LeaseKeepAliveRequest::decode(body.clone()) else {
        return HttpResponse::error(400, "error unmarshalling request");
    };
    match leases::renew(member, &[id]).await.as_deref() {
        Ok([0]) => HttpResponse::error(404, "lease not found"),
        Ok(&[ttl]) if ttl > 0 => protobuf(&LeaseKeepAliveResponse { header: None, id, ttl }),
        Ok(_) => HttpResponse::error(400, "the lease has expired, and is not revoked yet"),
        Err(error) => HttpResponse::error(400, &error.to_string()),
    }
}

async fn answer_renewals(member: &Member, body: &Bytes) -> HttpResponse {
    let Ok(Renewals { numbers: ids }) = Renewals::decode(body.clone()) else {
        return HttpResponse::error(400, "error unmarshalling request");
    };
    match leases::renew(member, &ids).await {
        Ok(ttls) => protobuf(&Renewals { numbers: ttls }),
        Err(error) => HttpResponse::error(400, &error.to_string()),
    }
}

async fn answer_time_to_live(member: &Member, body: &Bytes) -> HttpResponse {
    let request = LeaseInternalRequest::decode(body.clone()).ok();
    let Some(request) = request.and_then(|request| request.time_to_live) else {
        return HttpResponse::error(400, "error unmarshalling request");
    };
    match leases::time_to_live(member, request).await {
        Ok(None) => HttpResponse::error(404, "lease not found"),
        Ok(time_to_live) => protobuf(&LeaseInternalResponse { time_to_live }),
        Err(error) => HttpResponse::error(400, &error.to_string()),
    }
}

/// As in etcd, the other member passes on the token of its client.
async fn answer_promotion(member: &Member, id: &str, token: Option<&[u8]>) -> HttpResponse {
    let caller = Connection::new(member, None).caller(token.filter(|token| !token.is_empty()));
    let promoted = async {
        caller.admit(member, Permission::Root).await?;
        // No member has the id 0.
        membership::promote(member, MemberId(id.parse().unwrap_or(0))).await
    };
    match promoted.await {
        Ok(()) => json_response(member.cluster().members_json()),
        Err(Error::MemberNotFound) => HttpResponse::error(404, "membership: ID not found"),
        Err(Error::NotLearner) => {
            HttpResponse::error(412, "membership: can only promote a learner member")
        }
        Err(error @ Error::LearnerBehind) => HttpResponse::error(412, &error.to_string()),
        Err(error) => HttpResponse::error(500, &error.to_string()),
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
