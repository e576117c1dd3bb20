//! Serves the connections of clients until the member stops.

use super::accept::{Acceptor, Port, Remote};
use super::access::Access;
use super::gateway::{Gateway, chunks};
use super::http::{Http, Serves, Site};
use super::http1::{HEAD_TIME_MAX, serve_http1};
use super::http2::Http2;
use super::v2;
use crate::auth::Connection;
use crate::config::ClientConfig;
use crate::service::Dispatcher;
use bytes::BytesMut;
use hyper::Request;
use hyper::body::Incoming;
use raftwire::transport::BoxSocket;
use raftwire_http2::{Budget, Limits, PREFACE, serve_within};
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// As in Go's server, pings are never more frequent.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long open calls may take to end. A call for a lock may wait forever.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(200);

/// The clients of one member, at all its addresses.
#[derive(Debug)]
pub(crate) struct Clients {
    site: Arc<Site>,
    acceptor: Acceptor,
    /// The limits for connections, with the memory that they share.
    limits: Limits,
    /// Tells listeners and connections to accept nothing new.
    stopping: CancellationToken,
    /// Counts the open calls, and the connections of HTTP/2.
    calls: TaskTracker,
}

impl Clients {
    pub(crate) fn new(
        dispatcher: Dispatcher,
        config: &ClientConfig,
        certificates_name_users: bool,
    ) -> Self {
        let mut limits = Limits::default();
        limits.budget = Budget::new(dispatcher.member.budgets.message_bytes);
        limits.ping_interval = match config.keepalive_interval {
            Duration::ZERO => Duration::ZERO,
            interval => interval.max(PING_INTERVAL_MIN),
        };
        limits.ping_timeout = config.keepalive_timeout;
        if config.streams_max > 0 {
            limits.streams_max = config.streams_max;
        }
        let (dispatcher, calls) = (Arc::new(dispatcher), TaskTracker::new());
        let gateway = config.has_gateway.then(|| {
            let memory = limits.budget.clone();
            Arc::new(Gateway::new(dispatcher.clone(), calls.clone(), memory, config.streams_max))
        });
        let access = Access::new(config);
        let has_v2 = dispatcher.member.config.enable_v2;
        let v2 =
            has_v2.then(|| v2::Port::new(dispatcher.clone(), limits.budget.clone(), calls.clone()));
        Self {
            site: Arc::new(Site { dispatcher, access, gateway, v2, certificates_name_users }),
            acceptor: Acceptor::default(),
            limits,
            stopping: CancellationToken::new(),
            calls,
        }
    }

    /// Answers the clients that connect to `port`, until [`drain`](Self::drain) is called.
    pub(crate) async fn serve(self: Arc<Self>, port: Port, serves: Serves) {
        let this = self.clone();
        let serve = move |socket, remote| this.clone().serve_connection(socket, serves, remote);
        self.stopping.run_until_cancelled(self.acceptor.clone().accept(port, serve)).await;
    }

    /// Sends the clients to other members, and waits a little for the open calls.
    pub(crate) async fn drain(&self) {
        self.stopping.cancel();
        self.calls.close();
        let _ = timeout(DRAIN_TIME_MAX, self.calls.wait()).await;
    }

    async fn serve_connection(
        self: Arc<Self>,
        mut socket: BoxSocket,
        serves: Serves,
        remote: Remote,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let received = read_preface(&mut socket).await?;
        let http = Arc::new(Http::new(self.site.clone(), serves, remote));
        if !received.starts_with(PREFACE) {
            let answer = |request: Request<Incoming>| http.clone().answer(request.map(chunks));
            // Scripts for the v2 API look for header fields with their capitals.
            serve_http1(socket, received, self.site.v2.is_some(), answer).await?;
            http.finish().await;
            return Ok(());
        }
        let user = http.remote.common_name.clone().filter(|_| self.site.certificates_name_users);
        let dispatcher = self.site.dispatcher.clone();
        let connection = Connection::new(&dispatcher.member, user);
        // A call may be on its way until the client closes the connection, so a stop waits for that.
        let _open = self.calls.token();
        let handler = Http2 { dispatcher, connection, calls: self.calls.clone(), http };
        Ok(serve_within(socket, received, handler, self.stopping.cancelled(), &self.limits).await?)
    }
}

/// Reads until it is clear whether the client speaks HTTP/2.
async fn read_preface(socket: &mut BoxSocket) -> io::Result<BytesMut> {
    let reading = async {
        let mut received = BytesMut::new();
        while received.len() < PREFACE.len() && PREFACE.starts_with(&received) {
            if socket.read_buf(&mut received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(received)
    };
    timeout(HEAD_TIME_MAX, reading).await?
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn a_preface_that_never_ends_is_cut_off() {
        for len in [0, 10] {
            let ((mut client, server), begin) = (duplex(100), Instant::now());
            client.write_all(&PREFACE[..len]).await.unwrap();
            let error = read_preface(&mut (Box::new(server) as BoxSocket)).await.unwrap_err();
            assert_eq!((error.kind(), begin.elapsed()), (io::ErrorKind::TimedOut, HEAD_TIME_MAX));
        }
    }
}
