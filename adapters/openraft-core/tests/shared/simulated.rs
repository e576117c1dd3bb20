//! Starts nodes with openraft's default settings, on a simulated network for a paused clock.

use super::cluster::{Node, WAIT};
use crate::adapter::{ClusterId, Format, GroupId, Host, member_of};
use crate::log;
use crate::store::{Command, Store};
use openraft::{BasicNode, Config};
use raftwire::transport::TransportConfig;
use raftwire_testkit::links::Links;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const MS: Duration = Duration::from_millis(1);

/// Starts the nodes 1 to 3. The first one leads.
pub(super) async fn cluster(format: impl Format<Command> + Copy) -> Vec<Node> {
    let (links, mut nodes) = (Links::new(1000, MS), Vec::new());
    for id in 1..=3 {
        let mut settings = TransportConfig::new(member_of(&id), ClusterId(7));
        links.configure(&mut settings);
        let host = Host::start(settings, TcpListener::bind("127.0.0.1:0").unwrap()).unwrap();
        links.plug(id, host.transport());
        let network = host.network_with(GroupId(0), format);
        nodes.push(Node::on(id, &host, network, Config::default(), log(), Store::default()).await);
    }
    let members = (1..=3).map(|id| (id, BasicNode::new(Links::address(id))));
    nodes[0].raft.initialize(BTreeMap::from_iter(members)).await.unwrap();
    nodes[0].raft.wait(WAIT).current_leader(1, "an election").await.unwrap();
    sleep(2000 * MS).await;
    nodes
}

impl Node {
    /// Starts the node again, with its log and another state machine.
    pub(super) async fn restart(
        &mut self,
        format: impl Format<Command>,
        store: Store<crate::Types>,
    ) {
        let (id, network) = (self.id, self.host.network_with(GroupId(0), format));
        self.raft.shutdown().await.unwrap();
        *self = Self::on(id, &self.host, network, Config::default(), self.log.clone(), store).await;
    }

    pub(super) async fn term(&self) -> u64 {
        self.raft.wait(WAIT).metrics(|_| true, "the term").await.unwrap().current_term
    }

    pub(super) fn pairs(&self) -> BTreeMap<String, String> {
        self.store.0.lock().unwrap().pairs.clone()
    }
}
