//! The program of `docs/tutorial.md`, on raft-rs. Each step is one function that starts a node.

mod file;
mod node;
#[cfg(test)]
mod partition;
mod service;

use node::{Event, Node};
use raftwire_raft_rs_any::transport::Secret;
use raftwire_raft_rs_any::{ClusterId, MemberId, Network, config, declare_raft};
use raftwire_tutorial::{Options, Result};
use service::Service;
use tokio::{net::TcpListener, runtime::Handle};
use tonic::transport::server::TcpIncoming;

declare_raft!(pub MyRaft = raft, protobuf, unmodified);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    raftwire_tutorial::run(start).await
}

async fn start(options: &Options, step: u8) -> Result<Service> {
    let (id, node) = (options.id, Node::open(options)?);
    let listener = TcpListener::bind(&options.addresses[&id]).await?;
    match step {
        0 => step_0(options, node, listener),
        1 => step_1(id, options, node, listener),
        2 => step_2(id, options, node, listener),
        3 => step_3(id, options, node, listener),
        4 => step_4(id, options, node, listener),
        _ => Err("the steps are 0 to 4".into()),
    }
}

/// The service on tonic alone.
fn step_0(options: &Options, node: Node, listener: TcpListener) -> Result<Service> {
    let service = Service::new(options, &node);
    let mut old = service.start_old_network(&options.addresses);
    node.spawn(move |messages| messages.into_iter().for_each(|message| old.send(message)));
    Ok(service.start(TcpIncoming::from(listener)))
}

/// raftwire on a separate port.
fn step_1(id: u64, options: &Options, node: Node, listener: TcpListener) -> Result<Service> {
    let settings = config(MemberId(id), ClusterId(7));
    let events = node.events();
    let deliver = move |input| drop(events.send(Event::Input(input)));
    let network = Network::<MyRaft>::start(settings, &Handle::current(), deliver)?;
    network.transport().serve(std::net::TcpListener::bind(&options.raft_addresses[&id])?)?;
    for (peer, address) in &options.raft_addresses {
        network.set_peer(*peer, address)?;
    }

    let service = Service::new(options, &node).with_raftwire(&network)?;
    node.spawn(move |messages| network.send(messages));
    Ok(service.start(TcpIncoming::from(listener)))
}

/// Only hosts with the secret can connect.
fn step_2(id: u64, options: &Options, node: Node, listener: TcpListener) -> Result<Service> {
    let mut settings = config(MemberId(id), ClusterId(7));
    settings.secret = Some(Secret::new(options.secret()?));
    let events = node.events();
    let deliver = move |input| drop(events.send(Event::Input(input)));
    let network = Network::<MyRaft>::start(settings, &Handle::current(), deliver)?;
    network.transport().serve(std::net::TcpListener::bind(&options.raft_addresses[&id])?)?;
    for (peer, address) in &options.raft_addresses {
        network.set_peer(*peer, address)?;
    }

    let service = Service::new(options, &node).with_raftwire(&network)?;
    node.spawn(move |messages| network.send(messages));
    Ok(service.start(TcpIncoming::from(listener)))
}

/// raftwire on the port of the service. A switch ends with this version.
fn step_3(id: u64, options: &Options, node: Node, listener: TcpListener) -> Result<Service> {
    let mut settings = config(MemberId(id), ClusterId(7));
    settings.secret = Some(Secret::new(options.secret()?));
    let events = node.events();
    let deliver = move |input| drop(events.send(Event::Input(input)));
    let network = Network::<MyRaft>::start(settings, &Handle::current(), deliver)?;
    let incoming = network.transport().share(listener)?;
    for (peer, address) in &options.addresses {
        network.set_peer(*peer, address)?;
    }

    let service = Service::new(options, &node).with_raftwire(&network)?;
    node.spawn(move |messages| network.send(messages));
    Ok(service.start(incoming))
}

/// Both networks, for a cluster that still has nodes of step 0.
fn step_4(id: u64, options: &Options, node: Node, listener: TcpListener) -> Result<Service> {
    let mut settings = config(MemberId(id), ClusterId(7));
    settings.secret = Some(Secret::new(options.secret()?));
    let events = node.events();
    let deliver = move |input| drop(events.send(Event::Input(input)));
    let network = Network::<MyRaft>::start(settings, &Handle::current(), deliver)?;
    let service = Service::new(options, &node);
    let mut old = service.start_old_network(&options.addresses);
    let network = network.with_old(move |message| old.send(message));
    let incoming = network.transport().share(listener)?;
    for (peer, address) in &options.addresses {
        network.set_peer(*peer, address)?;
    }

    let service = service.with_raftwire(&network)?;
    node.spawn(move |messages| network.send(messages));
    Ok(service.start(incoming))
}
