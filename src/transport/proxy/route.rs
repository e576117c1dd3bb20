//! Chooses whether an address is dialed directly or through its proxy.
//!
//! A failed direct dial starts a *check*, in a task of its own. The check probes the peer through the proxy, and then dials
//! directly once more. Only if the probe works and that dial fails, the route changes to the proxy. So a peer that restarts
//! stays direct. And no dial to a peer that was once reached directly waits for a proxy.
//!
//! While the route uses the proxy, a check only dials directly. If that works, the route changes back.
//!
//! `tunnel.rs` speaks with the proxy.

use super::server::Server;
use super::tunnel::refusal;
use crate::transport::client::probe_request;
use crate::transport::first::{First, first};
use crate::transport::socket::write_all;
use crate::transport::{BoxSocket, ConnectionError, Dial, PeerUrl};
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{error, fmt};
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a direct dial to a new address may be silent before the proxy is tried too. RFC 8305 has the same delay.
const HEAD_START: Duration = Duration::from_millis(250);

/// How often a refused direct dial is repeated while the proxy has not answered.
const DIRECT_RETRY: Duration = Duration::from_millis(100);

/// The shortest time between two checks of an address that was reached before.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// The time between two checks after the proxy has refused the login. Many refused logins could lock the account.
const LOGIN_PAUSE: Duration = Duration::from_secs(30);

/// How often an open stream through a proxy starts a check.
const RECHECK_PERIOD: Duration = Duration::from_secs(3);

/// Makes the connections to peers and to proxies.
#[derive(Clone, Debug)]
pub struct Dialer {
    dial: Arc<dyn Dial>,
    /// How long each step may take, except for a TLS handshake.
    pub(super) timeout: Duration,
    #[cfg(feature = "tls-no-provider")]
    pub(super) tls: Option<crate::tls::Tls>,
}

impl Dialer {
    /// Creates a dialer that cannot use TLS within a tunnel.
    #[must_use]
    pub fn new(dial: Arc<dyn Dial>, timeout: Duration) -> Self {
        Self {
            dial,
            timeout,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
        }
    }

    /// Returns a dialer with these settings for TLS.
    #[cfg(feature = "tls-no-provider")]
    #[must_use]
    pub fn with_tls(self, tls: Option<crate::tls::Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Connects to `url` without a proxy.
    ///
    /// # Errors
    ///
    /// The dial fails, or takes too long.
    pub async fn direct(&self, url: &PeerUrl) -> io::Result<BoxSocket> {
        self.in_time(url.is_tls(), self.dial.dial(url)).await
    }

    /// Checks that a direct dial reaches a server, and not a firewall that accepts each connection and then closes it.
    async fn reach(&self, url: &PeerUrl) -> io::Result<()> {
        let mut socket = self.direct(url).await?;
        // The handshake has shown that already.
        if url.is_tls() {
            return Ok(());
        }
        let answer = async {
            write_all(&mut socket, &probe_request(url)).await?;
            socket.read_u8().await.map(drop)
        };
        // etcd listens long before it answers.
        timeout(HEAD_START, answer).await.unwrap_or(Ok(()))
    }

    /// Runs a step of a dial. If it is late, the error contains [`ConnectionError::DialTimeout`].
    #[cfg_attr(not(feature = "tls-no-provider"), expect(unused_variables, reason = "no TLS"))]
    pub(super) async fn in_time<T>(
        &self,
        has_handshake: bool,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let within = self.timeout;
        #[cfg(feature = "tls-no-provider")]
        let within = match self.tls.as_ref().filter(|_| has_handshake) {
            Some(tls) => within.saturating_add(tls.config().handshake_timeout),
            None => within,
        };
        let late = |_| io::Error::new(ErrorKind::TimedOut, ConnectionError::DialTimeout(within));
        timeout(within, step).await.map_err(late)?
    }
}

/// What a connection will carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// Requests with raft's data. They take the proxy only after a direct dial has failed.
    Raft,
    /// The same, and then another protocol than HTTP. That needs a tunnel.
    Upgrade,
    /// Requests with a short deadline. At a new address they do not wait long for a silent direct dial.
    Question,
}

/// The way to one address.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) url: PeerUrl,
    server: Arc<Server>,
    state: watch::Sender<State>,
}

#[derive(Debug, Default)]
struct State {
    way: Way,
    /// How many direct dials have worked.
    direct_dials: u64,
    is_checking: bool,
    last_check: Option<Instant>,
    /// Why the route has changed to the proxy.
    direct_error: String,
    /// Why the last check has not chosen the proxy.
    proxy_error: Option<io::Error>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Way {
    /// Neither way has worked yet.
    #[default]
    Unknown,
    /// Only the proxy has worked, but a direct dial is still under way.
    LikelyProxy,
    Proxy,
    Direct,
}

impl State {
    fn uses_proxy(&self, purpose: Purpose) -> bool {
        self.way == Way::Proxy || self.way == Way::LikelyProxy && purpose == Purpose::Question
    }

    /// Whether a dial that has failed directly waits for the check. It does not wait for a proxy that has failed before.
    fn is_undecided(&self) -> bool {
        self.is_checking && self.way != Way::Direct && self.proxy_error.is_none()
    }

    /// Returns the shortest time between two checks.
    fn check_pause(&self) -> Duration {
        match &self.proxy_error {
            Some(error) if error.kind() == ErrorKind::PermissionDenied => LOGIN_PAUSE,
            _ if self.way == Way::Unknown => HEAD_START,
            _ => CHECK_PAUSE,
        }
    }
}

impl Route {
    pub(super) fn new(url: PeerUrl, server: Arc<Server>) -> Self {
        Self { url, server, state: watch::Sender::default() }
    }

    /// Connects to the peer, whose addresses are `urls`.
    pub(super) async fn dial(
        self: Arc<Self>,
        dialer: &Dialer,
        urls: &[PeerUrl],
        purpose: Purpose,
    ) -> io::Result<(BoxSocket, Option<Via>)> {
        let chosen = self.until(|state| state.uses_proxy(purpose));
        if let First::Right(socket) = first(chosen, self.dial_directly(dialer, urls)).await {
            return Ok((socket?, None));
        }
        self.start_check(dialer, urls);
        let is_tunnel = purpose == Purpose::Upgrade || !self.server.forwards(&self.url);
        let socket = self.server.open(dialer, &self.url, is_tunnel).await;
        let socket = socket.map_err(|error| self.proxy_failed(&error))?;
        Ok((socket, Some(Via { route: self, is_tunnel })))
    }

    async fn dial_directly(
        self: &Arc<Self>,
        dialer: &Dialer,
        urls: &[PeerUrl],
    ) -> io::Result<BoxSocket> {
        let start = Instant::now();
        loop {
            let mut dialing = pin!(async {
                if self.state.borrow().way != Way::Direct {
                    dialer.reach(&self.url).await?;
                }
                dialer.direct(&self.url).await
            });
            let dialed = match timeout(HEAD_START, &mut dialing).await {
                Ok(dialed) => dialed,
                Err(_) => {
                    if self.state.borrow().way == Way::Unknown {
                        self.start_check(dialer, urls);
                    }
                    dialing.await
                }
            };
            let error = match dialed {
                Err(error) if !is_tls_fault(&error) => error,
                dialed => {
                    self.state.send_modify(reached_directly);
                    return dialed;
                }
            };
            self.start_check(dialer, urls);
            let decided = self.until(|state| !state.is_undecided());
            // A check that has chosen the proxy does not end the wait here, but in `dial`.
            if start.elapsed() >= dialer.timeout || timeout(DIRECT_RETRY, decided).await.is_ok() {
                let state = self.state.borrow();
                let by_proxy = state.proxy_error.as_ref().map(ToString::to_string);
                let text = self.both_ways(&error, by_proxy.as_deref().unwrap_or("still trying"));
                let silence = (error.kind() == ErrorKind::TimedOut).then_some(dialer.timeout);
                return Err(io::Error::new(error.kind(), Unreached { text, silence }));
            }
        }
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) {
        let _ = self.state.subscribe().wait_for(holds).await;
    }

    /// Starts a check, unless one is running or has just run.
    fn start_check(self: &Arc<Self>, dialer: &Dialer, urls: &[PeerUrl]) {
        let is_due = self.state.send_if_modified(|state| {
            let pause = state.check_pause();
            let is_due =
                !state.is_checking && state.last_check.is_none_or(|it| it.elapsed() >= pause);
            if is_due {
                (state.is_checking, state.last_check) = (true, Some(Instant::now()));
            }
            is_due
        });
        if is_due {
            tokio::spawn(Check(self.clone()).run(dialer.clone(), urls.to_vec()));
        }
    }

    /// The kind of this error is never that of a refused connection. A proxy that is down says nothing about the peer.
    fn proxy_failed(&self, error: &io::Error) -> io::Error {
        let kind = if is_tls_fault(error) { error.kind() } else { ErrorKind::Other };
        io::Error::new(kind, self.both_ways(&self.state.borrow().direct_error, error))
    }

    fn both_ways(&self, direct: impl fmt::Display, by_proxy: impl fmt::Display) -> String {
        format!("directly: {direct}; through the proxy {}: {by_proxy}", self.server)
    }
}

/// A running check. Dropping this ends it, because the runtime may drop its task.
struct Check(Arc<Route>);

impl Check {
    async fn run(self, dialer: Dialer, urls: Vec<PeerUrl>) {
        let Route { url, server, state } = &*self.0;
        let State { way, direct_dials, .. } = *state.borrow();
        if way != Way::Proxy {
            let probed = server.probe(&dialer, url).await;
            let has_failed = probed.is_err();
            state.send_modify(|state| state.proxy_error = probed.err());
            if has_failed {
                return;
            }
        }
        // The peer may have started since the direct dial failed, or may have another address that works.
        let mut dialing = pin!(reach_any(&dialer, url, &urls));
        let reached = match timeout(HEAD_START, &mut dialing).await {
            Ok(reached) => reached,
            Err(_) => {
                state.send_modify(|state| {
                    if state.way == Way::Unknown {
                        (state.way, state.direct_error) = (Way::LikelyProxy, "no response".into());
                    }
                });
                dialing.await
            }
        };
        state.send_modify(|state| match &reached {
            Ok(at) => {
                reached_directly(state);
                let text = format!("not needed, because {at} was reached directly");
                state.proxy_error = Some(io::Error::other(text));
            }
            Err(_) if state.direct_dials != direct_dials => {}
            Err(error) => (state.way, state.direct_error) = (Way::Proxy, error.to_string()),
        });
        #[cfg(feature = "tracing")]
        {
            let (address, proxy) = (url.to_string(), server.to_string());
            let is_proxied = state.borrow().way == Way::Proxy;
            match reached {
                Err(error) if is_proxied && way != Way::Proxy => {
                    tracing::info!(address, proxy, %error, "reaching a peer through a proxy");
                }
                Ok(_) if way == Way::Proxy => {
                    tracing::info!(address, "reaching a peer directly again");
                }
                _ => {}
            }
        }
    }
}

impl Drop for Check {
    fn drop(&mut self) {
        self.0.state.send_modify(|state| {
            state.is_checking = false;
            if state.way == Way::LikelyProxy {
                state.way = Way::Unknown;
            }
        });
    }
}

fn reached_directly(state: &mut State) {
    (state.way, state.proxy_error) = (Way::Direct, None);
    state.direct_dials += 1;
}

/// Returns the first address that a direct dial reaches, or else the error of `url`.
async fn reach_any<'a>(
    dialer: &Dialer,
    url: &'a PeerUrl,
    urls: &'a [PeerUrl],
) -> io::Result<&'a PeerUrl> {
    let Err(error) = dialer.reach(url).await else { return Ok(url) };
    for other in urls.iter().filter(|other| *other != url) {
        if dialer.reach(other).await.is_ok() {
            return Ok(other);
        }
    }
    Err(error)
}

/// Whether the dial has reached the peer, or needs another setting. A proxy would change neither.
fn is_tls_fault(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::Unsupported)
}

/// The proxy of a connection.
#[derive(Clone, Debug)]
pub struct Via {
    route: Arc<Route>,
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
        self.route.server.authorization()
    }

    /// Returns the start of a request as the proxy needs it. `start` contains at least the first line.
    pub(crate) fn forwarded(&self, start: &[u8]) -> Vec<u8> {
        self.route.server.forwarded(start, &self.route.url)
    }

    /// Returns the error for a response that the proxy has made itself.
    #[must_use]
    pub fn refusal(&self, status: u16) -> io::Error {
        self.route.proxy_failed(&refusal(status))
    }

    /// Whether direct dials work by now. Then the connection should get no further request.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.route.state.borrow().way == Way::Direct
    }

    /// Checks from time to time whether direct dials work, and resolves once they do.
    pub(crate) async fn outdated(&self, dialer: &Dialer, urls: impl Fn() -> Vec<PeerUrl>) {
        let mut is_direct = pin!(self.route.until(|state| state.way == Way::Direct));
        while timeout(RECHECK_PERIOD, &mut is_direct).await.is_err() {
            self.route.start_check(dialer, &urls());
        }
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
