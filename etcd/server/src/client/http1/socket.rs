//! The socket of a connection. It ends a download that is in the way, and lets the last response arrive.

use super::IsScarce;
use super::exchange::Exchange;
use crate::client::pressure::{CHECK_PERIOD, STALL_BYTES, STALL_TIME};
use bytes::Bytes;
use raftwire_http2::{Budget, Stalled};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// How long the member drops what a client still sends after the last response.
///
/// A socket that is closed with unread bytes resets the connection. A client that reads only after it has sent its
/// whole request would then miss the refusal.
const LINGER_TIME: Duration = Duration::from_secs(5);

/// How much a stalled download counts. Longer responses have a budget of their own.
const STALLED_BYTES: usize = 4 << 20;

pub(super) struct Socket<S> {
    socket: S,
    /// The bytes that were read from the socket earlier. They are returned first.
    received: Bytes,
    exchange: Exchange,
    is_scarce: IsScarce,
    memory: Budget,
    due: Option<Due>,
    /// Is set once the member's half of the connection is closed.
    lingering: Option<Pin<Box<Sleep>>>,
}

/// A download whose socket is full.
struct Due {
    /// When the client counts as stalled, and how many more bytes it must read before that.
    timer: Pin<Box<Sleep>>,
    bytes: usize,
    stalled: Option<Stalled>,
}

impl<S> Socket<S> {
    pub(super) fn new(
        socket: S,
        received: Bytes,
        exchange: Exchange,
        is_scarce: IsScarce,
        memory: Budget,
    ) -> Self {
        Self { socket, received, exchange, is_scarce, memory, due: None, lingering: None }
    }

    /// Returns the error for a socket that is full, once it has been so for long and the download is in the way.
    fn poll_stall<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if !self.exchange.state().is_download {
            self.due = None;
            return Poll::Pending;
        }
        let new = || Due { timer: Box::pin(sleep(STALL_TIME)), bytes: STALL_BYTES, stalled: None };
        let Due { timer, stalled, .. } = self.due.get_or_insert_with(new);
        loop {
            ready!(timer.as_mut().poll(cx));
            *stalled = stalled.take().or_else(|| self.memory.stall(STALLED_BYTES));
            if stalled.is_none() || (self.is_scarce)() {
                let text =
                    "the client has stopped reading, and others need its memory or its place";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)));
            }
            timer.as_mut().reset(Instant::now() + CHECK_PERIOD);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.received.is_empty() {
            ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        } else {
            let count = self.received.len().min(buffer.remaining());
            buffer.put_slice(&self.received.split_to(count));
        }
        self.exchange.received();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Poll::Ready(written) = Pin::new(&mut self.socket).poll_write_vectored(cx, slices)?
        else {
            return self.poll_stall(cx);
        };
        self.due.take_if(|Due { bytes, .. }| {
            *bytes = bytes.saturating_sub(written);
            *bytes == 0
        });
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.socket).poll_flush(cx)?.is_pending() {
            return self.poll_stall(cx);
        }
        self.due = None;
        self.exchange.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, lingering, .. } = self.get_mut();
        if lingering.is_none() {
            ready!(Pin::new(&mut *socket).poll_shutdown(cx))?;
        }
        let timer = lingering.get_or_insert_with(|| Box::pin(sleep(LINGER_TIME)));
        let mut room = [0; 16 << 10];
        while timer.as_mut().poll(cx).is_pending() {
            let mut dropped = ReadBuf::new(&mut room);
            let read = ready!(Pin::new(&mut *socket).poll_read(cx, &mut dropped));
            if read.is_err() || dropped.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test(start_paused = true)]
    async fn stalled_downloads_have_a_limit_together() {
        let (memory, mut writers) = (Budget::new(8 * STALLED_BYTES), tokio::task::JoinSet::new());
        for _ in 0..10 {
            let ((client, server), exchange) = (duplex(1), Exchange::default());
            exchange.state().is_download = true;
            let mut writer =
                Socket::new(server, Bytes::new(), exchange, Arc::new(|| false), memory.clone());
            writers.spawn(async move { (writer.write_all(&[0; 2]).await, client) });
        }
        sleep(10 * STALL_TIME).await;
        assert_eq!(std::iter::from_fn(|| writers.try_join_next()).count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_download_under_pressure_must_keep_its_pace() {
        for (is_download, is_scarce, bytes_per_10_s, is_cut) in [
            (true, true, 8 << 10, false),
            (true, true, 1 << 10, true),
            (true, false, 1 << 10, false),
            (false, true, 1 << 10, false),
        ] {
            let (mut client, server) = duplex(1 << 10);
            tokio::spawn(async move {
                while client.read_exact(&mut vec![0; bytes_per_10_s]).await.is_ok() {
                    sleep(Duration::from_secs(10)).await;
                }
            });
            let exchange = Exchange::default();
            exchange.state().is_download = is_download;
            let mut writer = Socket::new(
                server,
                Bytes::new(),
                exchange,
                Arc::new(move || is_scarce),
                Budget::default(),
            );
            assert_eq!(writer.write_all(&vec![0; 100 << 10]).await.is_err(), is_cut);
        }
    }
}
