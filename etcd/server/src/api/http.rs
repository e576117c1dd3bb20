//! What etcd answers to plain HTTP requests on the client port.

use super::{Api, ETCD_VERSION, health, metrics};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::json;
use std::sync::Arc;
use tonic::body::Body;

/// Answers a request that is not for gRPC.
pub(super) async fn answer(api: &Arc<Api>, request: &Request<()>) -> Response<Body> {
    if request.method() != Method::GET {
        let text = "Method Not Allowed\n".to_owned();
        return respond(StatusCode::METHOD_NOT_ALLOWED, "text/plain", text);
    }
    match request.uri().path() {
        "/version" => respond(StatusCode::OK, "application/json", version(api)),
        "/health" => health::health(api, request.uri()).await,
        "/metrics" => match metrics::text(api) {
            Ok(text) => respond(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text),
            Err(error) => {
                respond(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", error.to_string())
            }
        },
        _ => health::probe(api, request.uri()).await.unwrap_or_else(|| {
            respond(StatusCode::NOT_FOUND, "text/plain", "404 page not found\n".into())
        }),
    }
}

/// Returns the response to `GET /version`, for clients and members.
pub(super) fn version(api: &Api) -> String {
    let cluster = api.server.node.machine().cluster_version();
    let cluster = cluster.map_or_else(|| "not_decided".to_owned(), |version| version.to_string());
    json!({ "etcdserver": ETCD_VERSION, "etcdcluster": cluster, "storage": cluster }).to_string()
}

pub(crate) fn respond(status: StatusCode, kind: &'static str, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = status;
    let kind = hyper::header::HeaderValue::from_static(kind);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, kind);
    response
}
