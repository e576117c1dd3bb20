//! TCP sockets that count their writes, for all contenders except raftwire, which counts its own.
//!
//! `/proc/PID/io` cannot serve, because it counts `writev` but not `send`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures_util::{Stream, stream};
use hyper::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use raftwire_embedded::Writes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tonic::codegen::{BoxFuture, Service};

static CALLS: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

/// Returns the writes of all [`Counted`] sockets of this process.
pub(super) fn writes() -> Writes {
    Writes { calls: CALLS.load(Relaxed), bytes: BYTES.load(Relaxed) }
}

/// A socket, or one half of it.
pub(super) struct Counted<S = TcpStream>(pub(super) S);

fn with_nodelay(socket: TcpStream) -> io::Result<Counted> {
    socket.set_nodelay(true).map(|()| Counted(socket))
}

pub(super) async fn connect(url: &Uri) -> io::Result<Counted> {
    let address = url.authority().ok_or_else(|| io::Error::other(format!("{url} has no host")))?;
    with_nodelay(TcpStream::connect(address.as_str()).await?)
}

/// Returns the connections that arrive.
pub(super) fn accept(
    listener: std::net::TcpListener,
) -> io::Result<impl Stream<Item = io::Result<Counted>> + Unpin> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    Ok(stream::poll_fn(move |cx| {
        listener.poll_accept(cx).map(|accepted| Some(accepted.and_then(|it| with_nodelay(it.0))))
    }))
}

fn count(written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
    if let Poll::Ready(Ok(bytes)) = written {
        CALLS.fetch_add(1, Relaxed);
        BYTES.fetch_add(bytes as u64, Relaxed);
    }
    written
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        count(Pin::new(&mut self.0).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        count(Pin::new(&mut self.0).poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, room)
    }
}

impl Connection for Counted {
    fn connected(&self) -> Connected {
        self.0.connected()
    }
}

impl tonic::transport::server::Connected for Counted {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// Connects the clients of tonic and of hyper.
#[derive(Clone, Copy)]
pub(super) struct Connector;

impl Service<Uri> for Connector {
    type Response = TokioIo<Counted>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(async move { connect(&url).await.map(TokioIo::new) })
    }
}
