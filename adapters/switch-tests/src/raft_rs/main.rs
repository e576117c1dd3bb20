//! A node on raft-rs and tonic, with and without raftwire.

mod node;
mod store;

use node::{Node, Request};
use raftwire::transport::Secret;
use raftwire_raft_rs_any::{ClusterId, MemberId, Network, config, declare_raft};
use raftwire_services::raft_rs::Rival;
use raftwire_switch_tests::{BoxError, CAMPAIGN, COMPACT, Options, Routes, STATUS, WRITE, serve};
use std::sync::mpsc::{Sender, channel};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tonic::transport::server::TcpIncoming;

declare_raft!(pub MyRaft = raft, protobuf, unmodified);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let options = Options::from_arguments()?;
    let listener = TcpListener::bind(options.address()).await?;
    let (sender, requests) = channel();
    let (routes, clients, node) = (Routes::default(), options.clients()?, sender.clone());
    let report = move |event| drop(node.send(Request::Old(event)));
    let mut old = Rival::start(routes.clone(), move |id| clients[&id].clone(), report);
    let routes = routes
        .with(WRITE, &sender, |node, number| ask(node, move |it| Request::Write(number, it)))
        .with(STATUS, &sender, |node, ()| ask(node, Request::Status))
        .with(CAMPAIGN, &sender, |node, ()| ask(node, Request::Campaign))
        .with(COMPACT, &sender, |node, ()| ask(node, Request::Compact));
    let Some(secret) = options.secret.clone() else {
        Node::open(&options, node::Way::Old(old))?.spawn(requests);
        return serve(routes, TcpIncoming::from(listener)).await;
    };

    let mut config = config(MemberId(options.id), ClusterId(options.cluster));
    config.secret = Some(Secret::new(secret));
    let deliver = move |input| drop(sender.send(Request::Input(input)));
    let network = Network::<MyRaft>::start(config, &Handle::current(), deliver)?;
    let network = network.with_old(move |message| old.send(message));
    let incoming = network.transport().share(listener)?;
    for (id, address) in &options.addresses {
        network.set_peer(*id, address)?;
    }
    Node::open(&options, node::Way::New(network))?.spawn(requests);
    serve(routes, incoming).await
}

async fn ask<A>(
    node: Sender<Request>,
    request: impl FnOnce(oneshot::Sender<A>) -> Request,
) -> Result<A, BoxError> {
    let (reply, replied) = oneshot::channel();
    node.send(request(reply))?;
    Ok(replied.await?)
}
