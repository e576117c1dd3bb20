//! A node of openraft 0.9 with typed commands, and a state machine that only counts.

mod log;

use std::collections::BTreeMap;
use std::io::Cursor;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::StreamExt;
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
use raftwire_embedded::{Commands, Network};
use raftwire_openraft_09::{Forwarder, GroupId, Host, Packing, Postcard, Serde, member_of};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::openraft_node::{define_node, host_settings};
use crate::plain::Typed;
use crate::{socket, unary};

openraft_09::declare_raft_types!(Types: D = Command, R = ());

type Raft = openraft_09::Raft<Types>;
type Metrics = RaftMetrics<u64, BasicNode>;
type Meta = SnapshotMeta<u64, BasicNode>;
type Stored<T> = Result<T, StorageError<u64>>;
type Failure<E = openraft_09::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Put { key: u64, value: String },
    Set { key: u64, value: Vec<u8> },
    Many(Vec<Self>),
}

const fn pack(commands: Vec<Command>) -> Command {
    Command::Many(commands)
}

fn apply(ledger: &Ledger, index: u64, command: &Command) {
    match command {
        Command::Put { key, value } => ledger.apply(index, *key, value.as_bytes()),
        Command::Set { key, value } => ledger.apply(index, *key, value),
        Command::Many(all) => all.iter().for_each(|command| apply(ledger, index, command)),
    }
}

define_node!();

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

pub(super) async fn start(
    id: u64,
    network: Network,
    shape: Commands,
    listener: TcpListener,
    url: &str,
    ledger: Ledger,
) -> Outcome<Openraft> {
    let (config, log) = (config(id, shape.kept_entries()), log::Log::default());
    let machine = Machine(Default::default(), ledger);
    if let Network::Raftwire | Network::Pipelined | Network::Postcard = network {
        let host = Host::start(host_settings(member_of(&id), url)?, listener)?;
        let network = match network {
            Network::Postcard => host.network_with(GroupId(0), Postcard),
            Network::Pipelined => host.network_with(GroupId(0), Serde).with_pipelined_notices(),
            _ => host.network_with(GroupId(0), Serde),
        };
        let raft = Raft::new(id, config, network.clone(), log, machine).await?;
        network.serve(&raft);
        let forwarder = network.forwarder(&raft, Serde);
        return Ok(Openraft::on_raftwire(id, raft, shape, &host, forwarder));
    }
    let raft = Raft::new(id, config, Factory(network), log, machine).await?;
    LOCAL.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft.clone());
    let served = raft.clone();
    if network.is_unary() {
        unary::serve(network, listener, move |it| answer_unary(served.clone(), network, it))?;
    } else {
        let mut sockets = socket::accept(listener)?;
        tokio::spawn(async move {
            while let Some(Ok(socket)) = sockets.next().await {
                tokio::spawn(serve(served.clone(), Typed::new(socket)));
            }
        });
    }
    Ok(Openraft::on_other(id, raft, shape, network))
}

/// Returns a function that makes the command for a key.
fn commands(load: Load, shape: Commands) -> Outcome<impl Fn(u64) -> Command + Clone> {
    let value = String::from_utf8(value(load).into())?;
    Ok(move |key| {
        let value = value.clone();
        if shape.has_vector {
            Command::Set { key, value: value.into() }
        } else {
            Command::Put { key, value }
        }
    })
}

/// A request between two nodes, on the networks that raftwire is compared with.
#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Writes(Vec<Command>),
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
            Request::Writes(commands) => socket.send(&write_all(&raft, commands).await?).await?,
        }
    }
}

async fn answer_unary(raft: Raft, network: Network, request: Bytes) -> Outcome<Bytes> {
    let request = unary::decode(network, &request)?;
    match request {
        Request::Append(request) => unary::encode(network, &raft.append_entries(request).await?),
        Request::Vote(request) => unary::encode(network, &raft.vote(request).await?),
        Request::Writes(commands) => unary::encode(network, &write_all(&raft, commands).await?),
    }
}

async fn write_all(raft: &Raft, commands: Vec<Command>) -> Outcome<Vec<LogId<u64>>> {
    let written = try_join_all(commands.into_iter().map(|it| raft.client_write(it))).await?;
    Ok(written.iter().map(|it| it.log_id).collect())
}

/// The connection on which a follower forwards commands to the leader, one batch at a time.
struct ToLeader(Client);

impl ToLeader {
    #[expect(clippy::unused_async, reason = "openraft 0.10 opens a stream here")]
    async fn connect(network: Network, url: &str) -> Outcome<Self> {
        Ok(Self(Client::new(network, url)))
    }

    async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        let request = Request::Writes(commands);
        let written: Outcome<Vec<LogId<u64>>> = match &mut self.0 {
            Client::Plain(url, idle) => call(url, idle, request).await,
            Client::Unary(client) => Box::pin(call_unary(client, request)).await,
            Client::Local(_) => Err("the leader is in this process".into()),
        };
        written.map(drop)
    }
}

struct Factory(Network);

enum Client {
    /// The URL, and the connection while no call uses it. A call that is dropped closes its connection.
    Plain(String, Option<Box<Typed>>),
    Unary(unary::Client),
    Local(Raft),
}

impl Client {
    fn new(network: Network, url: &str) -> Self {
        // If the URL is invalid, the plain socket reports that at its first call.
        let unary = network.is_unary().then(|| unary::Client::new(network, url).ok()).flatten();
        unary.map_or_else(|| Self::Plain(url.to_owned(), None), Self::Unary)
    }
}

impl RaftNetworkFactory<Types> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client {
        match (self.0, LOCAL.lock().unwrap_or_else(PoisonError::into_inner).get(&target)) {
            (Network::None, Some(raft)) => Client::Local(raft.clone()),
            _ => Client::new(self.0, &node.addr),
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

async fn call_unary<T: DeserializeOwned>(client: &unary::Client, request: Request) -> Outcome<T> {
    let network = client.network();
    unary::decode(network, &client.call(unary::encode(network, &request)?).await?)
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
            // This future is large. Without the box, it would also make each call on the plain socket more expensive.
            Self::Unary(client) => {
                Box::pin(call_unary(client, Request::Append(request))).await.map_err(failed)
            }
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
            Self::Unary(client) => call_unary(client, Request::Vote(request)).await.map_err(failed),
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

/// The last entry and the last membership that were applied, and the record of the values.
#[derive(Clone)]
struct Machine(Meta, Ledger);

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
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => apply(&self.1, log_id.index, &command),
                EntryPayload::Membership(members) => {
                    self.0.last_membership = StoredMembership::new(Some(log_id), members);
                }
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
