//! The simulated network as sockets and ports.

use super::network::{self, Backlog, Packet};
use super::one_in;
use super::scheduler::{Process, fingerprint};
use super::tap::{Observer, Tap};
use futures_util::future::BoxFuture;
use raftwire::transport::{BoxSocket, Dial, DialFuture, PeerUrl, SocketOptions};
use raftwire_etcd::world::Accept;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) fn address(host: u8, port: u16) -> SocketAddr {
    ([127, 0, 1, host], port).into()
}

#[derive(Debug)]
pub(crate) struct Socket {
    id: u64,
    tap: Option<Tap>,
}

impl Socket {
    pub(crate) async fn connect(host: u8, port: u16, options: SocketOptions) -> io::Result<Self> {
        let socket = Self { id: network::with(|it| it.connect(host, port, options)), tap: None };
        let connected = poll_fn(|context| {
            network::with(|network| {
                let end = network.end(socket.id);
                end.reader = Some(context.waker().clone());
                match end.error {
                    Some(error) => Poll::Ready(Err(error)),
                    None if end.is_connected => Poll::Ready(Ok(())),
                    None => Poll::Pending,
                }
            })
        });
        connected.await?;
        Ok(socket)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        network::with(|it| it.close(self.id));
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        network::with(|network| {
            let end = network.end(self.id);
            if end.inbox.is_empty() && !end.has_fin {
                end.reader = Some(context.waker().clone());
                return end.error.map_or(Poll::Pending, |error| Poll::Ready(Err(error.into())));
            }
            let count = end.inbox.as_slices().0.len().min(buffer.remaining());
            let bytes = &end.inbox.as_slices().0[..count];
            buffer.put_slice(bytes);
            if let Some(tap) = &mut self.tap {
                tap.read(bytes);
            }
            end.inbox.drain(..count);
            if let Some(other) = network.ends.get_mut(&(self.id ^ 1)) {
                other.unread_bytes -= count;
                network.woken.extend(other.writer.take());
            }
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        network::with(|network| {
            let (window, end) = (network.window, network.end(self.id));
            if let Some(error) = end.error {
                return Poll::Ready(Err(error.into()));
            }
            let room = window - end.unread_bytes;
            if room == 0 {
                end.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            let mut bytes = Vec::new();
            for slice in slices {
                bytes.extend_from_slice(&slice[..slice.len().min(room - bytes.len())]);
            }
            if one_in(50) {
                bytes.truncate(1 + fastrand::usize(..=bytes.len()));
            }
            let count = bytes.len();
            end.unread_bytes += count;
            fingerprint(&bytes[..count.min(256)]);
            if let Some(tap) = &mut self.tap {
                tap.wrote(&bytes);
            }
            network.send(self.id, Packet::Data(bytes));
            Poll::Ready(Ok(count))
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(network::with(|network| {
            network.end(self.id).error.map_or(Ok(()), Err)?;
            network.send(self.id, Packet::Fin);
            Ok(())
        }))
    }
}

pub(crate) struct Dialer(pub(crate) SocketOptions);

impl Dial for Dialer {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let [.., host] = url.host().parse::<Ipv4Addr>().unwrap().octets();
        let connected = Socket::connect(host, url.port(), self.0);
        Box::pin(async { Ok(Box::new(connected.await?) as BoxSocket) })
    }
}

/// A port of the current host that listens.
#[derive(Debug)]
pub(crate) struct Port {
    address: (u8, u16),
    observer: Arc<dyn Observer>,
}

impl Port {
    pub(crate) fn open(number: u16, observer: Arc<dyn Observer>) -> Self {
        let port = Self { address: (Process::current().host(), number), observer };
        network::with(|it| it.ports.insert(port.address, Backlog::default()));
        port
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        network::with(|it| {
            it.ports.remove(&self.address).unwrap().ends.into_iter().for_each(|id| it.close(id))
        });
    }
}

impl Accept for Port {
    fn accept(&self, options: SocketOptions) -> BoxFuture<'_, (BoxSocket, SocketAddr)> {
        Box::pin(poll_fn(move |context| {
            network::with(|network| {
                let backlog = network.ports.get_mut(&self.address).unwrap();
                let Some(id) = backlog.ends.pop_front() else {
                    backlog.acceptors.push(context.waker().clone());
                    return Poll::Pending;
                };
                network.end(id).options = options;
                let from = address(network.end(id).other_host, u16::try_from(id % 65_536).unwrap());
                let tap = Some(Tap::new(self.observer.clone()));
                Poll::Ready((Box::new(Socket { id, tap }) as BoxSocket, from))
            })
        }))
    }
}
