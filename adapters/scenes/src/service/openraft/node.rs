//! A process on either release of openraft, with the default `Config`.

use super::adapter::{ClusterId, Forwarder, GroupId, Host, HostConfig, Serde};
use super::openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use super::openraft::{BasicNode, ChangeMembers, Config, RaftLogReader};
use super::{
    Log, Meta, Raft, Types, add_routes, empty_log, is_in_no_log, leader_and_term, network,
};
use crate::service::grpc::{Channels, Routes, is_unsent};
use crate::service::state::lock;
use crate::service::sync::Syncer;
use crate::service::{
    BoxError, Change, Command, Disk, Filler, Replica, Setup, Shared, address_of, port,
};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::sleep;

/// How long a write on tonic waits before it looks for the leader again.
const RETRY_TIME: Duration = Duration::from_millis(20);

/// The state machine. It is on the disk, like the log.
#[derive(Clone, Default)]
pub(super) struct Store {
    pub(super) state: Shared,
    pub(super) applied: Arc<Mutex<Meta>>,
    /// The last snapshot, without its padding.
    snapshot: Arc<Mutex<Option<(Meta, Shared)>>>,
    padding: usize,
    install_time: Duration,
}

impl Store {
    pub(super) fn take_snapshot(&self) {
        *lock(&self.snapshot) = Some((lock(&self.applied).clone(), self.state.copy()));
    }

    pub(super) fn last_snapshot(&self) -> Option<(Meta, Vec<u8>)> {
        lock(&self.snapshot).clone().map(|(meta, state)| (meta, state.to_snapshot(self.padding)))
    }

    pub(super) async fn install(&self, meta: &Meta, data: &[u8]) {
        sleep(self.install_time).await;
        self.state.restore(data);
        *lock(&self.applied) = meta.clone();
        self.take_snapshot();
    }
}

/// A log whose writes take the time of a sync.
#[derive(Clone)]
pub(super) struct SlowLog(pub(super) Log, pub(super) Syncer);

/// The network on tonic, as a factory and as the client of one node.
#[derive(Clone)]
pub(super) struct Plain {
    pub(super) channels: Channels,
    /// The node and the group.
    pub(super) to: (u64, u64),
    #[allow(dead_code, reason = "only 0.10 has slow readers")]
    pub(super) read_time: Duration,
}

#[derive(Clone)]
struct Node {
    id: u64,
    raft: Raft,
    log: Log,
    store: Store,
    plain: Plain,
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
        let (log, mut store) = match disks.next().and_then(|disk| disk.downcast_ref()) {
            Some(disk) => copy(disk).await?,
            None => (empty_log(), Store::default()),
        };
        store.padding = scene.state_bytes;
        store.install_time = Duration::from_millis(scene.install_ms);
        let read_time = Duration::from_millis(scene.read_ms);
        let plain = Plain { channels: channels.clone(), to: (id, group), read_time };
        let network = host.as_ref().map(|host| network(host, GroupId(group), read_time));
        let (config, parts) =
            (Arc::new(Config::default()), (SlowLog(log.clone(), setup.syncer()), store.clone()));
        let raft = match &network {
            Some(new) if setup.has_tonic => {
                Raft::new(id, config, new.with_old(plain.clone()), parts.0, parts.1).await?
            }
            Some(new) => Raft::new(id, config, new.clone(), parts.0, parts.1).await?,
            None => Raft::new(id, config, plain.clone(), parts.0, parts.1).await?,
        };
        let forwarder = network.map(|network| {
            network.serve(&raft);
            network.forwarder(&raft, Serde).with_timeout(Duration::from_millis(scene.patience_ms()))
        });
        if setup.founds(group) {
            let members = (1..=scene.nodes).map(|id| (id, BasicNode::new(address_of(id))));
            raft.initialize(BTreeMap::from_iter(members)).await?;
        }
        add_routes(&routes, (id, group), &raft);
        let node = Node { id, raft, log, store, plain, forwarder };
        routes.add((id, group), "write", &node, Node::write_if_leader);
        replicas.push(Box::new(node));
    }
    port::listen(&setup, host.map(|host| host.transport().clone()), routes);
    Ok(replicas)
}

async fn copy((log, store): &(Log, Store)) -> Result<(Log, Store), BoxError> {
    let (mut old, mut new) = (log.clone(), empty_log());
    if let Some(vote) = old.read_vote().await? {
        new.save_vote(&vote).await?;
    }
    if let Some(last) = old.get_log_state().await?.last_purged_log_id {
        new.purge(last).await?;
    }
    new.blocking_append(old.try_get_log_entries(..).await?).await?;
    let copy = Store { state: store.state.copy(), ..Store::default() };
    lock(&copy.applied).clone_from(&lock(&store.applied));
    lock(&copy.snapshot).clone_from(&lock(&store.snapshot));
    Ok((new, copy))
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
                match self.plain.channels.call((leader, self.plain.to.1), "write", &command).await {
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
            Change::Remove(id) if self.store.state.lock().learners.contains(&id) => {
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
        &self.store.state
    }

    fn disk(&self) -> Disk {
        Box::new((self.log.clone(), self.store.clone()))
    }
}
