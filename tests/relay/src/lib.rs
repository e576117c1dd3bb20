//! TCP relays between the members of a cluster, and network namespaces for them.
//!
//! Benchmarks use the relays to simulate a slow network. Tests use them to pause or close connections.
//!
//! This crate is internal to raftwire, and has no stable API.
//!
//! The relays run on a separate thread of the calling process. So a benchmark does not count their CPU time for any member.

#![allow(clippy::disallowed_methods, reason = "only the codec must do without clocks and threads")]
#![allow(clippy::missing_errors_doc, reason = "each error is one of the operating system")]

mod line;
#[cfg(target_os = "linux")]
pub mod namespace;
#[cfg(test)]
mod tests;
mod timer;

pub use line::Line;
pub use timer::Timer;

use line::Carrier;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io, thread};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;

/// How long a relay waits after `accept` has failed, for example because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// The maximum size of the head of an HTTP request. The transport has the same limit.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;

/// Describes a connection to the function that was passed to [`Relays::set_rule`].
#[derive(Clone, Debug)]
pub struct Connection {
    /// The address of the relay that accepted the connection.
    pub relay: SocketAddr,
    /// The first bytes from the client: the head of an HTTP request, or the start of a TLS handshake.
    ///
    /// This is empty unless [`Line::reads_heads`] is set.
    pub head: Vec<u8>,
}

/// Whether a relay forwards, pauses or closes a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    Open,
    /// The connection stays open, but the relay forwards no bytes.
    Held,
    /// The relay closes the connection, and drops the bytes in flight.
    Cut,
}

/// The relays of one cluster.
///
/// All relays share the delay and the bandwidth of one [`Line`]. Dropping this value closes their ports and connections.
pub struct Relays {
    shared: Arc<Shared>,
    runtime: Handle,
    /// The relay thread, and a channel that stops the thread when its sender is dropped.
    thread: Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>,
}

struct Shared {
    carrier: Carrier,
    state: Mutex<State>,
}

struct State {
    rule: Box<dyn Fn(&Connection) -> Passage + Send>,
    /// The address of each relay, and the task that accepts its connections.
    relays: BTreeMap<SocketAddr, AbortHandle>,
    /// The open connections, each with a flag that pauses it. Removing a connection from this list closes it.
    connections: Vec<(Connection, watch::Sender<bool>)>,
}

impl Relays {
    /// Starts the relay thread. The relays forward all connections until you call [`set_rule`](Self::set_rule).
    pub fn start(line: Line) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        let run = move || drop(runtime.block_on(ended));
        let thread = Some((end, thread::Builder::new().name("relay".into()).spawn(run)?));
        let _inside = handle.enter();
        let rule = Box::new(|_: &Connection| Passage::Open);
        let state = Mutex::new(State { rule, relays: BTreeMap::new(), connections: Vec::new() });
        let shared = Arc::new(Shared { carrier: Carrier::start(line)?, state });
        Ok(Self { shared, runtime: handle.clone(), thread })
    }

    /// Starts a relay in front of a member, and returns its address.
    pub fn in_front_of(&self, member: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, address) = listen()?;
        self.serve(listener, member).map(|()| address)
    }

    /// Relays each connection of `listener` to a member.
    pub fn serve(&self, listener: TcpListener, member: SocketAddr) -> io::Result<()> {
        let _inside = self.runtime.enter();
        listener.set_nonblocking(true)?;
        let (relay, shared) = (listener.local_addr()?, self.shared.clone());
        let listener = tokio::net::TcpListener::from_std(listener)?;
        // Hold the lock until the relay is registered. Otherwise `admit` could refuse its first connection.
        let mut state = self.shared.state();
        let accepting = self.runtime.spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((dialer, _)) => {
                        _ = tokio::spawn(shared.clone().relay(dialer, relay, member))
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        state.relays.insert(relay, accepting.abort_handle());
        Ok(())
    }

    /// Closes the port and the connections of one relay.
    pub fn close(&self, relay: SocketAddr) {
        let mut state = self.shared.state();
        state.relays.remove(&relay).iter().for_each(AbortHandle::abort);
        state.connections.retain(|(connection, _)| connection.relay != relay);
    }

    /// Sets the function that decides whether each connection is forwarded, paused or closed.
    ///
    /// The rule applies at once to open connections. For a new connection, it applies after the relay has read the request head.
    pub fn set_rule(&self, rule: impl Fn(&Connection) -> Passage + Send + 'static) {
        let mut state = self.shared.state();
        state.connections.retain(|(connection, is_held)| {
            let passage = rule(connection);
            is_held.send_replace(passage != Passage::Open);
            passage != Passage::Cut
        });
        state.rule = Box::new(rule);
    }

    /// While `is_bypassed` is true, the relays skip the bandwidth limit and most of the delay.
    ///
    /// This speeds up work that is not measured.
    pub fn bypass(&self, is_bypassed: bool) {
        self.shared.carrier.bypass(is_bypassed);
    }

    /// Returns the total number of bytes that the relays have received, in both directions.
    pub fn bytes(&self) -> u64 {
        self.shared.carrier.bytes()
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        if let Some((end, thread)) = self.thread.take() {
            drop(end);
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Relays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.shared.state().relays.keys()).finish()
    }
}

/// Binds the port of a relay. The address of its member need not be known yet.
pub fn listen() -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.local_addr().map(|address| (listener, address))
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn relay(
        self: Arc<Self>,
        mut dialer: TcpStream,
        relay: SocketAddr,
        member: SocketAddr,
    ) -> io::Result<()> {
        let head = if self.carrier.line.reads_heads { head(&mut dialer).await? } else { vec![] };
        let Some(mut is_held) = self.admit(Connection { relay, head: head.clone() }) else {
            return Ok(());
        };
        let mut carrying = std::pin::pin!(self.carrier.connect(dialer, &head, member));
        loop {
            let is_open = !*is_held.borrow_and_update();
            tokio::select! {
                biased;
                changed = is_held.changed() => if changed.is_err() { return Ok(()) },
                carried = &mut carrying, if is_open => return carried,
            }
        }
    }

    /// Registers a new connection, and returns the flag that pauses it. Returns `None` if the connection must be closed.
    fn admit(&self, connection: Connection) -> Option<watch::Receiver<bool>> {
        let mut state = self.state();
        let passage = (state.rule)(&connection);
        if passage == Passage::Cut || !state.relays.contains_key(&connection.relay) {
            return None;
        }
        let (sender, is_held) = watch::channel(passage == Passage::Held);
        state.connections.retain(|(_, sender)| !sender.is_closed());
        state.connections.push((connection, sender));
        Some(is_held)
    }
}

async fn head(dialer: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = Vec::with_capacity(1024);
    while !head.starts_with(&[TLS_HANDSHAKE]) && !head.windows(4).any(|it| it == b"\r\n\r\n") {
        if head.len() > HEAD_BYTES_MAX || dialer.read_buf(&mut head).await? == 0 {
            return Err(io::ErrorKind::InvalidData.into());
        }
    }
    Ok(head)
}
