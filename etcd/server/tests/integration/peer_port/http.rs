//! A client of the peer port.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use raftwire_memberkit::{Site, wait};
use std::collections::BTreeMap;
use tokio::net::TcpStream;

#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    /// The method and the path.
    pub(super) line: String,
    headers: BTreeMap<&'static str, String>,
    body: Bytes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    /// 0 if the member closes the connection without a response.
    pub(super) status: u16,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Bytes,
}

pub(super) fn request(line: impl Into<String>) -> Request {
    Request { line: line.into(), ..Request::default() }
}

impl Request {
    pub(super) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.insert(name, value.into());
        self
    }

    pub(super) fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Adds the headers that the raft transport of `from` sends.
    pub(super) fn of_member(self, cluster: u64, from: u64, to: u64) -> Self {
        self.with("X-Etcd-Cluster-ID", format!("{cluster:x}"))
            .with("X-Server-From", format!("{from:x}"))
            .with("X-Raft-To", format!("{to:x}"))
            .with("X-Server-Version", "3.7.0")
            .with("X-Min-Cluster-Version", "3.0.0")
    }

    pub(super) fn send(&self, to: &Site) -> Response {
        wait(async { self.send_on(connect(to).await).await })
    }

    pub(super) async fn send_on(&self, mut connection: SendRequest<Full<Bytes>>) -> Response {
        let (method, path) = self.line.split_once(' ').unwrap();
        let mut request = hyper::Request::builder().method(method).uri(path).header("Host", "a");
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request = request.body(Full::new(self.body.clone())).unwrap();
        let Ok(response) = connection.send_request(request).await else {
            return Response::default();
        };
        let (head, mut rest) = response.into_parts();
        let (status, mut body) = (head.status.as_u16(), Vec::new());
        // A stream has no end. And etcd breaks off some errors after their text.
        let is_stream = status == 200 && path.starts_with("/raft/stream/");
        while !is_stream && let Some(Ok(frame)) = rest.frame().await {
            body.extend(frame.into_data().unwrap());
        }
        let headers = head.headers.iter();
        let headers = headers.map(|(name, it)| (name.to_string(), it.to_str().unwrap().to_owned()));
        Response { status, headers: headers.collect(), body: body.into() }
    }
}

pub(super) async fn connect(to: &Site) -> SendRequest<Full<Bytes>> {
    let socket = TcpStream::connect(&to.peer_address).await.unwrap();
    let (connection, task) = handshake(TokioIo::new(socket)).await.unwrap();
    tokio::spawn(task);
    connection
}
