//! Finds the method for a path.

use super::admission::ClientMetadata;
use super::grpc::{Encoded, PREFIX_BYTES, decode, response, server_stream, streams};
use super::metrics::Answering;
use super::{Api, ApiError, http};
use crate::messages::{HealthCheckRequest, HealthCheckResponse, ServingStatus};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use http_body_util::BodyExt;
use hyper::{Request, Response};
use prost::Message;
use raftwire_http2::{Field, Handler, RequestBody};
use std::future::ready;
use std::sync::Arc;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::body::Body;
use tonic::{Code, Status};

/// Answers the requests of clients that speak HTTP/2.
pub(super) struct Router(pub(super) Arc<Api>);

type Reply = raftwire_http2::Reply<Body>;

/// A call whose header fields have arrived.
pub(super) struct CallHead {
    /// A position in [`CALLS`].
    method: usize,
    metadata: ClientMetadata,
    open: TaskTrackerToken,
}

/// Calls a method with the body of a request.
type Call = Box<dyn FnOnce(Arc<Api>, CallHead, Bytes) -> BoxFuture<'static, Reply>>;

/// The service, the name, and the function.
type Method = (&'static str, &'static str, fn() -> Call);

/// The service, the name, the kind for the metrics, and the function.
type StreamMethod = (&'static str, &'static str, &'static str, AnswerStream);
type AnswerStream = fn(Arc<Api>, Request<Body>) -> BoxFuture<'static, Response<Body>>;

/// The methods with one request and one response.
#[rustfmt::skip]
pub(super) const CALLS: &[Method] = &[
    ("etcdserverpb.KV", "Range", || long_call(Api::encoded_range)),
    ("etcdserverpb.KV", "Put", || call(Api::put)),
    ("etcdserverpb.KV", "DeleteRange", || call(Api::delete_range)),
    ("etcdserverpb.KV", "Txn", || call(Api::txn)),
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

/// The methods with several requests or responses.
#[rustfmt::skip]
pub(super) const STREAMS: &[StreamMethod] = &[
    ("etcdserverpb.KV", "RangeStream", "server_stream", |api, it| server_stream(api, it, Api::range_stream)),
    ("etcdserverpb.Watch", "Watch", "bidi_stream", |api, it| streams(api, it, Api::watch)),
    ("etcdserverpb.Lease", "LeaseKeepAlive", "bidi_stream", |api, it| streams(api, it, Api::keep_leases_alive)),
    ("etcdserverpb.Maintenance", "Snapshot", "server_stream", |api, it| server_stream(api, it, Api::snapshot)),
    ("v3electionpb.Election", "Observe", "server_stream", |api, it| server_stream(api, it, Api::observe)),
    ("grpc.health.v1.Health", "Watch", "server_stream", |api, it| server_stream(api, it, watch_health)),
];

/// Returns the service and the name of the method that a path names.
fn split(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix('/')?.split_once('/')
}

impl Handler for Router {
    type Method = CallHead;
    type Body = Body;

    fn call_bytes_max(&self) -> usize {
        self.0.message_bytes_max.saturating_add(PREFIX_BYTES)
    }

    fn method(&self, path: &[u8], fields: &[Field]) -> Option<CallHead> {
        let (service, name) = split(std::str::from_utf8(path).ok()?)?;
        let method = CALLS.iter().position(|method| method.1 == name && method.0 == service)?;
        let metadata = ClientMetadata::new(fields.iter().map(|it| (&*it.name, &*it.value)));
        Some(CallHead { method, metadata, open: self.0.calls.token() })
    }

    fn call(&self, head: CallHead, body: Bytes) -> BoxFuture<'static, Reply> {
        let (_, _, call) = CALLS[head.method];
        call()(self.0.clone(), head, body)
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Body>> {
        let (api, request) = (self.0.clone(), request.map(Body::new));
        let path = request.uri().path();
        let stream = STREAMS.iter().position(|method| split(path) == Some((method.0, method.1)));
        if let Some(stream) = stream {
            let answering = Answering::begin(&api.grpc, CALLS.len() + stream);
            let (_, name, _, answer) = STREAMS[stream];
            if let Err(error) = api.admit(name, ClientMetadata::from_headers(request.headers())) {
                return Box::pin(ready(answering.stream(Status::from(error).into_http())));
            }
            return Box::pin(answer(api, request).map(|response| answering.stream(response)));
        }
        if is_grpc(&request) {
            let status = Status::unimplemented(format!("unknown method {path}"));
            return Box::pin(ready(status.into_http()));
        }
        Box::pin(async move {
            // A response before the end of the request would reset the stream.
            let (head, mut body) = request.into_parts();
            while let Some(Ok(_)) = body.frame().await {}
            http::answer(&api, &Request::from_parts(head, ())).await
        })
    }
}

fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get("content-type");
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Returns a method with one request and one response.
fn call<Q, A, F>(method: impl FnOnce(Arc<Api>, Q) -> F + Send + 'static) -> Call
where
    Q: Message + Default + Send + 'static,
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
    Q: Message + Default + Send + 'static,
    F: Future<Output = Result<Encoded, ApiError>> + Send + 'static,
{
    Box::new(move |api, head, body| {
        let mut answering = Answering::begin(&api.grpc, head.method);
        answering.received(body.len());
        let admitted = api.admit(CALLS[head.method].1, head.metadata).map_err(Status::from);
        let request = admitted.and_then(|()| decode(body, api.message_bytes_max));
        Box::pin(async move {
            let _open = head.open;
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
                Err(status) => Err(status.into_http()),
            }
        })
    })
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
async fn watch_health(
    api: Arc<Api>,
    request: HealthCheckRequest,
) -> Result<impl Stream<Item = Result<HealthCheckResponse, Status>> + Send, ApiError> {
    let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
    let health = check_health(api, request).await.unwrap_or(unknown);
    Ok(stream::iter([Ok(health)]).chain(stream::pending()))
}
