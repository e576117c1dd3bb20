//! The process of a node, and the requests that drive it. All its work runs on one thread.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::TcpListener;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raftwire::transport::{Driver, PeerStats, TransportConfig};
use raftwire::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

use super::bare::{self, Flat};
use super::socket::Writes;
use super::{groups, openraft, openraft_09, plain, raft_rs};
use crate::bench::process::{Request, serve, write};

pub(super) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The id of the node that leads, and proposes all values.
pub(super) const LEADER: u64 = 1;

/// Each byte of a value. It is a letter, so that JSON need not escape it.
pub(super) const VALUE_BYTE: u8 = b'v';
pub(super) const VALUE_BYTES_MAX: u32 = 65_536;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Network {
    Raftwire,
    Tonic,
    /// Only for openraft.
    Json,
    PlainSocket,
    BareSocket,
    /// All nodes are in this process, and call each other.
    None,
}

impl Network {
    /// Returns the reader of the plain or the bare socket. Other networks have none.
    pub(super) fn reader<T: Flat>(self) -> Option<bare::Read<T>> {
        match self {
            Self::PlainSocket => Some(plain::read),
            Self::BareSocket => Some(bare::read),
            _ => None,
        }
    }
}

/// The timeouts of all libraries. On a busy machine, the defaults would cause elections.
pub(super) const HEARTBEAT_MS: u64 = 2000;
pub(super) const ELECTION_MS: Range<u64> = 20_000..21_000;

/// Returns the settings of the transport for a node of openraft.
pub(super) fn host_settings(id: MemberId, listener: &TcpListener) -> Outcome<TransportConfig> {
    let mut settings = TransportConfig::new(id, ClusterId(1));
    settings.urls = vec![format!("http://{}", listener.local_addr()?).parse()?];
    Ok(settings)
}

/// Returns how many entries a node of openraft keeps for a slow follower.
///
/// The limits are high, because only the contender `raftwire` can send snapshots.
pub(super) fn kept_entries(value_bytes: u32) -> u64 {
    20_000.min((256 << 20) / u64::from(value_bytes.max(1)))
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Kind {
    /// The number is the length of a value. It decides how many entries the log keeps.
    Openraft(Network, u32),
    Openraft09(Network, u32),
    RaftRs(Network),
    /// No raft, only its messages, in this many groups. With 0 the transport has no groups.
    Groups(u32),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) id: u64,
    pub(super) kind: Kind,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Url {
    pub(super) url: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Connect {
    pub(super) id: u64,
    /// The addresses of all nodes, in the order of their ids.
    pub(super) urls: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Load {
    /// How many values are on their way at a time.
    pub(super) window: usize,
    pub(super) bytes: u32,
    pub(super) time: Duration,
}

impl Load {
    pub(super) fn value(self) -> Bytes {
        vec![VALUE_BYTE; self.bytes as usize].into()
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Done {
    pub(super) operations: u64,
    pub(super) seconds: f64,
}

pub(super) trait Node: Send + Sync {
    /// Connects to the other nodes. The leader returns once it leads.
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>>;

    /// Runs a load on the leader. Returns the number of values once all nodes have them.
    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>>;

    /// Returns the statistics of raftwire. They are empty on any other network.
    fn peers(&self) -> Vec<PeerStats>;
}

/// Waits until all streams of raftwire are open. Before that, each message would be a request of its own.
pub(super) async fn streams_open(node: &dyn Node) {
    let streams = || node.peers().into_iter().flat_map(|peer| peer.streams);
    while !streams().all(|it| it.is_incoming_open && it.is_outgoing_open) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Answers requests until there are no more.
pub(crate) fn run() -> ExitCode {
    // All contenders get the same allocator.
    raftwire_openraft::raise_glibc_thresholds();
    let (driver, mut nodes) = (Driver::start(), BTreeMap::new());
    serve(|request, reply| {
        let driver = driver.as_ref().map_err(ToString::to_string)?;
        answer(request, reply, driver, &mut nodes).map_err(|error| error.to_string())
    })
}

fn answer(
    request: Request<'_>,
    reply: &mut Vec<u8>,
    driver: &Driver,
    nodes: &mut BTreeMap<u64, Arc<dyn Node>>,
) -> Outcome<()> {
    let node = |id| nodes.get(&id).cloned().ok_or("the node is not started");
    match request.op {
        "stop" => Ok(()),
        "usage" => Ok(write(reply, request.consumed)?),
        "writes" => {
            let streams = nodes.values().flat_map(|node| node.peers()).flat_map(|it| it.streams);
            let ours = streams.map(|it| Writes { calls: it.write_calls, bytes: it.written_bytes });
            Ok(write(reply, ours.chain([Writes::counted()]).sum::<Writes>())?)
        }
        "start" => {
            let Start { id, kind } = request.body()?;
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let url = format!("http://{}", listener.local_addr()?);
            nodes.insert(id, run_on(driver, start(id, kind, listener))?);
            Ok(write(reply, Url { url })?)
        }
        "connect" => {
            let Connect { id, urls } = request.body()?;
            let node = node(id)?;
            run_on(driver, async move { node.connect(urls).await })
        }
        "run" => {
            let (load, node, began) = (request.body()?, node(LEADER)?, Instant::now());
            let operations = run_on(driver, async move { node.run(load).await })?;
            Ok(write(reply, Done { operations, seconds: began.elapsed().as_secs_f64() })?)
        }
        _ => Ok(request.unknown()?),
    }
}

async fn start(id: u64, kind: Kind, listener: TcpListener) -> Outcome<Arc<dyn Node>> {
    Ok(match kind {
        Kind::Openraft(network, bytes) => {
            Arc::new(openraft::start(id, network, bytes, listener).await?)
        }
        Kind::Openraft09(network, bytes) => {
            Arc::new(openraft_09::start(id, network, bytes, listener).await?)
        }
        Kind::RaftRs(network) => Arc::new(raft_rs::start(id, network, listener)?),
        Kind::Groups(count) => Arc::new(groups::start(id, count, listener)?),
    })
}

fn run_on<T: Send + 'static>(
    driver: &Driver,
    work: impl Future<Output = Outcome<T>> + Send + 'static,
) -> Outcome<T> {
    driver.handle().block_on(driver.handle().spawn(work))?
}
