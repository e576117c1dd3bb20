//! Reads the body of a request.
//!
//! `crate::http` parses the framing. This file adds the socket and the timeout.

use crate::http::{Body, Step};
use crate::transport::net::progress_reports::{Flow, PeerProgress};
use crate::transport::{BoxSocket, ConnectionError};
use bytes::{Buf, Bytes, BytesMut};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout};

/// How much is read at once.
const READ_BYTES: usize = 64 << 10;

/// How much of a body must arrive in the time of its timeout, on average.
///
/// A client that sends a byte now and then would otherwise hold memory, or the place of a snapshot, for years.
pub(crate) const BYTES_PER_TIMEOUT_MIN: u32 = 64 << 10;

/// How much longer the server waits for the rest of a body.
///
/// Waiting uses the time up, and received bytes restore it.
#[derive(Debug)]
pub(crate) struct BodyTimeout {
    pub(crate) timeout: Duration,
    left: Duration,
    /// Set if the sender is to learn that its posted message arrives.
    pub(crate) progress: Option<Arc<PeerProgress>>,
}

impl BodyTimeout {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, left: timeout, progress: None }
    }

    async fn read(
        &mut self,
        socket: &mut BoxSocket,
        unparsed: &mut BytesMut,
    ) -> Result<usize, ConnectionError> {
        let start = Instant::now();
        let read = timeout(self.left, socket.read_buf(unparsed)).await;
        let read = read.map_err(|_| ConnectionError::SlowBody(self.timeout))?;
        let bytes = read.map_err(ConnectionError::Io)?;
        self.progress.as_ref().inspect(|it| it.read(Flow::Posted, bytes));
        let counted = u32::try_from(bytes).unwrap_or(u32::MAX).min(BYTES_PER_TIMEOUT_MIN);
        let restored = self.timeout * counted / BYTES_PER_TIMEOUT_MIN;
        self.left = (self.left.saturating_sub(start.elapsed()) + restored).min(self.timeout);
        Ok(bytes)
    }
}

/// Reads the body of the current request of a connection.
pub(crate) struct SocketBody<'a> {
    pub(crate) socket: &'a mut BoxSocket,
    /// Bytes that were received and not parsed.
    pub(crate) unparsed: &'a mut BytesMut,
    pub(crate) body: &'a mut Body,
    pub(crate) timeout: &'a mut BodyTimeout,
}

impl SocketBody<'_> {
    /// Returns the next piece of the body, or `None` at its end.
    pub(crate) async fn next(&mut self) -> Result<Option<BytesMut>, ConnectionError> {
        loop {
            match self.body.step(self.unparsed)? {
                Some(Step::Framing(len)) => self.unparsed.advance(len),
                Some(Step::Payload(len)) => return Ok(Some(self.unparsed.split_to(len))),
                Some(Step::End) => return Ok(None),
                None => {
                    let left = self.body.bytes_left().and_then(|left| usize::try_from(left).ok());
                    // If the rest of the body fits, do not move to a new buffer.
                    if left.is_none_or(|left| left > self.unparsed.capacity() - self.unparsed.len())
                    {
                        self.unparsed.reserve(READ_BYTES);
                    }
                    if self.timeout.read(self.socket, self.unparsed).await? == 0 {
                        // A body that ends with its connection has no `Step::End`.
                        self.body.finish()?;
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Reads and drops the rest of the body, if at most `bytes_max` are left.
    pub(crate) async fn discard(&mut self, bytes_max: usize) -> Result<(), ConnectionError> {
        let mut discarded = 0;
        while self.body.bytes_left().is_none_or(|left| left <= bytes_max as u64)
            && discarded <= bytes_max
            && let Some(piece) = self.next().await?
        {
            discarded += piece.len();
        }
        Ok(())
    }

    /// Reads the whole body. Returns `None` if it is longer than `bytes_max`.
    pub(crate) async fn read_all(
        &mut self,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, ConnectionError> {
        let is_longer = |left| left > bytes_max as u64;
        if self.body.bytes_left().is_some_and(is_longer) {
            return Ok(None);
        }
        let mut whole = BytesMut::new();
        while let Some(piece) = self.next().await? {
            if whole.len() + piece.len() > bytes_max {
                return Ok(None);
            }
            whole.unsplit(piece);
        }
        Ok(Some(whole.freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    /// Returns how long a body lasts whose client sends `bytes` each second, for up to a minute.
    async fn lasts(bytes: usize) -> Duration {
        let (mut client, server) = tokio::io::duplex(64 << 10);
        tokio::spawn(async move {
            while client.write_all(&vec![7; bytes]).await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        let start = Instant::now();
        let mut body = SocketBody {
            socket: &mut (Box::new(server) as BoxSocket),
            unparsed: &mut BytesMut::new(),
            body: &mut Body::until_close(),
            timeout: &mut BodyTimeout::new(Duration::from_secs(5)),
        };
        while start.elapsed() < Duration::from_secs(60) && body.next().await.is_ok() {}
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn single_bytes_do_not_extend_the_timeout() {
        assert_eq!(lasts(1).await.as_secs(), 5);
        assert!(lasts(10_000).await < Duration::from_secs(30));
        assert_eq!(lasts(20_000).await.as_secs(), 60);
    }
}
