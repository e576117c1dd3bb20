//! An application's own commands, ids and nodes.

use super::node::start;
use crate::shared::cluster::{group, host};
use crate::store::Command;
use raftwire_openraft_09::{GroupId, Serde};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::Cursor;

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
struct Place {
    rack: u8,
    slot: u8,
}

/// A place in rack 0 is the same member as the node with the number of its slot.
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rack {
            0 => write!(f, "{}", self.slot),
            rack => write!(f, "{rack}/{}", self.slot),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Addresses {
    api: String,
    raft: String,
}

openraft::declare_raft_types!(
    Own: D = Command, R = Option<String>, NodeId = Place, Node = Addresses
);

#[tokio::test]
async fn ids_and_nodes_may_be_structs() {
    let places = [1, 2, 3].map(|slot| Place { rack: 7, slot });
    let (mut nodes, mut members) = (Vec::new(), Vec::new());
    for place in places {
        let host = host(place);
        let network = host.network_with_nodes(GroupId(0), Serde, |it: &Addresses| it.raft.clone());
        nodes.push(start::<Own, _>(place, &network).await);
        members.push((place, Addresses { api: place.to_string(), raft: host.url().to_string() }));
    }
    nodes[1].found(members.clone()).await;
    let index = nodes[1].put("color", "blue").await;
    for node in &nodes {
        assert_eq!(node.pairs_at(index).await["color"], "blue");
        let membership = node.raft.metrics().borrow().membership_config.clone();
        assert!(membership.nodes().eq(members.iter().map(|(id, node)| (id, node))));
    }
}

#[tokio::test]
async fn groups_with_different_types_share_the_hosts() {
    let hosts = [0, 1].map(host);
    let first = group(&hosts, 0, 0).await;
    let (mut second, mut members) = (Vec::new(), Vec::new());
    for (slot, host) in (0..).zip(&hosts) {
        let network = host.network_with_nodes(GroupId(1), Serde, |it: &Addresses| it.raft.clone());
        let place = Place { rack: 0, slot };
        second.push(start::<Own, _>(place, &network).await);
        members.push((place, Addresses { api: String::new(), raft: host.url().to_string() }));
    }
    second[1].found(members).await;
    let (a, b) = (first[0].put("group", "first").await, second[1].put("group", "second").await);
    first[1].applied(a).await;
    assert_eq!(first[1].pairs()["group"], "first");
    assert_eq!(second[0].pairs_at(b).await["group"], "second");
    assert_eq!(hosts[0].transport().stats().len(), 1);
}
