//! A client of plain HTTP.

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use raftwire_memberkit::{Site, soon};
use serde_json::Value;
use std::convert::Infallible;
use std::io::BufRead;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::body::Body;

pub(crate) type Fields<'a> = &'a [(&'a str, &'a str)];

/// Makes a connection for each request.
#[derive(Clone, Debug)]
pub(crate) struct Web {
    pub(crate) address: String,
    pub(crate) is_http2: bool,
}

/// Starts the only member of a cluster. Returns a client for HTTP/1.1 and one for HTTP/2.
pub(crate) fn start(flags: &[&str]) -> (Site, [Web; 2]) {
    let site = Site::alone(flags);
    let webs = [false, true].map(|is_http2| Web { is_http2, ..Web::of(&site) });
    (site, webs)
}

impl Web {
    /// Returns a client of HTTP/1.1.
    pub(crate) fn of(site: &Site) -> Self {
        Self { address: site.client_address.clone(), is_http2: false }
    }

    pub(crate) async fn send(
        &self,
        line: &str,
        fields: Fields<'_>,
        body: Body,
    ) -> Response<Incoming> {
        let (method, path) = line.split_once(' ').unwrap();
        let host = fields.iter().find(|it| it.0 == "host").map_or(&*self.address, |it| it.1);
        let mut request = match self.is_http2 {
            true => Request::builder().uri(format!("http://{host}{path}")),
            false => Request::builder().uri(path).header("host", host),
        };
        for (name, value) in fields.iter().filter(|it| it.0 != "host") {
            request = request.header(*name, *value);
        }
        let request = request.method(method).body(body).unwrap();
        let socket = TokioIo::new(TcpStream::connect(&self.address).await.unwrap());
        if self.is_http2 {
            let (mut sender, connection) =
                http2::handshake(TokioExecutor::new(), socket).await.unwrap();
            tokio::spawn(connection);
            return sender.send_request(request).await.unwrap();
        }
        let (mut sender, connection) = http1::handshake(socket).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        sender.send_request(request).await.unwrap()
    }

    /// Sends a request such as `GET /metrics`, and returns the whole response.
    pub(crate) fn ask(&self, line: &str, fields: Fields<'_>, body: &str) -> Response<String> {
        soon(async {
            let body = Body::new(Full::new(Bytes::from(body.to_owned())));
            let (head, body) = self.send(line, fields, body).await.into_parts();
            let text = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
            Response::from_parts(head, text)
        })
    }

    /// Calls a method, and returns the status and the response.
    pub(crate) fn post(&self, route: &str, body: &str) -> (u16, Value) {
        let response = self.ask(&format!("POST /v3/{route}"), &[], body);
        let json = response.body().parse().unwrap_or_else(|_| panic!("{route}: {response:?}"));
        (response.status().as_u16(), json)
    }

    /// Opens a stream, and waits for the head of the response. The body goes on while the sender lives.
    pub(crate) fn open(
        &self,
        route: &str,
        first: &str,
    ) -> (UnboundedSender<String>, impl Iterator<Item = Value> + use<>) {
        let (sender, mut chunks) = unbounded_channel::<String>();
        sender.send(first.to_owned()).unwrap();
        let frame = |chunk| Ok::<_, Infallible>(Frame::data(Bytes::from(chunk)));
        let frames = stream::poll_fn(move |cx| chunks.poll_recv(cx).map(|it| it.map(frame)));
        let line = format!("POST /v3/{route}");
        let response = soon(self.send(&line, &[], Body::new(StreamBody::new(frames))));
        assert_eq!(response.status(), 200);
        (sender, Lines { response, text: Vec::new() }.map(|line| line.parse().unwrap()))
    }

    /// Sends a GET, and waits for the head of the response.
    pub(crate) fn watch(&self, target: &str) -> Lines {
        let response = soon(self.send(&format!("GET {target}"), &[], Body::empty()));
        Lines { response, text: Vec::new() }
    }
}

/// The lines of a response, each with its line break.
pub(crate) struct Lines {
    pub(crate) response: Response<Incoming>,
    text: Vec<u8>,
}

impl Iterator for Lines {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        // A search from the beginning after each chunk would be slow for a long line.
        let mut has_line = self.text.contains(&b'\n');
        while !has_line {
            let chunk = soon(self.response.body_mut().frame())?.unwrap().into_data().unwrap();
            has_line = chunk.contains(&b'\n');
            self.text.extend_from_slice(&chunk);
        }
        let mut line = String::new();
        let length = self.text.as_slice().read_line(&mut line).unwrap();
        self.text.drain(..length);
        Some(line)
    }
}
