//! A service on openraft and tonic, before and during its switch to raftwire. The code is the same for 0.9 and 0.10.

use crate::old;
use crate::service::{Service, config};
use crate::store::{Raft, Store, Types};
use raftwire_openraft::transport::Secret;
use raftwire_openraft::{BoxError, ClusterId, Forwarder, GroupId, Host, HostConfig, Serde};
use raftwire_switch_tests::{Options, WRITE, serve};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), BoxError> {
    let options = Options::from_arguments()?;
    let store = Store::open(options.dir.join("node.redb")).await?;
    match &options.secret {
        None => before(&options, store).await,
        Some(secret) => during(&options, store, secret).await,
    }
}

async fn before(options: &Options, store: Store) -> Result<(), BoxError> {
    let (id, clients) = (options.id, options.clients()?);
    let old_network = old::rival(move |id, _| clients[&id].clone());
    let listener = TcpListener::bind(options.address()).await?;
    let raft = Raft::new(id, config(), old_network, store.clone(), store.clone()).await?;

    let service = Service::start(options, raft, store, None).await?;
    let routes = service.routes().with(WRITE, &service, Service::forward_as_before);
    serve(routes, TcpIncoming::from(listener)).await
}

/// The node keeps its store, its port and all its routes. Old nodes still call those of the old network.
async fn during(options: &Options, store: Store, secret: &str) -> Result<(), BoxError> {
    let (id, clients) = (options.id, options.clients()?);
    let old_network = old::rival(move |id, _| clients[&id].clone());
    let (cluster, address) = (ClusterId(options.cluster), options.address());
    let listener = TcpListener::bind(address).await?;

    let settings = HostConfig::new(&id, cluster).address(address).secret(Secret::new(secret));
    let host = Host::unbound(settings)?;
    let incoming = host.transport().share(listener)?;
    let network = host.network_with(GroupId(0), Serde);
    let both = network.with_old(old_network);
    let raft = Raft::new(id, config(), both, store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder = network.forwarder(&raft, Serde);

    let service = Service::start(options, raft, store, Some(host)).await?;
    serve(service.routes().with(WRITE, &(service, forwarder), write), incoming).await
}

async fn write(
    (service, forwarder): (Service, Forwarder<Types>),
    command: u64,
) -> Result<(), BoxError> {
    match forwarder.write(command).await {
        Err(error) if error.is_old_peer() => service.forward_as_before(command).await,
        written => Ok(written.map(|it| it.data)?),
    }
}
