//! A network in memory whose links have a rate and a delay, for tests on tokio's paused clock.
//!
//! Each node has one outgoing link. Its connections share it, as TCP connections do.

use raftwire::transport::{
    BoxSocket, Dial, DialFuture, PeerUrl, Transport, TransportConfig, TransportError,
    TransportMessage,
};
use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// How many bytes a socket accepts before its link takes them. A sender sees no progress while they leave.
const SOCKET_BYTES: usize = 1 << 20;

/// The network. All clones are the same one.
#[derive(Clone, Debug)]
pub struct Links(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_per_second: u32,
    delay: Duration,
    nodes: Mutex<HashMap<u64, Node>>,
    /// For a sender and a receiver: bytes that would arrive after this time are kept back.
    held: watch::Sender<HashMap<(u64, u64), Instant>>,
}

/// Passes a connection to a transport, whatever its type of messages is.
trait Accept: Debug + Send + Sync {
    fn pass(&self, socket: BoxSocket) -> Result<(), TransportError>;
}

impl<M: TransportMessage> Accept for Transport<M> {
    fn pass(&self, socket: BoxSocket) -> Result<(), TransportError> {
        self.accept(socket, None)
    }
}

#[derive(Debug)]
struct Node {
    transport: Arc<dyn Accept>,
    busy_until: Instant,
    sent_bytes: usize,
}

struct Dialer(Links, u64);

impl Links {
    /// Returns a network in which each node sends at this rate, and each byte then travels for `delay`.
    #[must_use]
    pub fn new(megabits: u32, delay: Duration) -> Self {
        Self::with_rate(megabits * 125_000, delay)
    }

    /// Does what [`new`](Self::new) does, for a rate in bytes.
    #[must_use]
    pub fn with_rate(bytes_per_second: u32, delay: Duration) -> Self {
        crate::deadline();
        let (nodes, held) = (Mutex::default(), watch::Sender::default());
        Self(Arc::new(Shared { bytes_per_second, delay, nodes, held }))
    }

    /// Returns the address of a node. Its port is its id.
    #[must_use]
    pub fn address(node: u64) -> String {
        format!("http://127.0.0.1:{node}")
    }

    /// Makes a transport dial through this network.
    pub fn configure(&self, config: &mut TransportConfig) {
        config.urls = vec![Self::address(config.id.0).parse().unwrap()];
        config.dial = Some(Arc::new(Dialer(self.clone(), config.id.0)));
        config.trusts_network = true;
    }

    /// Passes the connections for `node` to its transport.
    pub fn plug<M: TransportMessage>(&self, node: u64, transport: &Transport<M>) {
        let plugged = Node {
            transport: Arc::new(transport.clone()),
            busy_until: Instant::now(),
            sent_bytes: 0,
        };
        self.0.nodes.lock().unwrap().insert(node, plugged);
    }

    /// Keeps back all bytes from one node to another.
    pub fn hold(&self, from: u64, to: u64) {
        self.hold_after(from, to, Instant::now());
    }

    /// Keeps back only the bytes that would arrive after `time`, which may be in the past.
    pub fn hold_after(&self, from: u64, to: u64, time: Instant) {
        self.0.held.send_modify(|held| _ = held.insert((from, to), time));
    }

    /// Delivers the bytes that were kept back, and all further ones.
    pub fn release(&self, from: u64, to: u64) {
        self.0.held.send_modify(|held| _ = held.remove(&(from, to)));
    }

    /// Returns how many bytes a node has sent.
    #[must_use]
    pub fn sent_bytes(&self, node: u64) -> usize {
        self.0.nodes.lock().unwrap()[&node].sent_bytes
    }

    /// Returns when the link of `node` has sent `bytes` more.
    fn reserve(&self, node: u64, bytes: usize) -> Instant {
        let mut nodes = self.0.nodes.lock().unwrap();
        let node = nodes.get_mut(&node).unwrap();
        let time = Duration::from_secs(bytes as u64) / self.0.bytes_per_second;
        node.sent_bytes += bytes;
        node.busy_until = node.busy_until.max(Instant::now()) + time;
        node.busy_until
    }

    /// Carries one direction of a connection.
    async fn carry(
        self,
        (from, to): (u64, u64),
        mut input: impl AsyncRead + Unpin,
        mut output: impl AsyncWrite + Unpin,
    ) {
        let (sender, mut travelling) = mpsc::channel(1024);
        let mut held = self.0.held.subscribe();
        let send = async move {
            // A time slot takes 2 ms. tokio's timers have whole milliseconds, so the next slot is reserved 1 ms early.
            let mut buffer = vec![0; self.0.bytes_per_second as usize / 500];
            while let Ok(len @ 1..) = input.read(&mut buffer).await {
                let sent = self.reserve(from, len);
                if sender.send((sent + self.0.delay, buffer[..len].to_vec())).await.is_err() {
                    return;
                }
                sleep_until(sent - Duration::from_millis(1)).await;
            }
        };
        let deliver = async move {
            while let Some((arrival, bytes)) = travelling.recv().await {
                sleep_until(arrival).await;
                let is_open = held
                    .wait_for(|held| held.get(&(from, to)).is_none_or(|time| arrival <= *time))
                    .await
                    .is_ok();
                if !is_open || output.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            let _ = output.shutdown().await;
        };
        tokio::join!(send, deliver);
    }
}

impl Dial for Dialer {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let Self(links, from) = self;
        let to: u64 = url.authority().rsplit(':').next().unwrap().parse().unwrap();
        let transport = links.0.nodes.lock().unwrap().get(&to).map(|node| node.transport.clone());
        let (links, from) = (links.clone(), *from);
        Box::pin(async move {
            let ((dialed, near), (accepted, far)) = (duplex(SOCKET_BYTES), duplex(SOCKET_BYTES));
            let transport = transport.ok_or(io::ErrorKind::ConnectionRefused)?;
            transport.pass(Box::new(accepted)).map_err(io::Error::other)?;
            let ((near_input, near_output), (far_input, far_output)) = (split(near), split(far));
            tokio::spawn(links.clone().carry((from, to), near_input, far_output));
            tokio::spawn(links.carry((to, from), far_input, near_output));
            Ok(Box::new(dialed) as BoxSocket)
        })
    }
}
