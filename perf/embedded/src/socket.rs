//! TCP sockets that count their writes, for all contenders except raftwire, which counts its own.
//!
//! `/proc/PID/io` cannot serve, because it counts `writev` but not `send`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures_util::{Stream, StreamExt, stream};
use hyper::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use raftwire::tls::TlsStream;
use raftwire_embedded::Writes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tonic::codegen::{BoxFuture, Service};

use crate::production::TLS;

static CALLS: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

/// Returns the writes of all [`Counted`] sockets of this process.
pub(super) fn writes() -> Writes {
    Writes { calls: CALLS.load(Relaxed), bytes: BYTES.load(Relaxed) }
}

/// A TCP socket, or one half of it.
struct Counted<S = TcpStream>(S);

pub(super) type Socket = Box<dyn Link>;
pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// A connection, with or without TLS.
pub(super) trait Link: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    fn halves(self: Box<Self>) -> (ReadHalf, WriteHalf);
}

impl Link for Counted {
    fn halves(self: Box<Self>) -> (ReadHalf, WriteHalf) {
        let (from, to) = self.0.into_split();
        (Box::new(from), Box::new(Counted(to)))
    }
}

impl Link for TlsStream<Counted> {
    fn halves(self: Box<Self>) -> (ReadHalf, WriteHalf) {
        let (from, to) = tokio::io::split(self);
        (Box::new(from), Box::new(to))
    }
}

async fn open(socket: TcpStream, is_server: bool) -> io::Result<Socket> {
    socket.set_nodelay(true)?;
    Ok(match TLS.get() {
        None => Box::new(Counted(socket)),
        // The boxes keep the large handshakes out of the futures of the callers.
        Some(tls) if is_server => Box::new(Box::pin(tls.accept(Counted(socket), None)).await?),
        Some(tls) => Box::new(Box::pin(tls.connect(Counted(socket), "127.0.0.1")).await?),
    })
}

pub(super) async fn connect(url: &Uri) -> io::Result<Socket> {
    let address = url.authority().ok_or_else(|| io::Error::other(format!("{url} has no host")))?;
    open(TcpStream::connect(address.as_str()).await?, false).await
}

/// Returns the connections that arrive. A client may give up during its handshake, which is no error.
pub(super) fn accept(
    listener: std::net::TcpListener,
) -> io::Result<impl Stream<Item = io::Result<Socket>> + Unpin> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    let accepted = stream::poll_fn(move |cx| listener.poll_accept(cx).map(Result::ok));
    Ok(accepted.filter_map(|(socket, _)| async { open(socket, true).await.ok() }).map(Ok).boxed())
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

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl tonic::transport::server::Connected for Socket {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// Connects the clients of tonic and of hyper.
#[derive(Clone, Copy)]
pub(super) struct Connector;

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(async move { connect(&url).await.map(TokioIo::new) })
    }
}
