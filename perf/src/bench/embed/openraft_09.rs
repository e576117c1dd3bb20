//! A node of openraft 0.9 with typed commands, its log in memory, and a state machine that keeps nothing.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, try_join_all};
use openraft_09::error::{
    Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError,
    Unreachable,
};
use openraft_09::network::RPCOption;
use openraft_09::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft_09::storage::RaftStateMachine;
use openraft_09::{
    AnyError, BasicNode, Config, Entry, EntryPayload, LogId, RaftMetrics, RaftNetwork,
    RaftNetworkFactory, RaftSnapshotBuilder, Snapshot, SnapshotMeta, SnapshotPolicy, StorageError,
    StoredMembership, Vote,
};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerStats, Transport};
use raftwire_openraft_09::{GroupId, Host, MemoryLog, Serde, member_of};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::node::{
    ELECTION_MS, HEARTBEAT_MS, LEADER, Load, Network, Node, Outcome, host_settings, kept_entries,
    streams_open,
};
use super::plain::Typed;
use super::socket;

openraft_09::declare_raft_types!(Types: D = Command, R = ());

type Raft = openraft_09::Raft<Types>;
type Meta = SnapshotMeta<u64, BasicNode>;
type Stored<T> = Result<T, StorageError<u64>>;
type Failure<E = openraft_09::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Put { key: u64, value: String },
}

pub(super) struct Openraft(u64, Raft, Option<Transport<Message>>);

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

pub(super) async fn start(
    id: u64,
    network: Network,
    value_bytes: u32,
    listener: TcpListener,
) -> Outcome<Openraft> {
    let kept = kept_entries(value_bytes);
    let config = Arc::new(Config {
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MS.start,
        election_timeout_max: ELECTION_MS.end,
        max_in_snapshot_log_to_keep: kept,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(kept / 4),
        ..Config::default()
    });
    let (log, machine) = (MemoryLog::new(), Machine::default());
    if let Network::Raftwire = network {
        let host = Host::start(host_settings(member_of(&id), &listener)?, listener)?;
        let network = host.network_with(GroupId(0), Serde::STRICT);
        let raft = Raft::new(id, config, network.clone(), log, machine).await?;
        network.serve(&raft);
        return Ok(Openraft(id, raft, Some(host.transport().clone())));
    }
    let raft = Raft::new(id, config, Factory(network), log, machine).await?;
    LOCAL.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft.clone());
    let (mut sockets, served) = (socket::accept(listener)?, raft.clone());
    tokio::spawn(async move {
        while let Some(Ok(socket)) = sockets.next().await {
            tokio::spawn(serve(served.clone(), Typed::new(socket)));
        }
    });
    Ok(Openraft(id, raft, None))
}

impl Node for Openraft {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            if let Self(LEADER, raft, _) = self {
                let nodes = (1..).zip(urls.into_iter().map(BasicNode::new));
                raft.initialize(nodes.collect::<BTreeMap<_, _>>()).await?;
                raft.wait(Some(super::ANSWER_TIME_MAX))
                    .applied_index_at_least(Some(1), "the election")
                    .await?;
                streams_open(self).await;
            }
            Ok(())
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            let (value, end) =
                (String::from_utf8(load.value().into())?, Instant::now() + load.time);
            let propose = |_| tokio::spawn(propose(self.1.clone(), value.clone(), end));
            let counts = try_join_all((0..load.window).map(propose)).await?;
            let all_have_it = |metrics: &RaftMetrics<u64, BasicNode>| {
                let mut matched = metrics.replication.iter().flat_map(|all| all.values());
                matched.all(|id| id.map(|id| id.index) == metrics.last_log_index)
            };
            self.1.wait(Some(super::ANSWER_TIME_MAX)).metrics(all_have_it, "the followers").await?;
            counts.into_iter().sum()
        })
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.2.iter().flat_map(Transport::stats).collect()
    }
}

/// Writes one value after the other, and returns how many.
async fn propose(raft: Raft, value: String, end: Instant) -> Outcome<u64> {
    let mut key = 0;
    while key == 0 || Instant::now() < end {
        raft.client_write(Command::Put { key, value: value.clone() }).await?;
        key += 1;
    }
    Ok(key)
}

/// What the plain socket carries.
#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
}

async fn serve(raft: Raft, mut socket: Typed) -> Outcome<()> {
    loop {
        let request = socket.receive().await?;
        match request {
            Request::Append(request) => {
                let response = raft.append_entries(request).await?;
                socket.send(&response).await?;
            }
            Request::Vote(request) => {
                let response = raft.vote(request).await?;
                socket.send(&response).await?;
            }
        }
    }
}

struct Factory(Network);

enum Client {
    /// The URL, and the connection while no call uses it. A call that is dropped closes its connection.
    Plain(String, Option<Box<Typed>>),
    Local(Raft),
}

impl RaftNetworkFactory<Types> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client {
        match (self.0, LOCAL.lock().unwrap_or_else(PoisonError::into_inner).get(&target)) {
            (Network::None, Some(raft)) => Client::Local(raft.clone()),
            _ => Client::Plain(node.addr.clone(), None),
        }
    }
}

async fn call<T: DeserializeOwned>(
    url: &str,
    idle: &mut Option<Box<Typed>>,
    request: Request,
) -> Outcome<T> {
    let mut socket = match idle.take() {
        Some(socket) => socket,
        None => {
            let url = url.parse()?;
            Box::new(Typed::new(Box::pin(socket::connect(&url)).await?))
        }
    };
    socket.send(&request).await?;
    let response = socket.receive().await?;
    *idle = Some(socket);
    Ok(response)
}

const NO_SNAPSHOTS: &str = "this network sends no snapshots";

fn failed<E: std::error::Error>(error: impl ToString) -> Failure<E> {
    Unreachable::new(&AnyError::error(error.to_string())).into()
}

impl RaftNetwork<Types> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failure> {
        match self {
            Self::Plain(url, idle) => {
                call(url, idle, Request::Append(request)).await.map_err(failed)
            }
            // A box keeps the large future out of the calls of the plain socket.
            Self::Local(raft) => Box::pin(raft.append_entries(request)).await.map_err(failed),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, Failure> {
        match self {
            Self::Plain(url, idle) => call(url, idle, Request::Vote(request)).await.map_err(failed),
            Self::Local(raft) => raft.vote(request).await.map_err(failed),
        }
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Failure<InstallSnapshotError>> {
        Err(failed(NO_SNAPSHOTS))
    }

    async fn full_snapshot(
        &mut self,
        _: Vote<u64>,
        _: Snapshot<Types>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        Err(Unreachable::new(&AnyError::error(NO_SNAPSHOTS)).into())
    }
}

/// The last entry and the last membership that were applied.
#[derive(Clone, Default)]
struct Machine(Meta);

impl Machine {
    fn snapshot(&self) -> Snapshot<Types> {
        Snapshot { meta: self.0.clone(), snapshot: Box::default() }
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        Ok((self.0.last_log_id, self.0.last_membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<()>>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        let mut responses = Vec::new();
        for Entry { log_id, payload } in entries {
            self.0.last_log_id = Some(log_id);
            if let EntryPayload::Membership(members) = payload {
                self.0.last_membership = StoredMembership::new(Some(log_id), members);
            }
            responses.push(());
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, _: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        self.0 = meta.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.0.last_log_id.map(|_| self.snapshot()))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        Ok(self.snapshot())
    }
}
