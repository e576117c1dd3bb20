//! What etcd answers to plain HTTP requests on the client port.

use super::health;
use super::http1::respond;
use crate::service::{Dispatcher, MethodId};
use hyper::{Method, Request, Response, StatusCode};
use tonic::body::Body;

/// Answers a request that is not for gRPC.
pub(super) async fn answer(dispatcher: &Dispatcher, request: Request<()>) -> Response<Body> {
    let uri = request.uri();
    if request.method() != Method::GET {
        let advice = MethodId::of_route(uri.path()).map(MethodId::row).map(|method| {
            let (service, name) = (method.service, method.name);
            format!("This member has no JSON gateway. Call /{service}/{name} with gRPC.\n")
        });
        let text = format!("Method Not Allowed\n{}", advice.unwrap_or_default());
        return respond(StatusCode::METHOD_NOT_ALLOWED, "text/plain", text);
    }
    match uri.path() {
        "/version" => {
            respond(StatusCode::OK, "application/json", dispatcher.member.versions_json())
        }
        "/health" => health::health(dispatcher, uri).await,
        "/metrics" => match dispatcher.scrape() {
            Ok(text) => respond(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text),
            Err(error) => {
                respond(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", error.to_string())
            }
        },
        _ => health::probe(dispatcher, uri).await.unwrap_or_else(|| {
            respond(StatusCode::NOT_FOUND, "text/plain", "404 page not found\n".into())
        }),
    }
}
