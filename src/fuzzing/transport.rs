//! Fuzz targets for the transport, which uses its public interface and scripted sockets.
//!
//! This file has the runtime and the sockets, and each submodule has the targets for one kind of connection.

mod client;
mod exchange;
mod server;
mod snapshot_parts;

pub(super) use client::stream_receive;
pub(super) use snapshot_parts::snapshot_parts;

use super::codecs::BLOCK_BYTES;
use super::{Choices, Env};
use crate::buf::{Pool, PoolConfig};
use crate::raftpb::Message;
use crate::transport::{BoxSocket, Dial, DialFuture, PeerUrl, TransportConfig};
use crate::{ClusterId, GroupId, MemberId};
use std::future::{Future, pending};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

const ME: MemberId = MemberId(1);
const PEER: MemberId = MemberId(2);

/// A choice of at least this value gives the transport groups.
const WITH_GROUPS: u8 = 0xf0;

/// Received messages with their groups. Without groups, the group is 0.
type Messages = Vec<(GroupId, Message)>;

/// The runtime of all targets. It has no real sockets.
///
/// Its clock advances only while all tasks wait. So a timeout takes no time, and a busy machine causes none.
/// Only one thread may use it at a time, because the clock does not wait for other threads.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a thread needs nothing")
});

pub(super) fn server_connection(input: &[u8], env: &Env) {
    let generated = Choices::of(input).map(exchange::requests);
    server::server_connection(generated.as_deref().unwrap_or(input), env);
}

pub(super) fn client_connection(input: &[u8], env: &Env) {
    let generated = Choices::of(input).map(exchange::responses);
    client::client_connection(generated.as_deref().unwrap_or(input), env);
}

/// Runs a future that needs no time. If a task panicked, the future never completes.
async fn within_patience(what: impl Future<Output = ()>) {
    let waited = tokio::time::timeout(Duration::from_secs(60), what).await;
    assert!(waited.is_ok(), "it never ends");
}

/// Returns the config of a transport with small blocks. Its dialer returns `sockets` in reverse order.
fn config(has_groups: bool, sockets: Vec<BoxSocket>) -> TransportConfig {
    let mut config = TransportConfig::new(ME, ClusterId(7));
    config.has_groups = has_groups;
    config.trusts_network = true;
    config.pool = Pool::new(PoolConfig { block_bytes: BLOCK_BYTES, ..PoolConfig::default() });
    config.dial = Some(Arc::new(Dialer(Mutex::new(sockets))));
    config
}

/// The state that a test shares with its socket.
#[derive(Default)]
struct Played {
    written: Mutex<Vec<u8>>,
    is_dropped: Notify,
}

type Sizes = Box<dyn Iterator<Item = usize> + Send>;

/// A socket that returns `input` in pieces of these sizes, and then its end.
struct Script {
    input: Vec<u8>,
    at: usize,
    sizes: Sizes,
    /// How much of the current piece is unread.
    left: usize,
    /// The input is returned only after a request for this path.
    path: Option<&'static str>,
    played: Arc<Played>,
}

impl Script {
    fn new(input: Vec<u8>, sizes: Sizes, path: Option<&'static str>) -> Self {
        Self { input, at: 0, sizes, left: 0, path, played: Arc::default() }
    }
}

impl AsyncRead for Script {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(path) = this.path {
            let written = lock(&this.played.written);
            if !written.starts_with(path.as_bytes()) {
                // Other requests get no answer.
                return Poll::Pending;
            }
        }
        if this.left == 0 {
            this.left = this.sizes.next().unwrap_or(usize::MAX);
        }
        let count = this.left.min(buf.remaining()).min(this.input.len() - this.at);
        buf.put_slice(&this.input[this.at..this.at + count]);
        this.at += count;
        this.left -= count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Script {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut written = lock(&self.played.written);
        written.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        self.played.is_dropped.notify_one();
    }
}

/// Returns the given sockets, and then waits forever.
struct Dialer(Mutex<Vec<BoxSocket>>);

impl Dial for Dialer {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        match lock(&self.0).pop() {
            Some(socket) => Box::pin(async { Ok(socket) }),
            None => Box::pin(pending()),
        }
    }
}

fn sizes_of(whole: impl Iterator<Item = usize> + Send + 'static) -> Sizes {
    Box::new(whole)
}

/// Whether a member sends messages of this type to others. The last two are those of `send_own`.
fn is_peer_type(message: &Message) -> bool {
    matches!(message.message_type.0, 2..=9 | 13..=18 | 126 | 127)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
