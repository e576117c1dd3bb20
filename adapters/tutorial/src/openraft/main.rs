//! The program of `docs/tutorial.md`, on openraft. Each step is one function that starts a node.

mod old;
#[cfg(test)]
mod partition;
mod service;
mod state;

// An application copies these two files, and compiles them with its own `state.rs`.
#[path = "../../../kv/src/disk.rs"]
mod disk;
#[path = "../../../kv/src/store_09.rs"]
mod store;

use raftwire_openraft::transport::Secret;
use raftwire_openraft::{ClusterId, GroupId, Host, HostConfig, Serde};
use raftwire_tutorial::{Options, Result};
use service::{Service, config};
use store::{Raft, Store};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    raftwire_tutorial::run(start).await
}

async fn start(options: &Options, step: u8) -> Result<Service> {
    let (id, store) = (options.id, Store::open(&options.file).await?);
    let listener = TcpListener::bind(&options.addresses[&id]).await?;
    match step {
        0 => step_0(id, options, store, listener).await,
        1 => step_1(id, options, store, listener).await,
        2 => step_2(id, options, store, listener).await,
        3 => step_3(id, options, store, listener).await,
        4 => step_4(id, options, store, listener).await,
        _ => Err("the steps are 0 to 4".into()),
    }
}

/// The service on tonic alone.
async fn step_0(
    id: u64,
    options: &Options,
    store: Store,
    listener: TcpListener,
) -> Result<Service> {
    let raft = Raft::new(id, config(), old::network(), store.clone(), store.clone()).await?;

    let service = Service::new(raft, store).with_old_methods();
    service.start(&options.addresses, TcpIncoming::from(listener)).await
}

/// raftwire on a separate port.
async fn step_1(
    id: u64,
    options: &Options,
    store: Store,
    listener: TcpListener,
) -> Result<Service> {
    let settings = HostConfig::new(&id, ClusterId(7));
    let host = Host::bind(settings, &options.raft_addresses[&id])?;
    let network = host.network_with(GroupId(0), Serde);
    let raft = Raft::new(id, config(), network.clone(), store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);

    let service = Service::new(raft, store).with_raftwire(host, forwarder)?;
    service.start(&options.raft_addresses, TcpIncoming::from(listener)).await
}

/// Only hosts with the secret can connect.
async fn step_2(
    id: u64,
    options: &Options,
    store: Store,
    listener: TcpListener,
) -> Result<Service> {
    let settings = HostConfig::new(&id, ClusterId(7)).secret(Secret::new(options.secret()?));
    let host = Host::bind(settings, &options.raft_addresses[&id])?;
    let network = host.network_with(GroupId(0), Serde);
    let raft = Raft::new(id, config(), network.clone(), store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);

    let service = Service::new(raft, store).with_raftwire(host, forwarder)?;
    service.start(&options.raft_addresses, TcpIncoming::from(listener)).await
}

/// raftwire on the port of the service. A switch ends with this version.
async fn step_3(
    id: u64,
    options: &Options,
    store: Store,
    listener: TcpListener,
) -> Result<Service> {
    let settings = HostConfig::new(&id, ClusterId(7))
        .address(&options.addresses[&id])
        .secret(Secret::new(options.secret()?));
    let host = Host::unbound(settings)?;
    let incoming = host.transport().share(listener)?;
    let network = host.network_with(GroupId(0), Serde);
    let raft = Raft::new(id, config(), network.clone(), store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);

    let service = Service::new(raft, store).with_raftwire(host, forwarder)?;
    service.start(&options.addresses, incoming).await
}

/// Both networks, for a cluster that still has nodes of step 0.
async fn step_4(
    id: u64,
    options: &Options,
    store: Store,
    listener: TcpListener,
) -> Result<Service> {
    let settings = HostConfig::new(&id, ClusterId(7))
        .address(&options.addresses[&id])
        .secret(Secret::new(options.secret()?));
    let host = Host::unbound(settings)?;
    let incoming = host.transport().share(listener)?;
    let network = host.network_with(GroupId(0), Serde);
    let both = network.with_old(old::network());
    let raft = Raft::new(id, config(), both, store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);

    let service = Service::new(raft, store).with_old_methods().with_raftwire(host, forwarder)?;
    service.start(&options.addresses, incoming).await
}
