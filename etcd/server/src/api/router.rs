//! Finds the method for a path.

use super::admission::ClientMetadata;
use super::decode::FromClient;
use super::grpc::{Encoded, PREFIX_BYTES, abort, decode, response, streams, unpacked_bytes};
use super::metrics::Answering;
use super::share::Share;
use super::{Api, ApiError, http};
use crate::messages::{HealthCheckRequest, HealthCheckResponse, ServingStatus, SnapshotRequest};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryFutureExt, stream};
use http_body_util::BodyExt;
use hyper::{Request, Response};
use prost::Message;
use raftwire_http2::{Field, Handler, RequestBody};
use std::future::ready;
use std::sync::Arc;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::body::Body;
use tonic::{Code, Status};

/// Answers the requests on one connection of HTTP/2.
pub(super) struct Router {
    api: Arc<Api>,
    share: Share,
}

type Reply = raftwire_http2::Reply<Body>;

/// A call whose header fields have arrived.
pub(super) struct CallHead {
    /// A position in [`methods`].
    method: usize,
    metadata: ClientMetadata,
    /// A member that stops waits for calls, but not for streams.
    open: Option<TaskTrackerToken>,
}

/// Calls a method with the body of a request.
type Call = Box<dyn FnOnce(&Router, CallHead, Bytes) -> BoxFuture<'static, Reply>>;

/// The service, the name, and the function.
type Method = (&'static str, &'static str, fn() -> Call);

/// The service, the name, and the function.
type StreamMethod = (&'static str, &'static str, AnswerStream);
type AnswerStream = fn(Arc<Api>, ClientMetadata, Body) -> Response<Body>;

/// The methods with one request and one response.
#[rustfmt::skip]
const CALLS: &[Method] = &[
    ("etcdserverpb.KV", "Range", || reading_call(Api::encoded_range)),
    ("etcdserverpb.KV", "Put", || call(Api::put)),
    ("etcdserverpb.KV", "DeleteRange", || call(Api::delete_range)),
    ("etcdserverpb.KV", "Txn", || reading_call(Api::encoded_txn)),
    ("etcdserverpb.KV", "Compact", || call(Api::compact)),

    ("etcdserverpb.Lease", "LeaseGrant", || call(Api::grant_lease)),
    ("etcdserverpb.Lease", "LeaseRevoke", || call(Api::revoke_lease)),
    ("etcdserverpb.Lease", "LeaseTimeToLive", || call(Api::lease_time_to_live)),
    ("etcdserverpb.Lease", "LeaseLeases", || call(Api::leases)),

    ("etcdserverpb.Cluster", "MemberAdd", || call(Api::add_member)),
    ("etcdserverpb.Cluster", "MemberRemove", || call(Api::remove_member)),
    ("etcdserverpb.Cluster", "MemberUpdate", || call(Api::update_member)),
    ("etcdserverpb.Cluster", "MemberList", || call(Api::list_members)),
    ("etcdserverpb.Cluster", "MemberPromote", || call(Api::promote_member)),

    ("etcdserverpb.Maintenance", "Alarm", || call(Api::alarm)),
    ("etcdserverpb.Maintenance", "Status", || call(Api::member_status)),
    ("etcdserverpb.Maintenance", "Defragment", || call(Api::defragment)),
    ("etcdserverpb.Maintenance", "Hash", || call(Api::hash)),
    ("etcdserverpb.Maintenance", "HashKV", || call(Api::hash_kv)),
    ("etcdserverpb.Maintenance", "MoveLeader", || call(Api::move_leader)),

    ("v3lockpb.Lock", "Lock", || call(Api::lock)),
    ("v3lockpb.Lock", "Unlock", || call(Api::unlock)),

    ("v3electionpb.Election", "Campaign", || call(Api::campaign)),
    ("v3electionpb.Election", "Proclaim", || call(Api::proclaim)),
    ("v3electionpb.Election", "Leader", || call(Api::leader)),
    ("v3electionpb.Election", "Resign", || call(Api::resign)),

    ("grpc.health.v1.Health", "Check", || call(check_health)),
];

/// The methods with one request and several responses.
///
/// They are calls for the connection, which then counts the request until the last response.
#[rustfmt::skip]
const SERVER_STREAMS: &[Method] = &[
    ("etcdserverpb.KV", "RangeStream", || reading_call(Api::range_stream)),
    ("etcdserverpb.Maintenance", "Snapshot", || reading_call(snapshot)),
    ("v3electionpb.Election", "Observe", || long_call(|api, it| api.observe(it).map_ok(Encoded::subscription))),
    ("grpc.health.v1.Health", "Watch", || long_call(watch_health)),
];

/// The methods with several requests and several responses.
#[rustfmt::skip]
const STREAMS: &[StreamMethod] = &[
    ("etcdserverpb.Watch", "Watch", |api, metadata, it| streams(api, metadata, it, Api::watch)),
    ("etcdserverpb.Lease", "LeaseKeepAlive", |api, metadata, it| streams(api, metadata, it, Api::keep_leases_alive)),
];

/// Returns the service, the name and the kind of each method.
pub(super) fn methods() -> impl Iterator<Item = [&'static str; 3]> {
    let calls = CALLS.iter().map(|(service, name, _)| [*service, *name, "unary"]);
    let server = SERVER_STREAMS.iter().map(|(service, name, _)| [*service, *name, "server_stream"]);
    calls
        .chain(server)
        .chain(STREAMS.iter().map(|(service, name, _)| [*service, *name, "bidi_stream"]))
}

/// Returns a method with one request, by its position in [`methods`].
fn method_at(position: usize) -> &'static Method {
    CALLS.get(position).unwrap_or_else(|| &SERVER_STREAMS[position - CALLS.len()])
}

/// Returns the service and the name of the method that a path names.
fn split(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix('/')?.split_once('/')
}

impl Router {
    pub(super) fn new(api: Arc<Api>) -> Self {
        Self { api, share: Share::default() }
    }
}

impl Handler for Router {
    type Method = CallHead;
    type Body = Body;

    fn call_bytes_max(&self) -> usize {
        self.api.message_bytes_max.saturating_add(PREFIX_BYTES)
    }

    fn unpacked_bytes(&self, body: &[u8]) -> usize {
        unpacked_bytes(body, self.api.message_bytes_max)
    }

    fn method(&self, path: &[u8], fields: &[Field]) -> Option<CallHead> {
        let (service, name) = split(std::str::from_utf8(path).ok()?)?;
        let method = CALLS
            .iter()
            .chain(SERVER_STREAMS)
            .position(|method| method.1 == name && method.0 == service)?;
        let metadata = ClientMetadata::new(fields.iter().map(|it| (&*it.name, &*it.value)));
        Some(CallHead {
            method,
            metadata,
            open: (method < CALLS.len()).then(|| self.api.calls.token()),
        })
    }

    fn call(&self, head: CallHead, body: Bytes) -> BoxFuture<'static, Reply> {
        let (_, _, call) = method_at(head.method);
        call()(self, head, body)
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Body>> {
        let (api, request) = (self.api.clone(), request.map(Body::new));
        if is_grpc(&request) {
            return Box::pin(ready(open_stream(api, request)));
        }
        Box::pin(async move {
            // A response before the end of the request would reset the stream.
            let (head, mut body) = request.into_parts();
            while let Some(Ok(_)) = body.frame().await {}
            http::answer(&api, &Request::from_parts(head, ())).await
        })
    }
}

/// Calls a method with several requests.
fn open_stream(api: Arc<Api>, request: Request<Body>) -> Response<Body> {
    let path = request.uri().path();
    let Some(stream) = STREAMS.iter().position(|it| split(path) == Some((it.0, it.1))) else {
        return Status::unimplemented(format!("unknown method {path}")).into_http();
    };
    let answering = Answering::begin(&api.grpc, CALLS.len() + SERVER_STREAMS.len() + stream);
    let (_, name, answer) = STREAMS[stream];
    let metadata = ClientMetadata::from_headers(request.headers());
    answering.stream(match api.admit(name, &metadata) {
        Ok(()) => answer(api, metadata, request.into_body()),
        Err(status) => status.into_http(),
    })
}

fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get("content-type");
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Returns a method with one request and one response.
fn call<Q, A, F>(method: impl FnOnce(Arc<Api>, Q) -> F + Send + 'static) -> Call
where
    Q: FromClient + Send + 'static,
    A: Message,
    F: Future<Output = Result<A, ApiError>> + Send + 'static,
{
    long_call(|api, request| {
        let answer = method(api, request);
        async { Encoded::whole(&answer.await?) }
    })
}

/// Returns a method that encodes its response itself.
fn long_call<Q, F>(method: impl FnOnce(Arc<Api>, Q) -> F + Send + 'static) -> Call
where
    Q: FromClient + Send + 'static,
    F: Future<Output = Result<Encoded, ApiError>> + Send + 'static,
{
    Box::new(move |router, head, body| begin(router.api.clone(), head, body, method))
}

/// Returns such a method that may read long ranges.
fn reading_call<Q, F>(method: impl FnOnce(Arc<Api>, Q, Share) -> F + Send + 'static) -> Call
where
    Q: FromClient + Send + 'static,
    F: Future<Output = Result<Encoded, ApiError>> + Send + 'static,
{
    Box::new(move |router, head, body| {
        let share = router.share.clone();
        begin(router.api.clone(), head, body, |api, request| method(api, request, share))
    })
}

/// Decodes a request, and returns the future of its reply.
fn begin<Q, F>(
    api: Arc<Api>,
    head: CallHead,
    body: Bytes,
    method: impl FnOnce(Arc<Api>, Q) -> F + Send + 'static,
) -> BoxFuture<'static, Reply>
where
    Q: FromClient + Send + 'static,
    F: Future<Output = Result<Encoded, ApiError>> + Send + 'static,
{
    let mut answering = Answering::begin(&api.grpc, head.method);
    answering.received(body.len());
    let CallHead { method: position, metadata, open } = head;
    let (name, bytes_max, mut lasting) = (method_at(position).1, api.message_bytes_max, None);
    let request = api.admit(name, &metadata).and_then(|()| {
        lasting = api.admit_lasting(name, || body.len() + unpacked_bytes(&body, bytes_max))?;
        decode(body, &metadata.encoding, bytes_max)
    });
    let needs_leader = (metadata.requires_leader && open.is_none()).then(|| api.clone());
    Box::pin(async move {
        let _open = open;
        let answer = match request {
            Ok(request) => method(api, request).await.map_err(Status::from),
            Err(status) => Err(status),
        };
        answering.ended(answer.as_ref().map_or_else(Status::code, |_| Code::Ok));
        match answer {
            Ok(Encoded::Whole(message)) => {
                answering.sent(message.len());
                Ok(message)
            }
            Ok(Encoded::Parts { bytes, body }) => {
                answering.sent(bytes);
                Err(response(body))
            }
            Ok(Encoded::Stream(respond)) => {
                // The body keeps this future, and so the permit, until its end.
                let abort = abort(needs_leader).inspect(move |_| drop(lasting));
                Err(answering.stream(respond(abort.boxed())))
            }
            Err(status) => Err(status.into_http()),
        }
    })
}

/// Streams the database, as one of the long responses of the connection.
async fn snapshot(
    api: Arc<Api>,
    request: SnapshotRequest,
    share: Share,
) -> Result<Encoded, ApiError> {
    let place = share.place().await;
    Ok(Encoded::stream(api.snapshot(request).await?.inspect(move |_| {
        let _place = &place;
    })))
}

/// Returns the health of the whole server. As in etcd, a single service has no health.
async fn check_health(
    _: Arc<Api>,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, ApiError> {
    if !request.service.is_empty() {
        return Err(ApiError::Other(Code::NotFound, "unknown service"));
    }
    Ok(HealthCheckResponse { status: ServingStatus::Serving.into() })
}

/// Returns a stream that stays open, because the health never changes.
async fn watch_health(api: Arc<Api>, request: HealthCheckRequest) -> Result<Encoded, ApiError> {
    let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
    let health = check_health(api, request).await.unwrap_or(unknown);
    Ok(Encoded::subscription(stream::iter([Ok(health)]).chain(stream::pending())))
}
