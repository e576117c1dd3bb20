//! A node: its network, and its answers to requests.

use crate::api::{self, ASK, Answer, Member, Request, Status, TIMEOUT};
use crate::state::Command;
use crate::store::{Raft, Store, Types};
use openraft::{BasicNode, ChangeMembers, Config, SnapshotPolicy};
use raftwire_openraft::{BoxError, Forwarder, GroupId, Host, Serde};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

#[derive(Clone)]
struct Node {
    id: u64,
    host: Host,
    raft: Raft,
    forwarder: Forwarder<Types>,
    store: Store,
}

/// Runs a node until its raft fails.
pub async fn run(dir: &Path, member: &Member, snapshot_every: u64) -> Result<(), BoxError> {
    let warnings = Targets::new().with_target("raftwire", LevelFilter::WARN);
    tracing_subscriber::fmt().with_writer(std::io::stderr).finish().with(warnings).init();
    let config = Arc::new(Config {
        // The defaults leave little time for an fsync.
        heartbeat_interval: 100,
        election_timeout_min: 500,
        election_timeout_max: 1000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_every),
        max_in_snapshot_log_to_keep: snapshot_every / 5,
        ..Config::default()
    });
    let id = member.id;
    let host = api::bind(dir, id, &member.address)?;
    let store = Store::open(dir.join(format!("node-{id}.redb"))).await?;
    let network = host.network_with(GroupId(0), Serde);
    let raft = Raft::new(id, config, network.clone(), store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);
    let node = Node { id, host: host.clone(), raft: raft.clone(), forwarder, store };
    host.answer(ASK, move |request| node.clone().answer(request));

    println!("node {id} listens at {}", host.url());
    let metrics = raft.wait(None).metrics(|it| it.running_state.is_err(), "a failure").await?;
    Ok(metrics.running_state?)
}

impl Node {
    async fn answer(self, request: Request) -> Result<Answer, BoxError> {
        // Only the leader changes the membership.
        if let Request::Join { .. } | Request::Promote { .. } = request {
            let leader = self.forwarder.leader().await?;
            if leader != self.id {
                return Ok(self.host.call(&leader, ASK, &request, TIMEOUT).await?);
            }
        }
        match request {
            Request::Put { key, value } => self.write(Command::Put { key, value }).await,
            Request::Delete { key } => self.write(Command::Delete { key }).await,
            Request::Get { key } => {
                self.forwarder.ensure_linearizable().await?;
                Ok(Answer::Value(self.store.read(|state| state.pairs.get(&key).cloned()).await))
            }
            Request::Init { members } => {
                let (count, nodes) = (members.len(), nodes(members));
                if nodes.len() < count {
                    return Err("give each node an id of its own".into());
                }
                self.raft.initialize(nodes).await?;
                Ok(Answer::Done)
            }
            Request::Join { member } => self.change(ChangeMembers::SetNodes(nodes([member]))).await,
            Request::Promote { id } => self.change(ChangeMembers::AddVoterIds([id].into())).await,
            Request::Status => {
                let metrics = self.raft.wait(None).metrics(|_| true, "the status").await?;
                let membership = metrics.membership_config.membership();
                let nodes = membership.nodes().map(|(id, _)| *id);
                let is_learner = |id: &u64| membership.voter_ids().all(|voter| voter != *id);
                Ok(Answer::Status(Status {
                    leader: metrics.current_leader,
                    voters: membership.voter_ids().collect(),
                    learners: nodes.filter(is_learner).collect(),
                    purged: metrics.purged.map(|id| id.index),
                }))
            }
        }
    }

    async fn write(&self, command: Command) -> Result<Answer, BoxError> {
        Ok(Answer::Value(self.forwarder.write(command).await?.data))
    }

    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<Answer, BoxError> {
        self.raft.change_membership(change, true).await?;
        Ok(Answer::Done)
    }
}

fn nodes(members: impl IntoIterator<Item = Member>) -> BTreeMap<u64, BasicNode> {
    members.into_iter().map(|member| (member.id, BasicNode::new(member.address))).collect()
}
