//! Ends a connection of HTTP/1.1 whose client stops reading a response that holds what other clients need.

use bytes::Bytes;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// A client must move [`STALL_BYTES`] of a message within this time, as in HTTP/2.
pub(super) const STALL_TIME: Duration = Duration::from_secs(30);
pub(super) const STALL_BYTES: usize = 16 << 10;

/// A socket whose writes fail after a stall.
pub(super) struct StallLimit<S> {
    socket: S,
    /// The bytes that were read from the socket earlier. They are returned first.
    received: Bytes,
    /// Whether the client must keep reading the current response.
    is_limited: Arc<AtomicBool>,
    /// The deadline of the client, and how many more bytes it must read before it.
    due: Option<(Pin<Box<Sleep>>, usize)>,
}

impl<S: AsyncWrite + Unpin> StallLimit<S> {
    pub(super) const fn new(socket: S, received: Bytes, is_limited: Arc<AtomicBool>) -> Self {
        Self { socket, received, is_limited, due: None }
    }

    /// Returns the error for a socket that is full, once it has been so for too long.
    fn poll_stall<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if !self.is_limited.load(Ordering::Relaxed) {
            self.due = None;
            return Poll::Pending;
        }
        let (timer, _) = self.due.get_or_insert_with(|| (Box::pin(sleep(STALL_TIME)), STALL_BYTES));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client has stopped reading")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for StallLimit<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.received.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buffer);
        }
        let count = self.received.len().min(buffer.remaining());
        buffer.put_slice(&self.received.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for StallLimit<S> {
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
        self.due.take_if(|(_, bytes)| {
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
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test(start_paused = true)]
    async fn only_a_download_must_keep_its_pace() {
        for (is_limited, bytes_per_10_s, is_cut) in
            [(true, 8 << 10, false), (true, 1 << 10, true), (false, 1 << 10, false)]
        {
            let (mut client, server) = duplex(1 << 10);
            tokio::spawn(async move {
                while client.read_exact(&mut vec![0; bytes_per_10_s]).await.is_ok() {
                    sleep(Duration::from_secs(10)).await;
                }
            });
            let mut writer = StallLimit::new(server, Bytes::new(), Arc::new(is_limited.into()));
            assert_eq!(writer.write_all(&vec![0; 100 << 10]).await.is_err(), is_cut);
        }
    }
}
