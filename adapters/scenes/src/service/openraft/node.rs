//! A process on either release of openraft, with the default `Config`.

use super::adapter::{ClusterId, Forwarder, GroupId, Host, HostConfig, Serde};
use super::openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use super::openraft::{BasicNode, ChangeMembers, Config, RaftLogReader};
use super::release::{add_routes, rival};
use super::{Log, Raft, Store, Types, empty_log, is_in_no_log, leader_and_term, link, network};
use crate::service::grpc::{Channels, Routes, prefix};
use crate::service::state::State;
use crate::service::{
    BoxError, Change, Command, Disk, Filler, Replica, Setup, Shared, address_of, port,
};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use raftwire_services::grpc::is_unsent;
use raftwire_services::openraft::Synced;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How long a write on tonic waits before it looks for the leader again.
const RETRY_TIME: Duration = Duration::from_millis(20);

#[derive(Clone)]
struct Node {
    id: u64,
    group: u64,
    raft: Raft,
    log: Log,
    store: Store,
    state: Shared,
    channels: Channels,
    forwarder: Option<Forwarder<Types>>,
}

pub(crate) async fn start(setup: Setup, disks: &[Disk]) -> Result<Vec<Box<dyn Replica>>, BoxError> {
    let (id, scene) = (setup.id, &setup.scene);
    let settings = HostConfig::new(&id, ClusterId(7)).address(address_of(id));
    let settings = settings.transport(|config| port::configure(&setup, config));
    let host = setup.has_raftwire.then(|| Host::unbound(settings)).transpose()?;
    let (channels, routes) = (Channels::new(&setup), Routes::default());
    let (mut disks, mut replicas) = (disks.iter(), Vec::<Box<dyn Replica>>::new());
    for group in 0..scene.groups {
        let (log, store) = match disks.next().and_then(|it| it.downcast_ref::<(Log, Store)>()) {
            Some((log, store)) => (copy(log.clone()).await?, store.after_restart()),
            None => {
                let state = Arc::new(State::new(scene.state_bytes).into());
                (empty_log(), Store::new(state, Duration::from_millis(scene.install_ms)))
            }
        };
        let (read_time, clients) = (Duration::from_millis(scene.read_ms), channels.clone());
        let plain = rival(move |node, _| link(clients.client(node, group), read_time));
        let network = host.as_ref().map(|host| network(host, GroupId(group), read_time));
        let (config, parts) = (
            Arc::new(Config::default()),
            (Synced(log.clone(), Some(setup.syncer())), store.clone()),
        );
        let raft = match &network {
            Some(new) if setup.has_tonic => {
                Raft::new(id, config, new.with_old(plain), parts.0, parts.1).await?
            }
            Some(new) => Raft::new(id, config, new.clone(), parts.0, parts.1).await?,
            None => Raft::new(id, config, plain, parts.0, parts.1).await?,
        };
        let forwarder = network.map(|network| {
            network.serve(&raft);
            network.forwarder(&raft, Serde).with_timeout(Duration::from_millis(scene.patience_ms()))
        });
        if setup.founds(group) {
            let members = (1..=scene.nodes).map(|id| (id, BasicNode::new(address_of(id))));
            raft.initialize(BTreeMap::from_iter(members)).await?;
        }
        let routes = add_routes(routes.under(prefix(id, group)), &raft);
        let (state, channels) = (Shared(store.0.clone()), channels.clone());
        let node = Node { id, group, raft, log, store, state, channels, forwarder };
        routes.with("write", &node, Node::write_if_leader);
        replicas.push(Box::new(node));
    }
    port::listen(&setup, host.map(|host| host.transport().clone()), routes);
    Ok(replicas)
}

async fn copy(mut old: Log) -> Result<Log, BoxError> {
    let mut new = empty_log();
    if let Some(vote) = old.read_vote().await? {
        new.save_vote(&vote).await?;
    }
    if let Some(last) = old.get_log_state().await?.last_purged_log_id {
        new.purge(last).await?;
    }
    new.blocking_append(old.try_get_log_entries(..).await?).await?;
    Ok(new)
}

impl Node {
    async fn write_anywhere(self, command: Command) -> Result<Filler, BoxError> {
        loop {
            if let Some(forwarder) = &self.forwarder {
                match forwarder.write(command).await {
                    Err(error) if error.is_old_peer() => {}
                    written => return Ok(written?.data),
                }
            }
            if let Some(answer) = self.forward_on_tonic(command).await? {
                return Ok(answer);
            }
            sleep(RETRY_TIME).await;
        }
    }

    /// Returns `None` if the command is certain to be in no log.
    async fn forward_on_tonic(&self, command: Command) -> Result<Option<Filler>, BoxError> {
        match leader_and_term(&self.raft).0 {
            None => Ok(None),
            Some(leader) if leader == self.id => self.clone().write_if_leader(command).await,
            Some(leader) => {
                match self.channels.client(leader, self.group).call("write", &command).await {
                    Err(error) if is_unsent(&*error) => Ok(None),
                    written => written,
                }
            }
        }
    }

    async fn write_if_leader(self, command: Command) -> Result<Option<Filler>, BoxError> {
        if self.leading_term().is_none() {
            return Ok(None);
        }
        match self.raft.client_write(command).await {
            Err(error) if is_in_no_log(&error) => Ok(None),
            written => Ok(Some(written?.data)),
        }
    }
}

impl Replica for Node {
    fn write(&self, command: Command) -> BoxFuture<'static, Result<(), BoxError>> {
        let check = move |it: Filler| assert_eq!(it.0, command.answer_bytes, "another answer");
        self.clone().write_anywhere(command).map_ok(check).boxed()
    }

    fn change(&self, change: Change) -> BoxFuture<'static, ()> {
        let (raft, one) = (self.raft.clone(), |id| BTreeSet::from([id]));
        let edit = match change {
            Change::AddLearner(id) => {
                ChangeMembers::AddNodes([(id, BasicNode::new(address_of(id)))].into())
            }
            Change::Promote(id) => ChangeMembers::AddVoterIds(one(id)),
            Change::Remove(id) if self.state.lock().learners.contains(&id) => {
                ChangeMembers::RemoveNodes(one(id))
            }
            Change::Remove(id) => ChangeMembers::RemoveVoters(one(id)),
        };
        async move { drop(raft.change_membership(edit, false).await) }.boxed()
    }

    fn compact(&self) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        Box::pin(async move {
            let _ = raft.trigger().snapshot().await;
            sleep(RETRY_TIME).await;
            // openraft purges no further than the snapshot.
            let _ = raft.trigger().purge_log(u64::MAX / 2).await;
        })
    }

    fn leading_term(&self) -> Option<u64> {
        let (leader, term) = leader_and_term(&self.raft);
        (leader == Some(self.id)).then_some(term)
    }

    fn term(&self) -> u64 {
        leader_and_term(&self.raft).1
    }

    fn state(&self) -> &Shared {
        &self.state
    }

    fn disk(&self) -> Disk {
        Box::new((self.log.clone(), self.store.clone()))
    }
}
