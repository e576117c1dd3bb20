//! The networks that most services have: one call for each request, with tonic or with JSON over HTTP/1.1.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Mutex;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raftwire_embedded::Network;
use raftwire_embedded::tuned::tuned_endpoint;
use raftwire_services::grpc::{Format, Json, Postcard, call, reply};
use raftwire_services::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use crate::grpc;
use crate::node::Outcome;
use crate::socket::{self, Connector};

pub(super) const ABOUT_JSON: &str = "What the examples of openraft do: one POST with \
    serde_json for each call, on a kept connection, and the next append only after the answer. A value \
    is a JSON string. It does a little less than they do: it uses hyper's client without reqwest around \
    it, and hyper's server instead of the actix-web of the examples for 0.9. Its calls have no timeout. \
    For raft-rs, a call has all messages that wait for a node.";

pub(super) const ABOUT_TONIC: &str = "One unary call of gRPC for each request, on a kept channel, and \
    the next append only after the answer. A request is protobuf for openraft 0.10, and postcard for the \
    other libraries. For raft-rs, a call has all messages that wait for a node. Many groups share one \
    channel to each node.";

const JSON: &str = "application/json";

/// Returns a value in the format of a network.
pub(super) fn encode(network: Network, value: &impl Serialize) -> Outcome<Bytes> {
    if network == Network::Json { Json::encode(value) } else { Postcard::encode(value) }
}

pub(super) fn decode<T: DeserializeOwned>(network: Network, bytes: &[u8]) -> Outcome<T> {
    if network == Network::Json { Json::decode(bytes) } else { Postcard::decode(bytes) }
}

/// The channel that all groups of this process share, for each URL.
static CHANNELS: Mutex<BTreeMap<String, Channel>> = Mutex::new(BTreeMap::new());

pub(super) enum Client {
    /// The channel, and the group of the requests.
    Tonic(Channel, u32),
    Json(String, Box<legacy::Client<Connector, Full<Bytes>>>),
}

impl Client {
    pub(super) fn new(network: Network, url: &str) -> Outcome<Self> {
        if network == Network::Json {
            let pool = legacy::Client::builder(TokioExecutor::new()).build(Connector);
            return Ok(Self::Json(url.to_owned(), pool.into()));
        }
        Ok(Self::Tonic(tuned_endpoint(url)?.connect_with_connector_lazy(Connector), 0))
    }

    /// Returns a client of tonic for one of many groups.
    pub(super) fn in_group(url: &str, group: u32) -> Outcome<Self> {
        let endpoint = tuned_endpoint(url)?;
        let mut channels = lock(&CHANNELS);
        let channel = channels.entry(url.to_owned());
        let channel = channel.or_insert_with(|| endpoint.connect_with_connector_lazy(Connector));
        Ok(Self::Tonic(channel.clone(), group))
    }

    pub(super) const fn group(&self) -> u32 {
        if let Self::Tonic(_, group) = self { *group } else { 0 }
    }

    pub(super) const fn network(&self) -> Network {
        match self {
            Self::Tonic(..) => Network::UnaryTonic,
            Self::Json(..) => Network::Json,
        }
    }

    pub(super) async fn call(&self, request: Bytes) -> Outcome<Bytes> {
        match self {
            Self::Tonic(channel, _) => {
                let path = PathAndQuery::from_static(grpc::PATH);
                call(channel.clone(), path, tonic::Request::new(request)).await
            }
            Self::Json(url, pool) => {
                let request = Request::post(url).header(CONTENT_TYPE, JSON).body(request.into())?;
                Ok(pool.request(request).await?.into_body().collect().await?.to_bytes())
            }
        }
    }
}

/// Answers each call with `answer`. Over HTTP/1.1, an error closes the connection.
pub(super) fn serve<F, A>(network: Network, listener: TcpListener, answer: F) -> Outcome<()>
where
    F: Fn(Bytes) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Outcome<Bytes>> + Send + 'static,
{
    if network != Network::Json {
        return grpc::serve(listener, move |call| reply(call, answer.clone()));
    }
    let service = service_fn(move |request: Request<Incoming>| {
        let answer = answer.clone();
        async move {
            let request = request.into_body().collect().await?.to_bytes();
            let body = Full::new(answer(request).await?);
            Outcome::Ok(Response::builder().header(CONTENT_TYPE, JSON).body(body)?)
        }
    });
    let mut sockets = socket::accept(listener)?;
    tokio::spawn(async move {
        while let Some(Ok(socket)) = sockets.next().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(socket), service.clone()),
            );
        }
    });
    Ok(())
}
