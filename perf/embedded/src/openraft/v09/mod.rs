//! The types of openraft 0.9, with typed commands.
//!
//! `config`, `store` and most methods of `Release` are the same for 0.10, but have other types there. Change both.

mod others;

use std::collections::BTreeMap;
use std::io::Cursor;
use std::net::TcpListener;
use std::sync::Arc;

use bytes::Bytes;
use openraft_09::{BasicNode, Config, Entry, EntryPayload, RaftMetrics, SnapshotPolicy};
use raftwire_embedded::{ANSWER_TIME_MAX, Load, Network};
use raftwire_openraft_09::{
    BoxError, Format, Forwarder, GroupId, Host, MemoryLog, Packing, Postcard, Raw, Serde, member_of,
};
use raftwire_services::openraft::{Applies, Synced};
use raftwire_services::openraft_09::{Machine, rival};
use serde::{Deserialize, Serialize};

use super::{Plan, Rafts, Recorded, Release, host_settings};
use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::production::Disk;
use others::Client;

openraft_09::declare_raft_types!(pub(crate) Types: D = Command, R = ());

pub(crate) type Raft = openraft_09::Raft<Types>;
type Metrics = RaftMetrics<u64, BasicNode>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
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

impl Release for Raft {
    type Command = Command;
    type Forwarder = Forwarder<Types>;
    type ToLeader = others::Forwarding;

    async fn on_raftwire(plan: &Plan, url: &str, listener: TcpListener) -> Outcome<Rafts<Self>> {
        let host = Host::start(host_settings(member_of(&plan.id), url)?, listener)?;
        let (config, mut all) = (config(plan), Vec::new());
        for group in plan.group_ids() {
            let group = GroupId(group.into());
            let network = match plan.network {
                Network::Postcard => host.network_with(group, Postcard),
                Network::Encoded => host.network_with(group, OnlyEncoded),
                Network::Pipelined => host.network_with(group, Serde).with_pipelined_notices(),
                _ => host.network_with(group, Serde),
            };
            let (log, machine) = store(plan);
            let raft = Self::new(plan.id, config.clone(), network.clone(), log, machine).await?;
            network.serve(&raft);
            let forwarder = network.forwarder(&raft, Serde).with_timeout(ANSWER_TIME_MAX);
            let packing = Packing::new(Self::pack, |(), count| vec![(); count]);
            forwarder.set_packing(plan.are_packed.then_some(packing));
            all.push((raft, Some(forwarder)));
        }
        Ok(Rafts { all, transport: Some(host.transport().clone()) })
    }

    async fn on_rival(plan: &Plan, listener: TcpListener) -> Outcome<Vec<Self>> {
        let (network, config, mut all) = (plan.network, config(plan), Vec::new());
        for group in plan.group_ids() {
            let (group, (log, machine)) = (plan.groups.and(Some(group)), store(plan));
            let factory = rival(move |target, url| Client::new(network, group, target, url));
            all.push(Self::new(plan.id, config.clone(), factory, log, machine).await?);
        }
        others::serve(plan.id, network, &all, listener)?;
        Ok(all)
    }

    fn commands(
        load: Load,
        has_vector: bool,
        network: Network,
    ) -> Outcome<impl Fn(u64) -> Command + Clone + Send + 'static> {
        let value = String::from_utf8(value(load).into())?;
        Ok(move |key| {
            let value = value.clone();
            let command = if has_vector {
                Command::Set { key, value: value.into() }
            } else {
                Command::Put { key, value }
            };
            match network {
                Network::Encoded => {
                    Command::Encoded(Encoded::new(&command).expect("Serde carries it"))
                }
                _ => command,
            }
        })
    }

    fn pack(commands: Vec<Command>) -> Command {
        if !matches!(commands[..], [Command::Encoded(_), ..]) {
            return Command::Many(commands);
        }
        let encoded = |it| if let Command::Encoded(it) = it { Some(it) } else { None };
        Command::Encoded(commands.into_iter().filter_map(encoded).collect())
    }

    async fn found(&self, urls: &[String]) -> Outcome<()> {
        self.initialize(BTreeMap::from_iter((1..).zip(urls.iter().map(BasicNode::new)))).await?;
        let wait = self.wait(Some(ANSWER_TIME_MAX));
        Ok(wait.applied_index_at_least(Some(1), "the election").await.map(drop)?)
    }

    async fn write(&self, command: Command) -> Outcome<()> {
        Ok(self.client_write(command).await.map(drop)?)
    }

    async fn forward(forwarder: &Forwarder<Types>, command: Command) -> Outcome<()> {
        Ok(forwarder.write(command).await.map(drop)?)
    }

    async fn last_at_all_nodes(&self) -> Outcome<Option<u64>> {
        Ok(at_all_nodes(&self.wait(None).metrics(|_| true, "any metrics").await?))
    }

    async fn wait_for_followers(&self) -> Outcome<()> {
        let have_all = |it: &Metrics| at_all_nodes(it) == it.last_log_index;
        Ok(self.wait(Some(ANSWER_TIME_MAX)).metrics(have_all, "the followers").await.map(drop)?)
    }

    async fn purge_log(&self, last: u64) -> Outcome<()> {
        Ok(self.trigger().purge_log(last).await?)
    }

    async fn send_heartbeat(&self) -> Outcome<()> {
        Ok(self.trigger().heartbeat().await?)
    }

    fn set_ticks(&self, are_on: bool) {
        self.runtime_config().tick(are_on);
    }
}

fn config(plan: &Plan) -> Arc<Config> {
    Arc::new(Config {
        heartbeat_interval: plan.heartbeat_ms,
        election_timeout_min: plan.election_ms.start,
        election_timeout_max: plan.election_ms.end,
        enable_tick: plan.has_ticks,
        max_in_snapshot_log_to_keep: plan.kept_entries,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(plan.snapshot_entries),
        ..Config::default()
    })
}

fn store(plan: &Plan) -> (Synced<MemoryLog<Types>, Disk>, Machine<Types, Ledger>) {
    (Synced(MemoryLog::new(), plan.disk.clone()), Machine::new(plan.ledger.clone(), ()))
}

fn at_all_nodes(leader: &Metrics) -> Option<u64> {
    leader.replication.as_ref()?.values().map(|id| id.map(|id| id.index)).min()?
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
