//! What etcd answers to plain HTTP requests on the client port.

use super::accept::ConnectionInfo;
use super::access::Access;
use super::body::{Chunks, discard};
use super::gateway::{self, Gateway, Session};
use super::health;
use super::http1::respond;
use super::v2;
use crate::auth::Connection;
use crate::config::files_max;
use crate::member::Member;
use crate::service::Dispatcher;
use crate::service::v2::LastPassword;
use crate::state::ETCD_VERSION;
use hyper::body::Body as _;
use hyper::header::{ALLOW, CONTENT_LENGTH, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::json;
use std::sync::{Arc, OnceLock};
use tonic::body::Body;

const TEXT: &str = "text/plain; charset=utf-8";

/// What a port is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Serves {
    /// gRPC and HTTP.
    All,
    /// gRPC, because HTTP has its own port. The version, metrics and probes stay for older set-ups.
    Grpc,
    /// All of HTTP. gRPC stays for older set-ups, as long as the JSON gateway gives the same access.
    Http,
    /// Metrics and probes.
    Metrics,
}

/// What all connections of a member share.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) access: Access,
    /// `None` with `--enable-grpc-gateway=false`.
    pub(super) gateway: Option<Arc<Gateway>>,
    /// `None` without `--enable-v2`.
    pub(super) v2: Option<v2::Port>,
    /// Whether the common name of a certificate is the name of a user.
    pub(super) certificates_name_users: bool,
}

/// Answers the requests on one connection that are not for gRPC.
pub(super) struct Http {
    site: Arc<Site>,
    serves: Serves,
    pub(super) remote: ConnectionInfo,
    session: OnceLock<Arc<Session>>,
    last_password: LastPassword,
}

impl Http {
    pub(super) fn new(site: Arc<Site>, serves: Serves, remote: ConnectionInfo) -> Self {
        Self {
            site,
            serves,
            remote,
            session: OnceLock::new(),
            last_password: LastPassword::default(),
        }
    }

    pub(super) fn serves_grpc(&self) -> bool {
        match self.serves {
            Serves::All | Serves::Grpc => true,
            Serves::Http => self.site.gateway.is_some(),
            Serves::Metrics => false,
        }
    }

    /// Returns what the calls of the gateway on this connection share, once there was one.
    pub(super) fn gateway_connection(&self) -> Option<&Connection> {
        self.session.get().map(|session| &session.connection)
    }

    /// Returns whether this connection uses the gateway, and the gateway can begin no further call.
    pub(super) fn lacks_gateway_calls(&self) -> bool {
        self.session.get().is_some_and(|session| session.lacks_calls())
    }

    pub(super) async fn answer(self: Arc<Self>, request: Request<Chunks>) -> Response<Body> {
        let is_head = request.method() == Method::HEAD;
        let mut response = self.route(request).await;
        // Over HTTP/2, nothing else would drop the body.
        if is_head {
            let bytes = std::mem::take(response.body_mut()).size_hint().exact();
            response
                .headers_mut()
                .extend(bytes.filter(|it| *it > 0).map(|it| (CONTENT_LENGTH, it.into())));
        }
        response
    }

    async fn route(&self, request: Request<Chunks>) -> Response<Body> {
        let (head, body) = request.into_parts();
        if self.serves == Serves::Metrics {
            discard(&head.headers, body).await;
            return self.page(&head).await;
        }
        if let Some(refusal) = self.refusal(&head) {
            discard(&head.headers, body).await;
            return refusal;
        }
        let origin = self.site.access.allowed_origin(&head);
        let mut response = match self.gateway_for(&head) {
            _ if head.method == Method::OPTIONS => {
                discard(&head.headers, body).await;
                Response::new(Body::empty())
            }
            Some(gateway) => {
                let new = || Arc::new(Session::new(gateway.clone(), self.remote.address));
                let session = self.session.get_or_init(new).clone();
                Box::pin(gateway::answer(session, Request::from_parts(head, body))).await
            }
            None if head.uri.path().starts_with("/v2/") => {
                let port = self.site.v2.as_ref().filter(|_| self.serves != Serves::Grpc);
                let name = self.remote.common_name.as_deref();
                let name = name.filter(|_| self.site.certificates_name_users);
                Box::pin(v2::answer(port, head, body, name, &self.last_password)).await
            }
            None => {
                discard(&head.headers, body).await;
                self.page(&head).await
            }
        };
        self.site.access.add_cors_fields(origin, response.headers_mut());
        response
    }

    /// Serves the WebSocket, if the last request has turned the connection into one.
    pub(super) async fn finish(&self) {
        if let Some(call) = self.session.get().and_then(|session| session.replace_upgraded(None)) {
            call.await;
        }
    }

    fn gateway_for(&self, request: &Parts) -> Option<&Arc<Gateway>> {
        gateway::route(request.uri.path()).filter(|_| clean_target(request).is_none())?;
        self.site.gateway.as_ref().filter(|_| self.serves != Serves::Grpc)
    }

    fn refusal(&self, request: &Parts) -> Option<Response<Body>> {
        if !self.remote.is_tls {
            return self.site.access.check_host(request);
        }
        // The client would expect to be the user of its certificate. Clients of etcd know this text.
        let text = "CommonName of client sending a request against gateway will be ignored and not used as expected\n";
        let names_user = self.site.certificates_name_users
            && self.remote.common_name.as_ref().is_some_and(|name| !name.is_empty())
            && self.gateway_for(request).is_some()
            && self.site.dispatcher.member.cluster().auth.is_enabled;
        names_user.then(|| respond(StatusCode::BAD_REQUEST, TEXT, text.to_owned()))
    }

    /// Answers a request that is not for the gateway.
    async fn page(&self, request: &Parts) -> Response<Body> {
        let (dispatcher, uri) = (&self.site.dispatcher, &request.uri);
        let not_found =
            |advice| respond(StatusCode::NOT_FOUND, TEXT, format!("404 page not found\n{advice}"));
        if let Some(location) = clean_target(request) {
            let mut response = respond(StatusCode::TEMPORARY_REDIRECT, TEXT, String::new());
            response.headers_mut().insert(LOCATION, location);
            return response;
        }
        let is_get = request.method == Method::GET;
        let page = match uri.path() {
            path if gateway::route(path).is_some() => {
                return not_found(match self.site.gateway {
                    Some(_) => "This port has no JSON gateway. See --listen-client-http-urls.\n",
                    None => "The JSON gateway is off. See --enable-grpc-gateway.\n",
                });
            }
            "/version" if self.serves != Serves::Metrics => respond(
                StatusCode::OK,
                "application/json",
                dispatcher.member.versions(ETCD_VERSION).to_string(),
            ),
            "/debug/vars" if matches!(self.serves, Serves::All | Serves::Http) => {
                respond(StatusCode::OK, "application/json; charset=utf-8", vars(&dispatcher.member))
            }
            "/health" if is_get => {
                let (page, counters) =
                    (health::health(dispatcher, uri).await, &dispatcher.member.counters);
                if page.status().is_success() { &counters.healthy } else { &counters.unhealthy }
                    .inc();
                page
            }
            "/health" | "/livez" | "/readyz" if !is_get => return only_get(),
            // As in etcd, only this page takes any method.
            "/metrics" => {
                dispatcher.member.await_unlocked().await;
                return match dispatcher.scrape() {
                    Ok(text) => {
                        respond(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
                    }
                    Err(error) => {
                        respond(StatusCode::INTERNAL_SERVER_ERROR, TEXT, error.to_string())
                    }
                };
            }
            _ => match health::probe(dispatcher, uri).await {
                Some(page) => page,
                None => return not_found(""),
            },
        };
        if is_get { page } else { only_get() }
    }
}

impl Drop for Http {
    fn drop(&mut self) {
        // A call that never began would keep its session alive.
        drop(self.session.get().map(|session| session.replace_upgraded(None)));
    }
}

fn only_get() -> Response<Body> {
    let mut response =
        respond(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n".to_owned());
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}

/// Returns where etcd redirects a path such as `//health`. Tools send one if their endpoint ends with a slash.
fn clean_target(request: &Parts) -> Option<HeaderValue> {
    let (path, mut names) = (request.uri.path(), Vec::new());
    if !path.contains("//") && !path.contains("/.") {
        return None;
    }
    for name in path.strip_prefix('/')?.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    names.extend(path.ends_with('/').then_some(""));
    let clean = Some(format!("/{}", names.join("/"))).filter(|it| it != path)?;
    let query = request.uri.query().map(|it| format!("?{it}")).unwrap_or_default();
    // A browser would take `/\name` for another host.
    (clean.replace('\\', "%5C") + &query).try_into().ok()
}

/// Returns `/debug/vars`. etcd also shows its command line there, which may have a password.
fn vars(member: &Member) -> String {
    let status = member.shown_status();
    let raft = json!({
        "id": member.id.to_string(),
        "term": status.term,
        "commit": status.commit,
        "applied": status.applied,
        "lead": status.leader.map_or_else(|| "0".to_owned(), |id| id.to_string()),
        "raftState": format!("State{:?}", status.role),
    });
    format!("{:#}\n", json!({ "file_descriptor_limit": files_max(), "raft.status": raft }))
}
