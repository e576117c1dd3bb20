//! The HTTP side of an accepted connection, until a request opens a stream. Sans-IO.
//!
//! ```text
//! received ─▶ next ─▶ Read ──────▶ received ...
//!                  ├▶ Answered ──▶ next ...        the connection is kept alive
//!                  ├▶ Refused ───▶ next ...
//!                  ├▶ Close
//!                  ├▶ Receive ───▶ the caller reads the body and answers ──▶ next ...
//!                  └▶ OpenStream                    the rest of the connection is the stream
//! ```
//!
//! `route.rs` checks each request, and `connection.rs` has the socket.

use super::greeting::Greeter;
use super::route::{Endpoint, route};
use crate::MemberId;
use crate::http::{Body, HeadLimits, Headers, RequestHead};
use crate::transport::peer::contact::Membership;
use crate::transport::protocol::identity::{
    DUPLEX, Identity, KnownFrames, is_raftwire, names_duplex,
};
use crate::transport::protocol::reported_identity::ReportedIdentity;
use crate::transport::protocol::response::{HttpResponse, write_duplex_head, write_stream_head};
use crate::transport::protocol::stream_codec::StreamCodec;
use crate::transport::send::StreamFraming::{self, Chunked, DuplexAppends, UntilClose};
use bytes::{Buf, BytesMut};
use jiff::Timestamp;
use jiff::fmt::rfc2822;

/// Parses the requests of one connection and writes the responses.
#[derive(Debug)]
pub(super) struct HttpServer {
    limits: HeadLimits,
    /// Whether the embedder answers requests for other endpoints.
    serves_others: bool,
    /// Bytes that were received and not parsed.
    pub(super) unparsed: BytesMut,
    /// The length of the incomplete head when it was last parsed, or 0.
    incomplete: usize,
    greeter: Greeter,
    /// Whether raftwire has asked for the stream, and not etcd.
    pub(super) is_raftwire: bool,
    pub(super) known_frames: KnownFrames,
    /// The ids, the version and the dialect from the headers of the last refused request, for the log.
    pub(super) refused: ReportedIdentity,
}

/// What the caller does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Read more bytes.
    Read,
    /// The request was answered. Another one may follow.
    Answered,
    /// The same, and the client has proven the secret with it.
    #[cfg(feature = "secret")]
    Proven,
    /// The request was refused. Another one may follow.
    Refused(Refusal),
    /// Close the connection. The request was refused, or the client wants no other one.
    Close(Option<Refusal>),
    /// Read the body of the request, and answer it.
    Receive(Request),
    /// Write a stream on the rest of the connection.
    OpenStream { codec: StreamCodec, to: MemberId, framing: StreamFraming, is_compressed: bool },
}

/// The status and the text of an error response, for [`Event::Refused`](crate::transport::Event::Refused).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) status: u16,
    pub(super) text: String,
}

/// A request that passed all checks of its head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) endpoint: Endpoint,
    pub(super) head: RequestHead,
    pub(super) body: Body,
}

impl Request {
    /// Whether the client waits for an interim response before it sends the body.
    pub(super) fn expects_continue(&self) -> bool {
        let expects = self.head.headers.get("Expect");
        expects.is_some_and(|value| value.eq_ignore_ascii_case(b"100-continue"))
            && self.head.minor_version > 0
            && !self.body.is_over()
    }

    /// Whether another request may follow on the connection.
    pub(super) fn can_follow(&self) -> bool {
        can_follow(&self.head, &self.body)
    }
}

/// Whether another request may follow a request with this head, once `body` was read so far.
///
/// A client that uses HTTP/1.0 would need a `Connection: keep-alive` in the response. No member is such a client.
fn can_follow(head: &RequestHead, body: &Body) -> bool {
    body.is_over() && head.minor_version > 0 && head.keeps_alive()
}

impl HttpServer {
    pub(super) fn new(limits: HeadLimits, serves_others: bool) -> Self {
        Self {
            limits,
            serves_others,
            unparsed: BytesMut::new(),
            incomplete: 0,
            greeter: Greeter::default(),
            is_raftwire: false,
            known_frames: KnownFrames::default(),
            refused: ReportedIdentity::default(),
        }
    }

    /// Parses the next request if its head is complete. Appends the response to `out`, unless the step is
    /// `Receive`.
    pub(super) fn next(
        &mut self,
        identity: &Identity,
        membership: impl FnOnce(MemberId, &Headers) -> Membership,
        now: impl FnOnce() -> Timestamp,
        out: &mut Vec<u8>,
    ) -> Step {
        if !self.may_be_complete() {
            return Step::Read;
        }
        let Some(parsed) = RequestHead::parse(&self.unparsed, &self.limits).transpose() else {
            self.incomplete = self.unparsed.len();
            return Step::Read;
        };
        self.incomplete = 0;
        let checked = parsed.and_then(|(head, len)| {
            let body = head.body()?;
            Ok((head, len, body))
        });
        let (head, len, body) = match checked {
            Ok(checked) => checked,
            Err(error) => {
                let response = HttpResponse::error(400, &error.to_string());
                response.write(&http_date(now()), false, true, out);
                self.refused = ReportedIdentity::default();
                return Step::Close(Some(Refusal::of(&response)));
            }
        };
        self.unparsed.advance(len);
        let (is_head, is_chunked) = (head.method == "HEAD", head.minor_version > 0);
        // The body of a refused request is not read, so the connection is closed.
        let closes = !can_follow(&head, &body);
        if let Some((response, step)) = self.greeter.answer(&head, identity) {
            let step = match step {
                Step::Close(_) => step,
                _ if !closes => step,
                Step::Refused(refusal) => Step::Close(Some(refusal)),
                _ => Step::Close(None),
            };
            self.refused = ReportedIdentity::of_request(&head.headers);
            response.write(&http_date(now()), is_head, matches!(step, Step::Close(_)), out);
            return step;
        }
        let mut refuse = |response: HttpResponse, now: Timestamp, closes: bool| {
            response.write(&http_date(now), is_head, closes, out);
            self.refused = ReportedIdentity::of_request(&head.headers);
            let refusal = Refusal::of(&response);
            if closes { Step::Close(Some(refusal)) } else { Step::Refused(refusal) }
        };
        let is_compressed = is_chunked && identity.compresses_with(&head.headers);
        match route(&head, identity, membership) {
            Err(response) => refuse(response, now(), closes),
            Ok(Endpoint::Other) if !self.serves_others => {
                refuse(HttpResponse::not_found(), now(), closes)
            }
            Ok(Endpoint::Probe) => {
                let now = now();
                let mut response =
                    HttpResponse::new(200, format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n"));
                if identity.is_duplex && is_raftwire(&head.headers) {
                    response = response.with(DUPLEX, "1");
                }
                response =
                    response.with_compression(identity.compresses && is_raftwire(&head.headers));
                response.write(&http_date(now), is_head, closes, out);
                if closes { Step::Close(None) } else { Step::Answered }
            }
            Ok(Endpoint::Stream { .. }) if !body.is_over() || !self.unparsed.is_empty() => {
                refuse(HttpResponse::error(400, "unexpected bytes after the request"), now(), true)
            }
            Ok(Endpoint::Stream { codec, from })
                if identity.wants_duplex(codec) && names_duplex(&head.headers) && !closes =>
            {
                write_duplex_head(identity, is_compressed, out);
                Step::OpenStream { codec, to: from, framing: DuplexAppends, is_compressed }
            }
            Ok(Endpoint::Stream { codec, from }) => {
                let closes = !head.keeps_alive();
                self.is_raftwire = is_raftwire(&head.headers);
                self.known_frames = KnownFrames::of(&head.headers);
                write_stream_head(
                    identity,
                    &http_date(now()),
                    self.is_raftwire,
                    is_compressed,
                    is_chunked,
                    closes,
                    out,
                );
                let framing = if is_chunked { Chunked } else { UntilClose };
                Step::OpenStream { codec, to: from, framing, is_compressed }
            }
            Ok(endpoint) => Step::Receive(Request { endpoint, head, body }),
        }
    }

    /// Parses an incomplete head once more, to find the fault in it.
    pub(super) fn parse_again(&mut self) {
        self.incomplete = 0;
    }

    /// Whether to parse the head again: a line may be complete now, or the head has twice the length.
    ///
    /// If the server parsed the head again after each byte, a slow client could use much of its time.
    fn may_be_complete(&self) -> bool {
        let (now, before) = (self.unparsed.len(), self.incomplete.min(self.unparsed.len()));
        now >= self.limits.bytes_max
            || now >= 2 * before
            || self.unparsed.get(before..).is_some_and(|new| new.contains(&b'\n'))
    }
}

impl Refusal {
    pub(super) fn of(response: &HttpResponse) -> Self {
        let text = String::from_utf8_lossy(&response.body).into_owned();
        Self { status: response.status, text }
    }
}

/// Returns the value of a `Date` header.
pub(super) fn http_date(now: Timestamp) -> String {
    // This fails only for years with more than four digits.
    rfc2822::DateTimePrinter::new().timestamp_to_rfc9110_string(&now).unwrap_or_default()
}

#[cfg(test)]
mod tests;
