//! A node of openraft with a state machine that only counts.

mod frame;
mod log;
mod others;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::errors::{RPCError, Unreachable};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{
    BasicNode, Config, EntryPayload, RaftMetrics, RaftSnapshotBuilder, Snapshot, SnapshotPolicy,
    StoredMembership,
};
use raftwire_embedded::{Commands, Network};
use raftwire_openraft_010::{Forwarder, GroupId, Host, Packing, Payload, Serde, member_id};

use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::openraft_node::{define_node, host_settings};
use others::ToLeader;

openraft::declare_raft_types!(pub(super) Types: D = Payload, R = ());

type Raft = openraft::Raft<Types, Machine>;
type Metrics = RaftMetrics<Types>;
type Command = Payload;

define_node!();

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
    if let Network::Raftwire | Network::Pipelined = network {
        let host = Host::start(host_settings(member_id(id), url)?, listener)?;
        let network = host.network(GroupId(0));
        let raft = Raft::new(id, config, network.clone(), log, machine).await?;
        network.serve(&raft);
        let forwarder = network.forwarder(&raft, Serde);
        return Ok(Openraft::on_raftwire(id, raft, shape, &host, forwarder));
    }
    let raft = Raft::new(id, config, others::Factory(network), log, machine).await?;
    others::serve(id, network, raft.clone(), listener)?;
    Ok(Openraft::on_other(id, raft, shape, network))
}

fn failed(error: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

/// Returns a function that makes a command. These commands are bytes, and have no key.
fn commands(load: Load, _: Commands) -> Outcome<impl Fn(u64) -> Command + Clone> {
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

fn apply(ledger: &Ledger, index: u64, bytes: &[u8]) {
    let Some(mut rest) = bytes.strip_prefix(&[PACK]) else { return ledger.apply(index, 0, bytes) };
    while let Some((length, tail)) = rest.split_first_chunk()
        && let Some((value, tail)) = tail.split_at_checked(usize::from_le_bytes(*length))
    {
        ledger.apply(index, 0, value);
        rest = tail;
    }
}

/// The last entry and the last membership that were applied, and the record of the values.
#[derive(Clone)]
pub(super) struct Machine(SnapshotMetaOf<Types>, Ledger);

impl Machine {
    fn snapshot(&self) -> SnapshotOf<Types, Bytes> {
        Snapshot { meta: self.0.clone(), snapshot: Bytes::new() }
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.0.last_log_id, self.0.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.0.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Payload(value)) => apply(&self.1, entry.log_id.index, &value),
                EntryPayload::Membership(members) => {
                    self.0.last_membership = StoredMembership::new(Some(entry.log_id), members);
                }
            }
            responder.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, _: Bytes) -> io::Result<()> {
        self.0 = meta.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Bytes>>> {
        Ok(self.0.last_log_id.map(|_| self.snapshot()))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Bytes>> {
        Ok(self.snapshot())
    }
}
