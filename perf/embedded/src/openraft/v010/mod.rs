//! The types of openraft 0.10, with commands that are bytes.
//!
//! `config`, `store` and most methods of `Release` are the same for 0.9, but have other types there. Change both.

mod frame;
mod others;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;

use openraft::type_config::alias::EntryOf;
use openraft::{BasicNode, Config, EntryPayload, RaftMetrics, SnapshotPolicy};
use raftwire_embedded::{ANSWER_TIME_MAX, Load, Network};
use raftwire_openraft_010::{
    Forwarder, GroupId, Host, MemoryLog, Packing, Payload, Serde, member_of,
};
use raftwire_services::openraft::{Applies, Synced};
use raftwire_services::openraft_010::{Machine, rival};

use super::{Plan, Rafts, Recorded, Release, host_settings};
use crate::ledger::Ledger;
use crate::node::{Outcome, value};
use crate::production::Disk;
use others::Client;

openraft::declare_raft_types!(pub(crate) Types: D = Payload, R = ());

pub(crate) type Raft = openraft::Raft<Types, Machine<Types, Ledger>>;
type Metrics = RaftMetrics<Types>;
type Command = Payload;

/// A pack begins with this byte, and no value does. The length and the bytes of each command follow.
const PACK: u8 = 1;

impl Release for Raft {
    type Command = Command;
    type Forwarder = Forwarder<Types>;
    type ToLeader = others::Forwarding;

    async fn on_raftwire(plan: &Plan, url: &str, listener: TcpListener) -> Outcome<Rafts<Self>> {
        let host = Host::start(host_settings(member_of(&plan.id), url)?, listener)?;
        let (config, mut all) = (config(plan), Vec::new());
        for group in plan.group_ids() {
            let network = host.network(GroupId(group.into()));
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

    /// These commands are bytes, and have no key.
    fn commands(
        load: Load,
        _: bool,
        _: Network,
    ) -> Outcome<impl Fn(u64) -> Command + Clone + Send + 'static> {
        let value = value(load);
        Ok(move |_| Payload(value.clone()))
    }

    fn pack(commands: Vec<Command>) -> Command {
        let mut bytes =
            Vec::with_capacity(1 + commands.iter().map(|it| 8 + it.0.len()).sum::<usize>());
        bytes.push(PACK);
        for Payload(value) in commands {
            bytes.extend_from_slice(&value.len().to_le_bytes());
            bytes.extend_from_slice(&value);
        }
        Payload(bytes.into())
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
