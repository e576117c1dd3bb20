//! The HTTP side of a connection that this member dialed.

use crate::http::{Body, HeadLimits, ResponseHead, Step};
use crate::transport::context::TaskContext;
use crate::transport::peer::Peer;
use crate::transport::socket::write_all;
use crate::transport::{BoxSocket, ConnectionError, PeerUrl};
use bytes::{Buf, BytesMut};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

/// How many interim responses are skipped, as in Go's client.
const INTERIM_MAX: u32 = 5;

/// How much of an error response's text is read.
const ERROR_TEXT_BYTES_MAX: usize = 1 << 10;

/// The first byte that a TLS server sends to a client without TLS.
const TLS_ALERT: u8 = 21;

/// A dialed connection.
pub(crate) struct HttpClient {
    pub(crate) socket: BoxSocket,
    /// Bytes that were received and not parsed.
    pub(crate) received: BytesMut,
}

impl HttpClient {
    /// Connects to `peer` at `url`.
    pub(crate) async fn dial<M: 'static>(
        context: &TaskContext<M>,
        peer: &Peer,
        url: &PeerUrl,
    ) -> Result<Self, ConnectionError> {
        context.check_dial(peer.id, url)?;
        let within = context.config.timeouts.connect;
        #[cfg(feature = "tls-no-provider")]
        let within = match context.config.tls.as_ref().filter(|_| url.is_tls()) {
            Some(tls) => within.saturating_add(tls.config().handshake_timeout),
            None => within,
        };
        let socket = timeout(within, context.dial.dial(url))
            .await
            .map_err(|_| ConnectionError::DialTimeout(within))?
            .map_err(ConnectionError::Dial)?;
        context.check_dialed(peer.id, url, &socket)?;
        if let Some(address) = (*socket).carrier().and_then(|socket| socket.peer_addr().ok()) {
            peer.urls().reached(address.ip());
        }
        Ok(Self { socket, received: BytesMut::with_capacity(1 << 10) })
    }

    /// Sends a request without a body, and returns the head of the response.
    pub(crate) async fn get(
        &mut self,
        request: &[u8],
        limits: &HeadLimits,
        within: Duration,
    ) -> Result<ResponseHead, ConnectionError> {
        let exchange = async {
            write_all(&mut self.socket, request).await.map_err(ConnectionError::Io)?;
            self.response(limits).await
        };
        timeout(within, exchange).await.map_err(|_| ConnectionError::DialTimeout(within))?
    }

    /// Parses the head of the next response. Returns `None` if it is not complete.
    pub(crate) fn parse_head(
        &self,
        limits: &HeadLimits,
    ) -> Result<Option<(ResponseHead, usize)>, ConnectionError> {
        ResponseHead::parse(&self.received, limits).map_err(|error| match self.received.first() {
            Some(&TLS_ALERT) => ConnectionError::NeedsTls,
            _ => ConnectionError::Head(error),
        })
    }

    /// Reads the head of the next response.
    pub(crate) async fn response(
        &mut self,
        limits: &HeadLimits,
    ) -> Result<ResponseHead, ConnectionError> {
        let mut interim = 0;
        loop {
            match self.parse_head(limits)? {
                // Interim responses, such as `100 Continue`, precede the real one.
                Some((head, len)) if head.is_interim() => {
                    self.received.advance(len);
                    interim += 1;
                    if interim > INTERIM_MAX {
                        return Err(ConnectionError::status(head.status, &[]));
                    }
                    continue;
                }
                Some((head, len)) => {
                    self.received.advance(len);
                    return Ok(head);
                }
                None => {}
            }
            let read = self.socket.read_buf(&mut self.received).await;
            if read.map_err(ConnectionError::Io)? == 0 {
                return Err(ConnectionError::HeadTruncated);
            }
        }
    }

    /// Reads the body of a response, or its first bytes if it is long. Returns what could be read.
    ///
    /// Also returns whether the body was read to its end, so that the connection can be used again.
    pub(crate) async fn text(&mut self, head: &ResponseHead, within: Duration) -> (Vec<u8>, bool) {
        let mut text = Vec::new();
        let Ok(mut body) = head.body("GET") else {
            return (text, false);
        };
        let reading = self.read_text(&mut body, &mut text);
        let _ = timeout(within, reading).await;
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
