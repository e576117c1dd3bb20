//! A node of openraft with a state machine that only counts.

mod frame;
mod others;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;

use openraft::type_config::alias::EntryOf;
use openraft::{BasicNode, Config, EntryPayload, RaftMetrics, SnapshotPolicy};
use raftwire_embedded::{Commands, Network};
use raftwire_openraft_010::{
    Forwarder, GroupId, Host, MemoryLog, Packing, Payload, Serde, member_of,
};
use raftwire_services::Shared;
use raftwire_services::openraft::{Applies, Synced};
use raftwire_services::openraft_010::{Machine, rival};

use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::openraft_groups::define_groups;
use crate::openraft_node::{Recorded, define_node, host_settings};
use crate::production::{DISK, Disk};
use others::{Client, ToLeader, answer_unary};

openraft::declare_raft_types!(pub(super) Types: D = Payload, R = ());

type Raft = openraft::Raft<Types, Machine<Types, Ledger>>;
type Metrics = RaftMetrics<Types>;
type Command = Payload;

define_node!();
define_groups!();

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
    if network == Network::Raftwire {
        let host = Host::start(host_settings(member_of(&id), url)?, listener)?;
        let (raft, forwarder) = ours(id, network, &host, 0, config, store).await?;
        return Ok(Openraft::on_raftwire(id, raft, shape, network, &host, forwarder));
    }
    let raft = on_rival(id, network, None, config, store).await?;
    others::serve(id, network, raft.clone(), listener)?;
    Ok(Openraft::on_other(id, raft, shape, network))
}

async fn ours(
    id: u64,
    _: Network,
    host: &Host,
    group: u32,
    config: Arc<Config>,
    (log, machine): Store,
) -> Outcome<(Raft, Forwarder<Types>)> {
    let network = host.network(GroupId(group.into()));
    let raft = Raft::new(id, config, network.clone(), log, machine).await?;
    network.serve(&raft);
    Ok((raft.clone(), network.forwarder(&raft, Serde)))
}

impl Recorded for EntryOf<Types> {
    fn record(entries: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in entries {
            bytes.extend_from_slice(&entry.log_id.index.to_le_bytes());
            if let EntryPayload::Normal(Payload(value)) = &entry.payload {
                bytes.extend_from_slice(value);
            }
        }
        bytes
    }
}

/// Returns a function that makes a command. These commands are bytes, and have no key.
fn commands(load: Load, _: bool, _: Network) -> Outcome<impl Fn(u64) -> Command + Clone> {
    let value = value(load);
    Ok(move |_| Payload(value.clone()))
}

/// A pack begins with this byte, and no value does. The length and the bytes of each command follow.
const PACK: u8 = 1;

fn pack(commands: Vec<Command>) -> Command {
    let mut bytes = Vec::with_capacity(1 + commands.iter().map(|it| 8 + it.0.len()).sum::<usize>());
    bytes.push(PACK);
    for Payload(value) in commands {
        bytes.extend_from_slice(&value.len().to_le_bytes());
        bytes.extend_from_slice(&value);
    }
    Payload(bytes.into())
}

impl Applies<EntryOf<Types>> for Ledger {
    type Response = ();

    fn apply(&mut self, entry: EntryOf<Types>) {
        let EntryPayload::Normal(Payload(bytes)) = entry.payload else { return };
        let index = entry.log_id.index;
        let Some(mut rest) = bytes.strip_prefix(&[PACK]) else {
            return self.record(index, 0, &bytes);
        };
        while let Some((length, tail)) = rest.split_first_chunk()
            && let Some((value, tail)) = tail.split_at_checked(usize::from_le_bytes(*length))
        {
            self.record(index, 0, value);
            rest = tail;
        }
    }
}
