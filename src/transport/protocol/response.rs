//! Responses, written as Go's HTTP server writes them.
//!
//! `accept` chooses the response, and sends it.

use super::identity::{
    CALL_BYTES_MAX, CALLS_PROTOCOL, CLUSTER_ID, COMPRESSION, DIALECT, DUPLEX_PROTOCOL, Identity,
    PEER_URLS, PUSH_PROTOCOL, SERVER_VERSION, ZSTD,
};
use crate::http::Headers;
use bytes::Bytes;
use std::fmt::Write;

const TEXT: &str = "text/plain; charset=utf-8";

/// A response to a request on the peer port.
///
/// The transport adds `Date`, `Content-Length` and, if there is none, a `Content-Type` of plain text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "a response has no more parts")]
pub struct HttpResponse {
    /// The status, such as 200.
    pub status: u16,
    /// More headers. They are sent in alphabetical order, as Go does.
    pub headers: Headers,
    /// The body. A response with status 204 has none.
    pub body: Bytes,
}

impl HttpResponse {
    /// Creates a response without headers.
    #[must_use]
    pub fn new(status: u16, body: impl Into<Bytes>) -> Self {
        Self { status, headers: Headers::new(), body: body.into() }
    }

    /// Creates an error response with a line of text, as Go's `http.Error` does.
    #[must_use]
    pub fn error(status: u16, text: &str) -> Self {
        Self::new(status, format!("{text}\n"))
            .with("Content-Type", TEXT)
            .with("X-Content-Type-Options", "nosniff")
    }

    /// Adds a header. A header with an invalid name or value is left out.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        let _ = self.headers.insert(name, value);
        self
    }

    pub(crate) fn not_found() -> Self {
        Self::error(404, "404 page not found")
    }

    pub(crate) fn with_cluster(self, identity: &Identity) -> Self {
        self.with(CLUSTER_ID, &identity.cluster_text)
    }

    pub(crate) fn with_process(self, identity: &Identity) -> Self {
        identity
            .process_and_frame_headers()
            .fold(self, |response, (name, value)| response.with(name, value))
    }

    pub(crate) fn with_version(self, identity: &Identity) -> Self {
        self.with(SERVER_VERSION, &identity.version_text)
    }

    /// Offers compression, if `is_offered`.
    pub(crate) fn with_compression(self, is_offered: bool) -> Self {
        if is_offered { self.with(COMPRESSION, ZSTD) } else { self }
    }

    /// Appends the response to `out`.
    ///
    /// The response to a `HEAD` request has no body. `closes` announces that the connection will be closed.
    pub(crate) fn write(&self, date: &str, is_head: bool, closes: bool, out: &mut Vec<u8>) {
        let mut head = format!("HTTP/1.1 {} {}\r\n", self.status, reason(self.status)).into_bytes();
        let mut line = |name: &str, value: &[u8]| {
            for part in [name.as_bytes(), b": ", value, b"\r\n"] {
                head.extend_from_slice(part);
            }
        };
        let mut headers: Vec<_> = self.headers.iter().collect();
        headers.sort_by_key(|header| header.0);
        for (name, value) in headers {
            line(name, value);
        }
        line("Date", date.as_bytes());
        if self.status != 204 {
            line("Content-Length", self.body.len().to_string().as_bytes());
            if self.headers.get("Content-Type").is_none() && !self.body.is_empty() {
                line("Content-Type", TEXT.as_bytes());
            }
        }
        if closes {
            line("Connection", b"close");
        }
        out.extend_from_slice(&head);
        out.extend_from_slice(b"\r\n");
        if !is_head && self.status != 204 {
            out.extend_from_slice(&self.body);
        }
    }
}

/// Returns the reason phrase of a status that etcd uses.
const fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        202 => "Accepted",
        204 => "No Content",
        301 => "Moved Permanently",
        307 => "Temporary Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        410 => "Gone",
        411 => "Length Required",
        412 => "Precondition Failed",
        413 => "Request Entity Too Large",
        422 => "Unprocessable Entity",
        500 => "Internal Server Error",
        503 => "Service Unavailable",
        _ => "",
    }
}

/// Writes the response that opens a connection for calls.
pub(crate) fn write_calls_head(identity: &Identity, bytes_max: usize, out: &mut Vec<u8>) {
    write_upgrade(identity, CALLS_PROTOCOL, &format!("{CALL_BYTES_MAX}: {bytes_max}\r\n"), out);
}

/// Writes the response that accepts a pushed stream.
pub(crate) fn write_push_head(identity: &Identity, out: &mut Vec<u8>) {
    write_upgrade(identity, PUSH_PROTOCOL, "", out);
}

fn write_upgrade(identity: &Identity, protocol: &str, lines: &str, out: &mut Vec<u8>) {
    let mut head = format!(
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: {protocol}\r\n{lines}"
    );
    write_process(identity, &mut head);
    head.push_str("\r\n");
    out.extend_from_slice(head.as_bytes());
}

fn write_process(identity: &Identity, head: &mut String) {
    for (name, value) in identity.process_and_frame_headers() {
        let _ = write!(head, "{name}: {value}\r\n");
    }
}

/// Writes the response that opens a `msgapp` stream whose connection also carries the answers.
pub(crate) fn write_duplex_head(identity: &Identity, is_compressed: bool, out: &mut Vec<u8>) {
    let mut head = format!(
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: {DUPLEX_PROTOCOL}\r\n\
         {CLUSTER_ID}: {}\r\n{SERVER_VERSION}: {}\r\n",
        identity.cluster_text, identity.version_text
    );
    write_additions(identity, true, is_compressed, &mut head);
    head.push_str("\r\n");
    out.extend_from_slice(head.as_bytes());
}

/// Writes the head of the response that opens a stream. A response to HTTP/1.0 is not chunked.
pub(crate) fn write_stream_head(
    identity: &Identity,
    date: &str,
    names_urls: bool,
    is_compressed: bool,
    is_chunked: bool,
    closes: bool,
    out: &mut Vec<u8>,
) {
    let minor = u8::from(is_chunked);
    let mut head = format!(
        "HTTP/1.{minor} 200 OK\r\n{CLUSTER_ID}: {}\r\n{SERVER_VERSION}: {}\r\nDate: {date}\r\n",
        identity.cluster_text, identity.version_text
    );
    write_additions(identity, names_urls, is_compressed, &mut head);
    if is_chunked {
        if closes {
            head.push_str("Connection: close\r\n");
        }
        head.push_str("Transfer-Encoding: chunked\r\n");
    }
    head.push_str("\r\n");
    out.extend_from_slice(head.as_bytes());
}

/// Writes the headers of a stream that etcd does not have.
fn write_additions(identity: &Identity, names_urls: bool, is_compressed: bool, head: &mut String) {
    if is_compressed {
        let _ = write!(head, "{COMPRESSION}: {ZSTD}\r\n");
    }
    if let Some(dialect) = identity.dialect {
        let _ = write!(head, "{DIALECT}: {dialect}\r\n");
    }
    write_process(identity, head);
    if names_urls && !identity.urls_text.is_empty() {
        let _ = write!(head, "{PEER_URLS}: {}\r\n", identity.urls_text);
    }
}
