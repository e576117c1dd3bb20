//! Serves the connections of clients until the member stops.

use super::accept::{Acceptor, ConnectionInfo, Port};
use super::access::Access;
use super::body::chunks;
use super::gateway::Gateway;
use super::http::{Http, Serves, Site};
use super::http1::Http1;
use super::http2::Http2;
use super::places::Places;
use super::pressure::Pressure;
use super::v2;
use crate::auth::Connection;
use crate::config::ClientConfig;
use crate::service::Dispatcher;
use bytes::BytesMut;
use raftwire::transport::BoxSocket;
use raftwire_http2::{Budget, Limits, PREFACE};
use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// As in Go's server, pings are never more frequent.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a stop waits for clients of HTTP/2 to close their connections. Until then, a call may be on its way.
const CLOSE_TIME_MAX: Duration = Duration::from_millis(200);

/// The clients of one member, at all its addresses.
pub(crate) struct Clients {
    site: Arc<Site>,
    acceptor: Acceptor,
    /// The limits for connections, with the memory that they share.
    limits: Limits,
    /// Its token for the stop and its count of calls also serve the listeners and HTTP/2.
    http1: Http1,
    /// The same two for the ports for metrics and probes, if there are any.
    probes: OnceLock<(Acceptor, Http1)>,
    /// Counts the connections of HTTP/2.
    connections: TaskTracker,
}

impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clients").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl Clients {
    pub(crate) fn new(
        dispatcher: Dispatcher,
        config: &ClientConfig,
        certificates_name_users: bool,
    ) -> Self {
        let budget = Budget::new(dispatcher.member.budgets.message_bytes);
        let mut limits = Limits { budget, ..Limits::default() };
        limits.ping_interval = match config.keepalive_interval {
            Duration::ZERO => Duration::ZERO,
            interval => interval.max(PING_INTERVAL_MIN),
        };
        limits.ping_timeout = config.keepalive_timeout;
        if config.streams_max > 0 {
            limits.streams_max = config.streams_max;
        } else {
            // A public report has 200 000 watches on one connection of jetcd.
            limits.subscriptions_max = 250_000;
        }
        let (dispatcher, acceptor) = (Arc::new(dispatcher), Acceptor::default());
        let (member, places) = (dispatcher.member.clone(), acceptor.places.clone());
        let has_v2 = member.config.enable_v2;
        let pressure =
            Pressure::new(member, limits.budget.clone(), places.clone(), config.streams_max);
        let on_downloads = pressure.clone();
        let http1 = Http1 {
            // Scripts for the v2 API look for header fields with their capitals.
            capitalizes: has_v2,
            is_scarce: Arc::new(move || on_downloads.is_on_downloads()),
            memory: limits.budget.clone(),
            ..Http1::new(places)
        };
        let gateway = config.has_gateway.then(|| {
            let calls = http1.calls.clone();
            Arc::new(Gateway::new(dispatcher.clone(), calls, pressure.clone()))
        });
        let access = Access::new(config);
        let v2 = has_v2.then(|| v2::Port::new(dispatcher.clone(), pressure));
        let site = Arc::new(Site { dispatcher, access, gateway, v2, certificates_name_users });
        Self {
            site,
            acceptor,
            limits,
            http1,
            probes: OnceLock::new(),
            connections: TaskTracker::new(),
        }
    }

    /// Answers the clients that connect to `port`, until [`drain`](Self::drain) is called.
    pub(crate) async fn serve(self: Arc<Self>, port: Port, serves: Serves) {
        let this = self.clone();
        let serve = move |socket, remote| this.clone().serve_connection(socket, serves, remote);
        let (acceptor, http1) = self.entrance(serves);
        http1.stopping.run_until_cancelled(acceptor.clone().accept(port, serve)).await;
    }

    /// Returns what a port accepts and serves its connections with.
    fn entrance(&self, serves: Serves) -> (&Acceptor, &Http1) {
        if serves != Serves::Metrics {
            return (&self.acceptor, &self.http1);
        }
        let (acceptor, http1) = self.probes.get_or_init(|| {
            let acceptor = self.acceptor.for_probes();
            let (stopping, calls) = (self.http1.stopping.clone(), self.http1.calls.clone());
            let (capitalizes, places) = (self.http1.capitalizes, acceptor.places.clone());
            (acceptor, Http1 { capitalizes, stopping, calls, ..Http1::new(places) })
        });
        (acceptor, http1)
    }

    /// Returns whether a client has a watch or another gRPC stream open.
    pub(crate) fn has_streams(&self) -> bool {
        self.site.dispatcher.has_streams()
    }

    /// Sends the clients to other members, and waits until the open calls have their answers.
    ///
    /// As in etcd, they have the time of a request. A call for a lock could wait forever. Watches and other streams
    /// without an end do not count.
    pub(crate) async fn drain(&self) {
        let Http1 { stopping, calls, .. } = &self.http1;
        stopping.cancel();
        calls.close();
        self.connections.close();
        let draining = async {
            calls.wait().await;
            let _ = timeout(CLOSE_TIME_MAX, self.connections.wait()).await;
            calls.wait().await;
        };
        let _ = timeout(self.site.dispatcher.member.timeout, draining).await;
    }

    async fn serve_connection(
        self: Arc<Self>,
        mut socket: BoxSocket,
        serves: Serves,
        remote: ConnectionInfo,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (_, http1) = self.entrance(serves);
        let received = read_preface(&mut socket, &http1.places).await?;
        let http = Arc::new(Http::new(self.site.clone(), serves, remote));
        if !received.starts_with(PREFACE) {
            let serving = http1.serve(socket, received, |request, follow| {
                http.clone().answer(request.map(|body| chunks(follow(body))))
            });
            // The future is large, and connections of HTTP/2 have no use for it.
            Box::pin(serving).await?;
            http.finish().await;
            return Ok(());
        }
        let user = http.remote.common_name.clone().filter(|_| self.site.certificates_name_users);
        let dispatcher = self.site.dispatcher.clone();
        let connection = Connection::new(&dispatcher.member, user).at(http.remote.address);
        let _open = self.connections.token();
        let Http1 { stopping, calls, places, .. } = http1;
        let (calls, owed, places) = (calls.clone(), Some(calls.token()), places.clone());
        let handler = Http2 { dispatcher, connection, calls, owed, places, http };
        tokio::select! {
            biased;
            ended = raftwire_http2::serve(socket, received, handler, stopping.cancelled(), Some(&self.limits)) => Ok(ended?),
            // A port for probes has no streams that must last, so any connection may have to make room.
            reason = http1.places.evicted(), if serves == Serves::Metrics => Err(reason.into()),
        }
    }
}

/// Reads until it is clear whether the client speaks HTTP/2.
async fn read_preface(socket: &mut BoxSocket, places: &Places) -> io::Result<BytesMut> {
    let reading = async {
        let mut received = BytesMut::new();
        while received.len() < PREFACE.len() && PREFACE.starts_with(&received) {
            if socket.read_buf(&mut received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(received)
    };
    places.while_idle(reading).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn a_preface_that_never_ends_is_cut_off_when_its_place_is_needed() {
        let (places, day) = (Places::new(1), Duration::from_secs(24 * 3600));
        for len in [0, 10] {
            let ((mut client, server), begin) = (duplex(100), Instant::now());
            client.write_all(&PREFACE[..len]).await.unwrap();
            let place = places.take().await;
            let reading = async {
                let _place = place;
                read_preface(&mut (Box::new(server) as BoxSocket), &places).await.unwrap_err();
                begin.elapsed()
            };
            let other = async {
                sleep(day).await;
                places.take().await
            };
            assert_eq!(tokio::join!(reading, other).0, day);
        }
    }
}
