//! A node of openraft 0.9 with typed commands, and a state machine that only counts.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use openraft_09::{BasicNode, Config, Entry, EntryPayload, RaftMetrics, SnapshotPolicy};
use raftwire_embedded::{Commands, Network};
use raftwire_openraft_09::{
    Forwarder, GroupId, Host, MemoryLog, Packing, Postcard, Serde, member_of,
};
use raftwire_services::openraft::{Applies, Synced};
use raftwire_services::openraft_09::{Answer, Link, Machine, Request, answer, rival};
use raftwire_services::{Shared, lock};
use serde::{Deserialize, Serialize};

use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::openraft_node::{Recorded, define_node, host_settings};
use crate::plain::Typed;
use crate::production::DISK;
use crate::{socket, unary};

openraft_09::declare_raft_types!(Types: D = Command, R = ());

type Raft = openraft_09::Raft<Types>;
type Metrics = RaftMetrics<u64, BasicNode>;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Put { key: u64, value: String },
    Set { key: u64, value: Vec<u8> },
    Many(Vec<Self>),
}

const fn pack(commands: Vec<Command>) -> Command {
    Command::Many(commands)
}

fn apply(ledger: &mut Ledger, index: u64, command: &Command) {
    match command {
        Command::Put { key, value } => ledger.record(index, *key, value.as_bytes()),
        Command::Set { key, value } => ledger.record(index, *key, value),
        Command::Many(all) => all.iter().for_each(|command| apply(ledger, index, command)),
    }
}

impl Applies<Entry<Types>> for Ledger {
    type Response = ();

    fn apply(&mut self, entry: Entry<Types>) {
        if let EntryPayload::Normal(command) = &entry.payload {
            apply(self, entry.log_id.index, command);
        }
    }
}

impl Recorded for Entry<Types> {
    fn record(entries: &[Self]) -> Vec<u8> {
        postcard::to_vec(&entries).expect("postcard carries all entries")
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
    ledger: Shared<Ledger>,
) -> Outcome<Openraft> {
    let (config, machine) =
        (config(id, shape.kept_entries()), Machine::<Types, _>::new(ledger, ()));
    let log = Synced(MemoryLog::new(), DISK.get().cloned());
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
    let factory = rival(move |target, url| Client::new(network, target, url));
    let raft = Raft::new(id, config, factory, log, machine).await?;
    lock(&LOCAL).insert(id, raft.clone());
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

async fn serve(raft: Raft, mut socket: Typed) -> Outcome<()> {
    loop {
        let request = socket.receive().await?;
        let answer = answer(&raft, request).await?;
        socket.send(&answer).await?;
    }
}

async fn answer_unary(raft: Raft, network: Network, request: Bytes) -> Outcome<Bytes> {
    let request = unary::decode(network, &request)?;
    unary::encode(network, &answer(&raft, request).await?)
}

/// The connection on which a follower forwards commands to the leader, one batch at a time.
struct ToLeader(Client);

impl ToLeader {
    #[expect(clippy::unused_async, reason = "openraft 0.10 opens a stream here")]
    async fn connect(network: Network, url: &str) -> Outcome<Self> {
        Ok(Self(Client::new(network, LEADER, url)))
    }

    async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        self.0.ask(Request::Writes(commands)).await.map(drop)
    }
}

enum Client {
    /// The URL, and the connection while no call uses it. A call that is dropped closes its connection.
    Plain(String, Option<Box<Typed>>),
    Unary(unary::Client),
    Local(Raft),
}

impl Client {
    fn new(network: Network, target: u64, url: &str) -> Self {
        let client = match network {
            Network::None => lock(&LOCAL).get(&target).cloned().map(Self::Local),
            _ if network.is_unary() => unary::Client::new(network, url).ok().map(Self::Unary),
            _ => None,
        };
        // If the URL is invalid, the plain socket reports that at its first call.
        client.unwrap_or_else(|| Self::Plain(url.to_owned(), None))
    }
}

impl Link<Types> for Client {
    async fn ask(&mut self, request: Request<Types>) -> Outcome<Answer> {
        match self {
            Self::Plain(url, idle) => call(url, idle, request).await,
            // This future is large. Without the box, it would also make each call on the plain socket more expensive.
            Self::Unary(client) => Box::pin(call_unary(client, request)).await,
            Self::Local(raft) => Box::pin(answer(raft, request)).await,
        }
    }
}

async fn call(
    url: &str,
    idle: &mut Option<Box<Typed>>,
    request: Request<Types>,
) -> Outcome<Answer> {
    let mut socket = match idle.take() {
        Some(socket) => socket,
        None => {
            let url = url.parse()?;
            Box::new(Typed::new(Box::pin(socket::connect(&url)).await?))
        }
    };
    socket.send(&request).await?;
    let answer = socket.receive().await?;
    *idle = Some(socket);
    Ok(answer)
}

async fn call_unary(client: &unary::Client, request: Request<Types>) -> Outcome<Answer> {
    let network = client.network();
    unary::decode(network, &client.call(unary::encode(network, &request)?).await?)
}
