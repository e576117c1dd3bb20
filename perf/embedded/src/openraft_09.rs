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
    BoxError, Format, Forwarder, GroupId, Host, MemoryLog, Packing, Postcard, Raw, Serde, member_of,
};
use raftwire_services::openraft::{Applies, Synced};
use raftwire_services::openraft_09::{Answer, Link, Machine, Request, answer, rival};
use raftwire_services::{Shared, lock};
use serde::{Deserialize, Serialize};

use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::openraft_groups::define_groups;
use crate::openraft_node::{Recorded, define_node, host_settings};
use crate::plain::Typed;
use crate::production::{DISK, Disk};
use crate::{socket, unary};

openraft_09::declare_raft_types!(Types: D = Command, R = ());

type Raft = openraft_09::Raft<Types>;
type Metrics = RaftMetrics<u64, BasicNode>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Put {
        key: u64,
        value: String,
    },
    Set {
        key: u64,
        value: Vec<u8>,
    },
    Many(Vec<Self>),
    /// The contender `Encoded` writes only this variant. A separate type `D` would make the build compile openraft again.
    Encoded(Encoded),
}

type Encoded = raftwire_openraft_09::Commands<Command, Serde>;

/// A format that accepts only `Command::Encoded`, and passes its bytes on unchanged.
struct OnlyEncoded;

impl Format<Command> for OnlyEncoded {
    const SHARE: Option<fn(&Command) -> Command> = Some(Command::clone);

    fn encode(command: &Command) -> Result<Bytes, BoxError> {
        let Command::Encoded(commands) = command else { return Err("it is not encoded".into()) };
        Raw::encode(commands)
    }

    fn decode(bytes: Bytes) -> Result<Command, BoxError> {
        Raw::decode(bytes).map(Command::Encoded)
    }
}

fn pack(commands: Vec<Command>) -> Command {
    if !matches!(commands[..], [Command::Encoded(_), ..]) {
        return Command::Many(commands);
    }
    let encoded = |it| if let Command::Encoded(it) = it { Some(it) } else { None };
    Command::Encoded(commands.into_iter().filter_map(encoded).collect())
}

fn apply(ledger: &mut Ledger, index: u64, command: &Command) {
    match command {
        Command::Put { key, value } => ledger.record(index, *key, value.as_bytes()),
        Command::Set { key, value } => ledger.record(index, *key, value),
        Command::Many(all) => all.iter().for_each(|command| apply(ledger, index, command)),
        Command::Encoded(all) => {
            let all = all.decode().expect("these bytes were decoded before");
            all.iter().for_each(|command| apply(ledger, index, command));
        }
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
define_groups!();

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
    let config = config(id, shape.kept_entries());
    let store = (Synced(MemoryLog::new(), DISK.get().cloned()), Machine::new(ledger, ()));
    if let Network::Raftwire | Network::Pipelined | Network::Postcard | Network::Encoded = network {
        let host = Host::start(host_settings(member_of(&id), url)?, listener)?;
        let (raft, forwarder) = ours(id, network, &host, 0, config, store).await?;
        return Ok(Openraft::on_raftwire(id, raft, shape, network, &host, forwarder));
    }
    let raft = on_rival(id, network, None, config, store).await?;
    lock(&LOCAL).insert(id, raft.clone());
    let served = raft.clone();
    if network.is_unary() {
        let rafts = Arc::<[_]>::from([served]);
        unary::serve(network, listener, move |it| answer_unary(rafts.clone(), network, it))?;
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

async fn ours(
    id: u64,
    variant: Network,
    host: &Host,
    group: u32,
    config: Arc<Config>,
    (log, machine): Store,
) -> Outcome<(Raft, Forwarder<Types>)> {
    let group = GroupId(group.into());
    let network = match variant {
        Network::Postcard => host.network_with(group, Postcard),
        Network::Encoded => host.network_with(group, OnlyEncoded),
        Network::Pipelined => host.network_with(group, Serde).with_pipelined_notices(),
        _ => host.network_with(group, Serde),
    };
    let raft = Raft::new(id, config, network.clone(), log, machine).await?;
    network.serve(&raft);
    Ok((raft.clone(), network.forwarder(&raft, Serde)))
}

/// Returns a function that makes the command for a key.
fn commands(
    load: Load,
    has_vector: bool,
    network: Network,
) -> Outcome<impl Fn(u64) -> Command + Clone> {
    let value = String::from_utf8(value(load).into())?;
    Ok(move |key| {
        let value = value.clone();
        let command = if has_vector {
            Command::Set { key, value: value.into() }
        } else {
            Command::Put { key, value }
        };
        match network {
            Network::Encoded => Command::Encoded(Encoded::new(&command).expect("Serde carries it")),
            _ => command,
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

async fn answer_unary(rafts: Arc<[Raft]>, network: Network, request: Bytes) -> Outcome<Bytes> {
    let (group, request): (u32, _) = unary::decode(network, &request)?;
    let raft = rafts.get(group as usize).ok_or("no such group")?;
    unary::encode(network, &answer(raft, request).await?)
}

/// The connection on which a follower forwards commands to the leader, one batch at a time.
struct ToLeader(Client);

impl ToLeader {
    #[expect(clippy::unused_async, reason = "openraft 0.10 opens a stream here")]
    async fn connect(network: Network, url: &str) -> Outcome<Self> {
        Ok(Self(Client::new(network, None, LEADER, url)))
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
    fn new(network: Network, group: Option<u32>, target: u64, url: &str) -> Self {
        let client = match network {
            Network::None => lock(&LOCAL).get(&target).cloned().map(Self::Local),
            _ if let Some(group) = group => {
                unary::Client::in_group(url, group).ok().map(Self::Unary)
            }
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
    unary::decode(network, &client.call(unary::encode(network, &(client.group(), request))?).await?)
}
