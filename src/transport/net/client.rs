//! The HTTP side of a connection that this member dialed.
//!
//! `protocol/request.rs` builds the requests and interprets the responses. `proxy` chooses the way to the peer.

use super::names::HostName;
use super::socket::write_all;
use crate::http::{Body, HeadLimits, ResponseHead, Step};
use crate::transport::net::proxy::Via;
use crate::transport::protocol::identity::{CLUSTER_ID, GREETING};
use crate::transport::protocol::reported_identity::ReportedIdentity;
use crate::transport::protocol::snapshot_part::SNAPSHOT;
use crate::transport::{BoxSocket, ConnectionError, lock};
use bytes::{Buf, BytesMut};
use std::borrow::Cow;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

/// How many interim responses are skipped, as in Go's client.
const INTERIM_MAX: u32 = 5;

/// How much of an error response's text is read. etcd's errors have one line, but a proxy may send a whole page.
const ERROR_TEXT_BYTES_MAX: usize = 1 << 10;

/// How a TLS server begins its answer to a client without TLS: an alert, a version, and the length 2.
const TLS_ALERT: [RangeInclusive<u8>; 5] = [21..=21, 3..=3, 0..=4, 0..=0, 2..=2];

/// A dialed connection.
pub(crate) struct HttpClient {
    pub(crate) socket: BoxSocket,
    /// Bytes that were received and not parsed.
    pub(crate) received: BytesMut,
    limits: HeadLimits,
    /// How long the server may take for a head, or for the text of an error.
    timeout: Duration,
    /// The proxy, if the connection has one.
    pub(crate) via: Option<Via>,
    /// The host name, and the address of it that was dialed.
    pub(crate) place: Option<(HostName, SocketAddr)>,
    /// The header line that each request needs after the proof of a secret.
    pub(crate) session: Option<String>,
    /// The client stores here how the server identifies itself in a greeting, or in a response with status 412.
    pub(crate) reported: Option<Arc<Mutex<ReportedIdentity>>>,
}

impl HttpClient {
    pub(crate) fn new(socket: BoxSocket, limits: HeadLimits, timeout: Duration) -> Self {
        Self {
            socket,
            received: BytesMut::with_capacity(1 << 10),
            limits,
            timeout,
            via: None,
            place: None,
            session: None,
            reported: None,
        }
    }

    /// Returns the proxy if it reads the requests on this connection.
    pub(crate) fn forwarder(&self) -> Option<&Via> {
        self.via.as_ref().filter(|via| via.forwards())
    }

    /// Reports that the peer has not answered on this connection.
    pub(crate) fn failed(&self) {
        self.shun_address(false);
    }

    pub(crate) fn shun_address(&self, is_wrong: bool) {
        self.place.iter().for_each(|(name, address)| name.failed(*address, is_wrong));
    }

    /// Returns the head of a request as this connection needs it.
    pub(crate) fn addressed<'a>(&self, head: &'a [u8]) -> Cow<'a, [u8]> {
        if let Some(session) = &self.session {
            let line_end = head.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            let (line, headers) = head.split_at(line_end);
            return [line, session.as_bytes(), headers].concat().into();
        }
        self.forwarder().map_or(Cow::Borrowed(head), |via| via.forwarded(head).into())
    }

    /// Sends a request without a body, and returns the head of the response.
    pub(crate) async fn get(&mut self, request: &[u8]) -> Result<ResponseHead, ConnectionError> {
        let (request, within) = (self.addressed(request), self.timeout);
        let exchange = async {
            write_all(&mut self.socket, &request).await.map_err(ConnectionError::Io)?;
            self.response().await
        };
        let response =
            timeout(within, exchange).await.unwrap_or(Err(ConnectionError::DialTimeout(within)));
        response.inspect_err(|_| self.failed())
    }

    /// Takes the head of the next response from the received bytes. Returns `None` if it is not complete.
    pub(crate) fn take_head(&mut self) -> Result<Option<ResponseHead>, ConnectionError> {
        if self.received.iter().zip(TLS_ALERT).all(|(byte, range)| range.contains(byte)) {
            let is_whole = self.received.len() >= TLS_ALERT.len();
            return if is_whole { Err(ConnectionError::NeedsTls) } else { Ok(None) };
        }
        let parsed = ResponseHead::parse(&self.received, &self.limits)?;
        if let (Some((head, _)), Some(reported)) = (&parsed, &self.reported)
            && (head.status == 412 || head.headers.get(GREETING).is_some())
        {
            *lock(reported) = ReportedIdentity::of_response(&head.headers);
        }
        // The name may have an address of another member or cluster.
        if parsed.as_ref().is_some_and(|(head, _)| head.status == 412) {
            self.shun_address(true);
        }
        // Each refusal by a peer has one of these headers. etcd sends neither for an unknown path.
        if let Some((head, _)) = &parsed
            && head.status >= 300
            && [CLUSTER_ID, SNAPSHOT].iter().all(|name| head.headers.get(name).is_none())
        {
            match self.forwarder() {
                Some(via) => return Err(ConnectionError::Dial(via.refusal(head.status))),
                None if head.status != 404 => self.failed(),
                None => {}
            }
        }
        let Some((head, len)) = parsed else { return Ok(None) };
        self.received.advance(len);
        Ok(Some(head))
    }

    /// Reads more bytes of a response.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        let read = ready!(pin!(self.socket.read_buf(&mut self.received)).poll(cx));
        Poll::Ready((read.map_err(ConnectionError::Io)? > 0).ok_or(ConnectionError::HeadTruncated))
    }

    /// Reads the head of the next response.
    pub(crate) async fn response(&mut self) -> Result<ResponseHead, ConnectionError> {
        let mut interim = 0;
        loop {
            match self.take_head()? {
                Some(head) if !head.is_interim() => return Ok(head),
                // Interim responses, such as `100 Continue`, precede the real one.
                Some(_) if interim < INTERIM_MAX => interim += 1,
                Some(head) => return Err(ConnectionError::status(head.status, &[])),
                None => poll_fn(|cx| self.poll_receive(cx)).await?,
            }
        }
    }

    /// Reads the body of a response, or its first bytes if it is long. Returns what could be read.
    ///
    /// Also returns whether the body was read to its end, so that the connection can be used again.
    pub(crate) async fn text(&mut self, head: &ResponseHead) -> (Vec<u8>, bool) {
        let mut text = Vec::new();
        let Ok(mut body) = head.body("GET") else {
            return (text, false);
        };
        let _ = timeout(self.timeout, self.read_text(&mut body, &mut text)).await;
        // The last read may have gone past the limit.
        text.truncate(ERROR_TEXT_BYTES_MAX);
        (text, body.is_over())
    }

    async fn read_text(&mut self, body: &mut Body, text: &mut Vec<u8>) {
        while text.len() < ERROR_TEXT_BYTES_MAX {
            match body.step(&self.received) {
                Ok(Some(Step::Framing(len))) => self.received.advance(len),
                Ok(Some(Step::Payload(len))) => text.extend(self.received.split_to(len)),
                Ok(None) => match self.socket.read_buf(&mut self.received).await {
                    Ok(1..) => {}
                    _ => return,
                },
                _ => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn cuts_a_long_error_text_at_the_limit_however_it_arrives() {
        let head = b"HTTP/1.1 412 x\r\nContent-Length: 3000\r\n\r\n";
        let (head, _) = ResponseHead::parse(head, &HeadLimits::default()).unwrap().unwrap();
        let body = [b'x'; 3000];
        for arrived in [0, 1000, 1025, 3000] {
            let (socket, mut server) = tokio::io::duplex(body.len());
            let mut client =
                HttpClient::new(Box::new(socket), HeadLimits::default(), Duration::from_secs(60));
            client.received.extend_from_slice(&body[..arrived]);
            server.write_all(&body[arrived..]).await.unwrap();
            let (text, _) = client.text(&head).await;
            assert_eq!(text.len(), ERROR_TEXT_BYTES_MAX, "{arrived}");
        }
    }
}
