//! Chooses whether an address is dialed through its proxy or directly.
//!
//! A way is chosen only after a member has answered a probe on it. A probe carries nothing about the cluster.
//!
//! | chosen way | a dial | if the connection fails |
//! |---|---|---|
//! | none yet | probes through the proxy, which is etcd's way. If that fails or is slow, it also probes directly | |
//! | the proxy | goes to the proxy | a probe tries the direct way |
//! | direct | goes to the peer | a probe tries the proxy |
//!
//! Each probe has its own task, so a way that hangs does not delay the other one. `tunnel.rs` speaks with the proxy.

use super::dialer::Dialer;
use super::server::Server;
use super::tunnel::refusal;
use crate::http::HeadLimits;
use crate::transport::net::client::HttpClient;
use crate::transport::protocol::identity::CLUSTER_ID;
use crate::transport::protocol::request::{check_probe_response, probe_request};
use crate::transport::{BoxSocket, ConnectionError, PeerUrl};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use std::{error, fmt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How long a dial waits for the probe of one way before it turns to the other way. RFC 8305 has the same delay.
const HEAD_START: Duration = Duration::from_millis(250);

/// How long an open connection may be silent after the member has switched between the proxy and direct dials.
///
/// A stalled peer can cause such a switch. When the peer continues, it may still write to a stream through the proxy.
/// Closing that stream at once would lose the messages that the peer has just written to it.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// The pause after a failed probe, if the other way is chosen.
const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// The pause after the proxy has refused the login of a probe. Many refused logins could lock the account.
const LOGIN_PAUSE: Duration = Duration::from_secs(30);

/// What a connection will carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// Requests with raft's data.
    Raft,
    /// The same, and then another protocol than HTTP. That needs a tunnel.
    Upgrade,
    /// Other requests.
    Question,
}

/// The two ways to one address.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) url: PeerUrl,
    server: Arc<Server>,
    state: watch::Sender<State>,
}

#[derive(Debug, Default)]
struct State {
    chosen: Option<Kind>,
    proxy: Probes,
    direct: Probes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Proxy,
    Direct,
}

/// What is known about the probes of one way.
#[derive(Debug, Default)]
struct Probes {
    is_running: bool,
    /// When and why the last probe has failed.
    failure: Option<(Instant, io::Error)>,
}

impl Probes {
    fn error(&self) -> Option<&io::Error> {
        self.failure.as_ref().map(|(_, error)| error)
    }
}

impl State {
    fn probes(&mut self, kind: Kind) -> &mut Probes {
        match kind {
            Kind::Proxy => &mut self.proxy,
            Kind::Direct => &mut self.direct,
        }
    }

    /// Returns whether a probe of this way is due, and then counts it as running.
    fn begin_probe(&mut self, kind: Kind) -> bool {
        let (chosen, probes) = (self.chosen, self.probes(kind));
        let pauses =
            probes.failure.as_ref().is_some_and(|(at, error)| match (kind, error.kind()) {
                (Kind::Proxy, ErrorKind::PermissionDenied) => at.elapsed() < LOGIN_PAUSE,
                _ => chosen.is_some() && at.elapsed() < PROBE_PAUSE,
            });
        chosen != Some(kind) && !pauses && !std::mem::replace(&mut probes.is_running, true)
    }
}

impl Route {
    pub(super) fn new(url: PeerUrl, server: Arc<Server>) -> Self {
        Self { url, server, state: watch::Sender::default() }
    }

    /// Connects to the peer.
    pub(super) async fn dial(
        self: Arc<Self>,
        dialer: &Dialer,
        purpose: Purpose,
    ) -> io::Result<(BoxSocket, Way)> {
        let mut way = self.choose(dialer).await?;
        let mut opened = way.open(purpose).await.inspect_err(|_| way.failed());
        // A proxy may forward probes but refuse tunnels, so wait briefly for the direct probe.
        // A failed direct dial returns at once, because the caller uses it to detect a crashed peer.
        if opened.is_err() && way.kind == Kind::Proxy {
            self.wait_briefly(|state| !state.direct.is_running).await;
            if way.is_outdated() {
                way.kind = Kind::Direct;
                opened = way.open(purpose).await;
            }
        }
        Ok((opened.map_err(|error| way.explain(&error))?, way))
    }

    /// Returns the chosen way. If there is none yet, waits until a probe works or both ways have failed.
    async fn choose(self: &Arc<Self>, dialer: &Dialer) -> io::Result<Way> {
        let way = |kind| Way { route: self.clone(), dialer: dialer.clone(), kind };
        let chosen = || self.state.borrow().chosen;
        loop {
            if chosen().is_none() {
                way(Kind::Proxy).start_probe();
                self.wait_briefly(|state| state.chosen.is_some() || !state.proxy.is_running).await;
            }
            if chosen().is_none() {
                way(Kind::Direct).start_probe();
                self.wait_briefly(|state| state.chosen.is_some() || !state.direct.is_running).await;
            }
            let state = self.state.borrow();
            if let Some(kind) = state.chosen {
                return Ok(way(kind));
            }
            if let Some((direct, proxy)) = state.direct.error().zip(state.proxy.error()) {
                let kind = if is_tls_fault(proxy) { proxy.kind() } else { direct.kind() };
                return Err(io::Error::new(kind, self.both_ways(Some(direct), Some(proxy))));
            }
        }
    }

    async fn wait_briefly(&self, holds: impl FnMut(&State) -> bool) {
        let _ = timeout(HEAD_START, self.until(holds)).await;
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) {
        let _ = self.state.subscribe().wait_for(holds).await;
    }

    fn both_ways(&self, direct: Option<&io::Error>, proxy: Option<&io::Error>) -> String {
        let text =
            |error: Option<_>| error.map_or_else(|| "still trying".into(), ToString::to_string);
        format!("directly: {}; through the proxy {}: {}", text(direct), self.server, text(proxy))
    }
}

/// Returns whether the error is a failed TLS handshake or a missing TLS setting.
fn is_tls_fault(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::Unsupported)
}

/// The way that a connection takes, at an address that has a proxy.
#[derive(Clone, Debug)]
pub(crate) struct Way {
    route: Arc<Route>,
    dialer: Dialer,
    kind: Kind,
}

impl Way {
    /// Returns the proxy, if this way has one.
    pub(crate) fn via(&self, purpose: Purpose) -> Option<Via> {
        let is_tunnel = purpose == Purpose::Upgrade || !self.route.server.forwards(&self.route.url);
        (self.kind == Kind::Proxy).then(|| Via { way: self.clone(), is_tunnel })
    }

    /// Reports that the peer has not answered. If a member answers on the other way, later dials take that one.
    pub(crate) fn failed(&self) {
        let kind = if self.kind == Kind::Proxy { Kind::Direct } else { Kind::Proxy };
        Self { kind, ..self.clone() }.start_probe();
    }

    /// Whether the other way is chosen by now.
    pub(crate) fn is_outdated(&self) -> bool {
        self.route.state.borrow().chosen != Some(self.kind)
    }

    /// Waits until the caller should replace its connection.
    ///
    /// First the member must switch from the proxy to direct connections, or back.
    /// Then the old connection must receive nothing for [`SILENCE_MAX`].
    /// `read_bytes` returns the total number of bytes that the old connection has received.
    pub(crate) async fn outdated_and_silent(&self, read_bytes: impl Fn() -> u64) {
        loop {
            self.route.until(|state| state.chosen != Some(self.kind)).await;
            let before = read_bytes();
            sleep(SILENCE_MAX).await;
            if read_bytes() == before {
                return;
            }
        }
    }

    async fn open(&self, purpose: Purpose) -> io::Result<BoxSocket> {
        let Route { url, server, .. } = &*self.route;
        match self.via(purpose) {
            Some(via) => server.open(&self.dialer, url, via.is_tunnel).await,
            None => self.dialer.direct(url).await,
        }
    }

    /// Adds to an error of this way what is known about the other one.
    fn explain(&self, error: &io::Error) -> io::Error {
        let (route, state) = (&self.route, self.route.state.borrow());
        if self.kind == Kind::Proxy {
            // Never return `ConnectionRefused` here. The caller would take a stopped proxy for a crashed peer.
            let kind = if is_tls_fault(error) { error.kind() } else { ErrorKind::Other };
            return io::Error::new(kind, route.both_ways(state.direct.error(), Some(error)));
        }
        let text = route.both_ways(Some(error), state.proxy.error());
        let silence = (error.kind() == ErrorKind::TimedOut).then_some(self.dialer.timeout);
        io::Error::new(error.kind(), Unreached { text, silence })
    }

    fn start_probe(self) {
        if self.route.state.send_if_modified(|state| state.begin_probe(self.kind)) {
            let before = self.route.state.borrow().chosen;
            let mut probe = Probe { way: self, before, error: Some(ErrorKind::Interrupted.into()) };
            tokio::spawn(async move { probe.run().await });
        }
    }

    /// Checks that a member answers on this way.
    ///
    /// A TLS handshake does not show that. The peer may still refuse the address from which the connection comes.
    async fn ask_for_member(&self) -> io::Result<()> {
        let mut client = HttpClient::new(self.open(Purpose::Question).await?);
        let forwarder = self.via(Purpose::Question).filter(Via::forwards);
        let mut request = probe_request(&self.route.url);
        if let Some(via) = &forwarder {
            request = via.forwarded(&request);
        }
        let within = self.dialer.patient().timeout;
        let head = match client.get(&request, &HeadLimits::default(), within).await {
            Ok(head) => head,
            Err(ConnectionError::Io(error)) => return Err(error),
            Err(error) => return Err(io::Error::other(error)),
        };
        let (status, (text, _)) = (head.status, client.text(&head, within).await);
        // A starting member refuses the probe, but sends its cluster id. Accept that answer,
        // because the members of a new cluster must reach each other before they finish starting.
        if head.headers.get(CLUSTER_ID).is_some() || check_probe_response(status, &text).is_ok() {
            return Ok(());
        }
        Err(match forwarder {
            Some(_) => refusal(status),
            None => io::Error::other(format!(
                "a server that is no member answered with status {status}"
            )),
        })
    }
}

/// A running probe. It records its result on drop, because the runtime may drop its task.
struct Probe {
    way: Way,
    /// The way that was chosen at the start. If both ways are probed, the slower one does not replace the faster one.
    before: Option<Kind>,
    error: Option<io::Error>,
}

impl Probe {
    async fn run(&mut self) {
        self.error = self.way.ask_for_member().await.err();
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        let Way { route, kind, .. } = &self.way;
        let wins = self.error.is_none() && route.state.borrow().chosen == self.before;
        #[cfg(feature = "tracing")]
        if wins {
            let (address, proxy) = (route.url.to_string(), route.server.to_string());
            match kind {
                Kind::Proxy => tracing::info!(address, proxy, "reaching a peer through a proxy"),
                Kind::Direct => tracing::info!(address, proxy, "reaching a peer without its proxy"),
            }
        }
        route.state.send_modify(|state| {
            let failure = self.error.take().map(|error| (Instant::now(), error));
            if wins {
                state.chosen = Some(*kind);
            }
            *state.probes(*kind) = Probes { is_running: false, failure };
        });
    }
}

/// The proxy of a connection.
#[derive(Clone, Debug)]
pub struct Via {
    way: Way,
    is_tunnel: bool,
}

impl Via {
    /// Whether the proxy reads the requests. Then each needs a whole URL, and the proxy may answer it itself.
    #[must_use]
    pub const fn forwards(&self) -> bool {
        !self.is_tunnel
    }

    /// Returns the value of the header `Proxy-Authorization`.
    #[must_use]
    pub fn authorization(&self) -> Option<String> {
        self.way.route.server.authorization()
    }

    /// Returns the start of a request as the proxy needs it. `start` contains at least the first line.
    pub(crate) fn forwarded(&self, start: &[u8]) -> Vec<u8> {
        self.way.route.server.forwarded(start, &self.way.route.url)
    }

    /// Reports that a request got no response. A probe then tries the direct way.
    pub fn failed(&self) {
        self.way.failed();
    }

    /// Returns the error for a response that the proxy has made itself. A probe then tries the direct way.
    #[must_use]
    pub fn refusal(&self, status: u16) -> io::Error {
        self.way.failed();
        self.way.explain(&refusal(status))
    }

    /// Whether dials go directly by now. Then the connection should get no further request.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.way.is_outdated()
    }
}

/// Why neither way has reached a peer.
#[derive(Debug)]
pub(crate) struct Unreached {
    text: String,
    /// How long the direct dial has waited, if it got no answer.
    pub(crate) silence: Option<Duration>,
}

impl fmt::Display for Unreached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl error::Error for Unreached {}
