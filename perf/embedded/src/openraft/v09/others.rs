//! The networks that openraft 0.9 is compared on: a plain socket, unary calls, and calls within one process.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use raftwire_embedded::{LEADER, Network};
use raftwire_services::lock;
use raftwire_services::openraft_09::{Answer, Link, Request, answer};

use super::{Command, Raft, Types};
use crate::node::Outcome;
use crate::openraft::ToLeader;
use crate::plain::Typed;
use crate::{socket, unary};

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

/// Serves the other nodes on `listener`, and within this process. Of the rival networks, only unary calls support several groups.
pub(super) fn serve(
    id: u64,
    network: Network,
    rafts: &[Raft],
    listener: TcpListener,
) -> Outcome<()> {
    let raft = rafts.first().ok_or("there is no group")?.clone();
    lock(&LOCAL).insert(id, raft.clone());
    if network.is_unary() {
        let rafts = Arc::<[_]>::from(rafts);
        return unary::serve(network, listener, move |it| answer_unary(rafts.clone(), network, it));
    }
    let mut sockets = socket::accept(listener)?;
    tokio::spawn(async move {
        while let Some(Ok(socket)) = sockets.next().await {
            tokio::spawn(answer_plain(raft.clone(), Typed::new(socket)));
        }
    });
    Ok(())
}

async fn answer_plain(raft: Raft, mut socket: Typed) -> Outcome<()> {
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

pub(crate) struct Forwarding(Client);

impl ToLeader<Command> for Forwarding {
    async fn connect(network: Network, url: &str) -> Outcome<Self> {
        Ok(Self(Client::new(network, None, LEADER, url)))
    }

    async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        self.0.ask(Request::Writes(commands)).await.map(drop)
    }
}

pub(super) enum Client {
    /// The URL, and the connection while no call uses it. A call that is dropped closes its connection.
    Plain(String, Option<Box<Typed>>),
    Unary(unary::Client),
    Local(Raft),
}

impl Client {
    pub(super) fn new(network: Network, group: Option<u32>, target: u64, url: &str) -> Self {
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
