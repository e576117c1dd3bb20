//! The service on raft-rs, with the default `Config`.

mod node;

use super::grpc::{Channels, Routes, prefix};
use super::state::State;
use super::{BoxError, Change, Command, Disk, Replica, Setup, Shared, address_of, port};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::{Node, Request, Requests, Role, Store, Way, members};
use raftwire::transport::{GroupRouter, Transport};
use raftwire_raft_rs_any::{ClusterId, GroupId, MemberId, Network, config, declare_raft};
use raftwire_services::lock;
use raftwire_services::raft_rs::Rival;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

declare_raft!(RaftRs = raft, protobuf, unmodified);

struct Group {
    requests: Requests,
    store: Store,
    state: Shared,
    role: Arc<Role>,
}

pub(super) fn start(setup: &Setup, disks: &[Disk]) -> Result<Vec<Box<dyn Replica>>, BoxError> {
    let (id, scene, runtime) = (setup.id, &setup.scene, Handle::current());
    let mut settings = config(MemberId(id), ClusterId(7));
    port::configure(setup, &mut settings);
    let scheme = if scene.has_tls { "https" } else { "http" };
    settings.urls = vec![format!("{scheme}://{}", address_of(id)).parse()?];
    settings.has_groups = scene.groups > 1;
    let transport = setup.has_raftwire.then(|| Transport::new(settings)).transpose()?;
    let router = Arc::new(GroupRouter::new());
    if let Some(transport) = &transport {
        transport.start(router.clone(), &runtime)?;
    }
    let (channels, routes) = (Channels::new(setup), Routes::default());
    let (mut disks, mut replicas) = (disks.iter(), Vec::<Box<dyn Replica>>::new());
    let mut states = Vec::new();
    let mut nodes = Vec::new();
    for group in 0..scene.groups {
        let store = match disks.next().and_then(|disk| disk.downcast_ref()) {
            Some(store) => Store::after_restart(store),
            None => first_store(setup),
        };
        let (requests, inbox) = mpsc::unbounded_channel();
        let (clients, node) = (channels.clone(), requests.clone());
        let mut plain = Rival::start(
            routes.under(prefix(id, group)),
            move |to| clients.client(to, group),
            move |event| drop(node.send(Request::Tonic(event))),
        );
        let way = match &transport {
            None => Way::Tonic(plain),
            Some(transport) => {
                let requests = requests.clone();
                let deliver = move |input| drop(requests.send(Request::Input(input)));
                let mut network = Network::new(transport, GroupId(group), &runtime, deliver);
                if setup.has_tonic {
                    network = network.with_old(move |message| plain.send(message));
                }
                router.insert(GroupId(group), network.handler());
                Way::Raftwire(network)
            }
        };
        let role = Arc::<Role>::default();
        let state = Shared(store.state.clone());
        states.push(state.clone());
        nodes.push((Node::new(setup, group, store.clone(), way, role.clone())?, inbox));
        replicas.push(Box::new(Group { requests, store, state, role }));
    }
    for (node, inbox) in nodes {
        tokio::spawn(node.run(inbox, states.clone()));
    }
    port::listen(setup, transport, routes);
    Ok(replicas)
}

/// The first voters begin with a snapshot, so a node that joins gets one too.
fn first_store(setup: &Setup) -> Store {
    let store = Store::new(State::new(setup.scene.state_bytes));
    if setup.is_founder {
        lock(&store.state).voters = (1..=setup.scene.nodes).collect();
        store.log().begin_after(1, 1, members(&lock(&store.state)));
    }
    store
}

impl Group {
    fn ask(&self, request: Request) -> BoxFuture<'static, ()> {
        let requests = self.requests.clone();
        async move { drop(requests.send(request)) }.boxed()
    }
}

impl Replica for Group {
    fn write(&self, command: Command) -> BoxFuture<'static, Result<(), BoxError>> {
        let (reply, replied) = oneshot::channel();
        self.ask(Request::Write(command, reply)).then(|()| async { Ok(replied.await?) }).boxed()
    }

    fn change(&self, change: Change) -> BoxFuture<'static, ()> {
        self.ask(Request::Change(change))
    }

    fn compact(&self) -> BoxFuture<'static, ()> {
        self.ask(Request::Compact)
    }

    fn leading_term(&self) -> Option<u64> {
        self.role.leads.load(Relaxed).then(|| self.term())
    }

    fn term(&self) -> u64 {
        self.role.term.load(Relaxed)
    }

    fn state(&self) -> &Shared {
        &self.state
    }

    fn disk(&self) -> Disk {
        Box::new(self.store.clone())
    }
}
