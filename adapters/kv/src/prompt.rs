//! A node that answers the lines on its standard input.

use crate::state::Command;
use crate::store::{Raft, Store, Types};
use openraft::BasicNode;
use raftwire_openraft::tls::{Tls, TlsConfig};
use raftwire_openraft::{BoxError, ClusterId, Forwarder, GroupId, Host, HostConfig, Serde};
use std::collections::BTreeMap;

#[tokio::main]
pub async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, id, address] = &arguments[..] else { return Err("usage: kv ID HOST:PORT".into()) };
    let id: u64 = id.parse()?;
    let store = Store::open(format!("node-{id}.redb")).await?;

    // The network, from here...
    let mut tls = TlsConfig::new("node.pem", "node.key");
    tls.ca = Some("ca.pem".into());
    let host = Host::bind(HostConfig::new(&id, ClusterId(7)).tls(Tls::new(tls)?), address)?;
    let network = host.network_with(GroupId(0), Serde);
    let config = Default::default();
    let raft = Raft::new(id, config, network.clone(), store.clone(), store.clone()).await?;
    network.serve(&raft);
    let forwarder: Forwarder<Types> = network.forwarder(&raft, Serde);
    // ...to here.

    let answer = async |words: &[&str]| -> Result<Option<String>, BoxError> {
        match *words {
            ["init", ref others @ ..] => {
                let mut nodes = BTreeMap::from([(id, BasicNode::new(host.url()))]);
                nodes.extend((id + 1..).zip(others.iter().map(BasicNode::new)));
                raft.initialize(nodes).await?;
                Ok(None)
            }
            ["put", key, value] => {
                let command = Command::Put { key: key.into(), value: value.into() };
                Ok(forwarder.write(command).await?.data)
            }
            ["get", key] => {
                forwarder.ensure_linearizable().await?;
                Ok(store.read(|state| state.pairs.get(key).cloned()).await)
            }
            _ => Err("type init ADDRESS..., put KEY VALUE or get KEY".into()),
        }
    };
    println!("{}", host.url());
    // This blocks only the main thread. Raft runs on the others.
    for line in std::io::stdin().lines() {
        match answer(&line?.split_whitespace().collect::<Vec<_>>()).await {
            Ok(value) => println!("{value:?}"),
            Err(error) => println!("error: {}", error.to_string().replace('\n', " ")),
        }
    }
    Ok(raft.shutdown().await?)
}
