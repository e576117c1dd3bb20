//! Answers the HTTP requests of other members, with the statuses, headers and texts of etcd.

use super::copies::{Copies, answer_call_back};
use super::protocol::{
    CLUSTER_ID, COPY, COPY_PART, DOWNGRADE, HASH, KEEP_ALIVE, MEMBER_ID, MEMBERS, MENDING,
    PROMOTABLE, PROMOTE, RENEW_MANY, REVISION, RUNNING_HASH, TIME_TO_LIVE, VERSION,
    VERSION_AND_PATCH, VITALS, in_time, malformed,
};
use super::starts::{LogAtStart, answer_members};
use super::vitals::Vitals;
use super::{LeaderClient, PeerClient, lease_answers, versions};
use crate::auth::{Connection, Permission};
use crate::error::Error;
use crate::member::Member;
use crate::messages::HashKvRequest;
use crate::state::go_json;
use prost::Message;
use raftwire::MemberId;
use raftwire::transport::{Driver, HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_mvcc::Error as StoreError;
use serde_json::json;
use std::io;
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::{debug, error};

/// Answers other members.
///
/// The transport of the member has this handler, so it can refer to the member only later.
///
/// The transport runs on raft's thread, which must not wait for the store. So the handler answers on a thread of its
/// own. That also keeps forwarded renewals ahead of this member's clients.
#[derive(Clone, Debug, Default)]
pub struct PeerHandler(Arc<OnceLock<io::Result<Attached>>>);

#[derive(Debug)]
struct Attached {
    member: Weak<Member>,
    copies: Arc<Copies>,
    unapplied: Arc<LogAtStart>,
    thread: Driver,
}

impl PeerHandler {
    /// Lets `member` answer from now on. Only the first call counts.
    pub(crate) fn attach(&self, member: &Arc<Member>, unapplied: LogAtStart) {
        self.0.get_or_init(|| {
            let thread = Driver::start_named("peers", "peers").inspect_err(|error| {
                error!(%error, "cannot start the thread that answers other members. Restart the member");
            })?;
            let (member, unapplied) = (Arc::downgrade(member), Arc::new(unapplied));
            Ok(Attached { member, copies: Arc::default(), unapplied, thread })
        });
    }
}

impl HttpHandler for PeerHandler {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        // The task ends with this set, when the transport gives up.
        let mut task = JoinSet::new();
        if let Some(Ok(Attached { member, copies, unapplied, thread })) = self.0.get() {
            let (member, copies, unapplied) = (member.clone(), copies.clone(), unapplied.clone());
            let answer = async move {
                Some(answer(&member.upgrade()?, &copies, &unapplied, &request).await)
            };
            task.spawn_on(answer, thread.handle());
        }
        Box::pin(async move {
            let response = task.join_next().await.and_then(Result::ok).flatten();
            response.unwrap_or_else(starting)
        })
    }

    /// Keeps the connections for leases off raft's thread, so that their requests do not wait for a sync of the log.
    fn runtime(&self, target: &str) -> Option<Handle> {
        let Attached { thread, .. } = self.0.get()?.as_ref().ok()?;
        [RENEW_MANY, KEEP_ALIVE, TIME_TO_LIVE].contains(&target).then(|| thread.handle().clone())
    }
}

async fn answer(
    member: &Arc<Member>,
    copies: &Copies,
    unapplied: &LogAtStart,
    request: &HttpRequest,
) -> HttpResponse {
    let HttpRequest { head, body, .. } = request;
    let path = head.target.split('?').next().unwrap_or_default();
    let ids = (path.strip_prefix(PROMOTE), path.strip_prefix(RUNNING_HASH));
    if let ("GET", Some(id)) = (head.method.as_str(), path.strip_prefix(PROMOTABLE)) {
        return with_member(member, answer_promotable(member, id).await);
    }
    match (head.method.as_str(), path, ids) {
        ("GET", VERSION, _) => versions::answer(member, head.target == VERSION_AND_PATCH)
            .map_or_else(starting, json_response),
        ("GET", MEMBERS, _) => answer_members(member, unapplied)
            .await
            .map_or_else(starting, |list| with_cluster(member, json_response(list))),
        ("GET", DOWNGRADE, _) => with_cluster(member, answer_downgrade(member).await),
        ("GET", HASH, _) => answer_hash(member, head.headers.get(CLUSTER_ID), body).await,
        ("GET", _, (_, Some(revision))) => {
            with_cluster(member, answer_running_hash(member, revision).await)
        }
        ("GET", VITALS, _) => {
            let response = HttpResponse::new(200, Vitals::of(member).encode_to_vec());
            with_member(member, with_cluster(member, response))
        }
        ("GET", MENDING, _) => answer_call_back(member, request),
        ("POST", COPY, _) => copies.answer_begin(member, body).await,
        ("POST", COPY_PART, _) => copies.answer_part(member, body).await,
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
            with_member(member, with_cluster(member, json_response(hash.to_string())))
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
    // Two members with the same damage would outvote a healthy one.
    if let Err(error) = member.check_trusted() {
        return HttpResponse::error(503, &error.to_string());
    }
    if revision > member.store().revision()
        && let Err(error) = member.read().await
    {
        return HttpResponse::error(503, &error.to_string());
    }
    let read = member.wait_for_store(move |store| (store.revision(), store.running_hash(revision)));
    let (current, hash) = match read.await {
        Ok(read) => read,
        Err(error) => return HttpResponse::error(503, &error.to_string()),
    };
    let response = match hash {
        Some(hash) => HttpResponse::new(200, hash.to_string()),
        // This member has applied the same entries as the one that asks, and has fewer revisions.
        None if revision > current => HttpResponse::new(200, "missing"),
        None => HttpResponse::error(404, "the revision is unknown"),
    };
    with_member(member, response).with(REVISION, &current.to_string())
}

/// As in etcd, the other member passes on the token of its client, and a follower forwards the request.
async fn answer_promotion(member: &Arc<Member>, id: &str, token: Option<&[u8]>) -> HttpResponse {
    let Some(id) = id.parse().ok().filter(|_| !id.starts_with('+')) else {
        return HttpResponse::error(404, &format!("member {id} not found in cluster"));
    };
    let promoted = async {
        member.check_trusted()?;
        let caller = Connection::new(member, None).caller(token);
        caller.admit(member, Permission::Root).await?;
        leader_client(member).promote(MemberId(id), &caller).await?;
        // The leader may have applied the change before this member.
        member.read().await
    };
    promotion_response(member, id, in_time(promoted).await)
}

/// Answers a member that will propose a promotion itself. It changes nothing, and so needs no user.
async fn answer_promotable(member: &Arc<Member>, id: &str) -> HttpResponse {
    let Ok(id) = id.parse() else { return HttpResponse::error(400, "invalid member id") };
    let checked = in_time(leader_client(member).check_promotion(MemberId(id))).await;
    promotion_response(member, id, checked)
}

fn leader_client(member: &Arc<Member>) -> Arc<LeaderClient> {
    let client = Arc::new(PeerClient::of(member));
    Arc::new(LeaderClient::new(member.clone(), client))
}

fn promotion_response(member: &Member, id: u64, result: Result<(), Error>) -> HttpResponse {
    match result {
        Ok(()) => json_response(go_json(&member.cluster().members_json()) + "\n"),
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

fn with_member(member: &Member, response: HttpResponse) -> HttpResponse {
    response.with(MEMBER_ID, &format!("{:x}", member.id.0))
}

fn starting() -> HttpResponse {
    HttpResponse::error(503, "the member is starting")
}

fn wrong_method() -> HttpResponse {
    HttpResponse::error(405, "Method Not Allowed")
}

fn json_response(text: String) -> HttpResponse {
    HttpResponse::new(200, text).with("Content-Type", "application/json")
}
