//! The network of openraft's examples: one POST with JSON for each call, over HTTP/1.1.

use std::net::TcpListener;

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
use openraft::errors::RPCError;
use openraft::network::{NetAppend, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::frame::Frame;
use super::{Raft, Types, failed};
use crate::node::Outcome;
use crate::socket::{self, Connector};

pub(crate) const ABOUT: &str = "What the examples of openraft do: one POST with \
    serde_json for each call, on a kept connection, and the next append only after the answer. A value \
    is a JSON string. It does a little less than they do: it uses hyper's client without reqwest around \
    it, and hyper's server instead of the actix-web of the examples for 0.9. Its JSON has shorter keys, \
    and its calls have no timeout.";

const JSON: &str = "application/json";
const APPEND: &str = "/append";
pub(super) const VOTE: &str = "/vote";

pub(crate) struct Client {
    url: String,
    pool: legacy::Client<Connector, Full<Bytes>>,
}

impl Client {
    pub(super) fn new(url: String) -> Self {
        Self { url, pool: legacy::Client::builder(TokioExecutor::new()).build(Connector) }
    }

    pub(super) async fn post(&self, path: &str, frame: Frame) -> Outcome<Frame> {
        let request = Request::post(format!("{}{path}", self.url)).header(CONTENT_TYPE, JSON);
        let request = request.body(serde_json::to_vec(&frame)?.into())?;
        parse(self.pool.request(request).await?.into_body()).await
    }
}

impl NetAppend<Types> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let answer = self.post(APPEND, Frame::of_append(request)).await;
        Ok(answer.map_err(failed)?.result())
    }
}

pub(super) fn serve(raft: Raft, listener: TcpListener) -> Outcome<()> {
    let mut sockets = socket::accept(listener)?;
    tokio::spawn(async move {
        while let Some(Ok(socket)) = sockets.next().await {
            let raft = raft.clone();
            let service = service_fn(move |request| answer(raft.clone(), request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
        }
    });
    Ok(())
}

/// An error closes the connection.
async fn answer(raft: Raft, request: Request<Incoming>) -> Outcome<Response<Full<Bytes>>> {
    let is_vote = request.uri().path() == VOTE;
    let frame = parse(request.into_body()).await?;
    let answer = if is_vote {
        Frame::of_ballot(&raft.vote(frame.vote_request()).await?)
    } else {
        Frame::of_result(raft.append_entries(frame.append()).await?)
    };
    Ok(Response::builder().header(CONTENT_TYPE, JSON).body(serde_json::to_vec(&answer)?.into())?)
}

async fn parse(body: Incoming) -> Outcome<Frame> {
    Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
}
