//! The system calls of a process.

use super::tcp::{End, Packet, SEND_BUFFER_BYTES};
use super::{Ip, PORT, Pid, address_of, ip_of, with};
use crate::trace::trace;
use bytes::Buf;
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const EMFILE: i32 = 24;

/// One end of a connection.
pub(crate) struct Socket(usize);

pub(crate) async fn resolve(name: String) -> io::Result<Vec<SocketAddr>> {
    tokio::time::sleep(Duration::from_millis(with(|net| net.lookup_ms))).await;
    let ips = with(|net| net.names.get(&name).cloned());
    let ips = ips.ok_or_else(|| io::Error::other("failed to lookup address information"))?;
    Ok(ips.into_iter().map(|ip| address_of(ip, PORT)).collect())
}

pub(crate) async fn connect(pid: Pid, from: Ip, to: SocketAddr) -> io::Result<Socket> {
    let socket = with(|net| {
        net.dials.push(ip_of(to));
        if net.host(from).lacks_files {
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        let (index, mut client, mut server) = (net.ends.len(), End::default(), End::default());
        (client.ip, client.pid, server.ip) = (from, Some(pid), ip_of(to));
        net.ends.extend([client, server]);
        net.handle(index, Packet::Dial, net.now_ms * 1000);
        Ok(Socket(index))
    })?;
    trace!("dials {to}");
    let poll = |cx: &mut Context<'_>| {
        with(|net| match &mut net.ends[socket.0] {
            end if end.is_connected => Poll::Ready(Ok(())),
            end if end.is_reset => Poll::Ready(Err(ErrorKind::ConnectionRefused)),
            end => {
                end.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        })
    };
    poll_fn(poll).await?;
    Ok(socket)
}

pub(crate) async fn accept(ip: Ip) -> (Socket, SocketAddr) {
    let poll = |cx: &mut Context<'_>| {
        with(|net| {
            let host = net.host(ip);
            let Some(index) = (!host.lacks_files).then(|| host.backlog.pop_front()).flatten()
            else {
                host.acceptor = Some(cx.waker().clone());
                return Poll::Pending;
            };
            let port = u16::try_from(32_768 + index / 2 % 28_000).unwrap_or_default();
            Poll::Ready((Socket(index), address_of(net.ends[index ^ 1].ip, port)))
        })
    };
    poll_fn(poll).await
}

impl Socket {
    /// Waits for the first byte, and leaves it unread.
    pub(crate) async fn peek(&self) -> Option<Vec<u8>> {
        let poll = |cx: &mut Context<'_>| {
            with(|net| {
                let end = &mut net.ends[self.0];
                if end.unread.is_empty() && !end.has_eof && !end.is_reset {
                    end.reader = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                Poll::Ready(end.unread.front().map(|it| it.iter().take(4).copied().collect()))
            })
        };
        poll_fn(poll).await
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        with(|net| {
            let end = &mut net.ends[self.0];
            if end.unread.is_empty() && !end.has_eof {
                if end.is_reset {
                    return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
                }
                end.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            while let Some(first) = end.unread.front_mut().filter(|_| buf.remaining() > 0) {
                let len = first.len().min(buf.remaining());
                buf.put_slice(&first[..len]);
                first.advance(len);
                end.window_used = end.window_used.saturating_sub(len);
                if first.is_empty() {
                    end.unread.pop_front();
                }
            }
            net.pump(self.0 ^ 1, net.now_ms * 1000);
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with(|net| {
            let end = &mut net.ends[self.0];
            let before = end.unsent.len();
            if end.is_reset || end.is_shut_down {
                return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
            }
            if before >= SEND_BUFFER_BYTES {
                end.writer = Some(cx.waker().clone());
                return Poll::Pending;
            }
            for buf in bufs {
                let len = buf.len().min(SEND_BUFFER_BYTES - end.unsent.len());
                end.unsent.extend_from_slice(&buf[..len]);
            }
            let written = end.unsent.len() - before;
            net.pump(self.0, net.now_ms * 1000);
            Poll::Ready(Ok(written))
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        with(|net| {
            net.ends[self.0].is_shut_down = true;
            net.pump(self.0, net.now_ms * 1000);
        });
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        with(|net| net.close(self.0));
    }
}
