//! The network before raftwire: one unary call for each request. The switch deletes this file.

use crate::store::{Raft, Types};
use openraft::RaftNetworkFactory;
use raftwire_services::openraft_09::{Link, Request, rival};
use raftwire_tutorial::{Client, Result};

pub use raftwire_services::openraft_09::add_routes;

pub fn network() -> impl RaftNetworkFactory<Types> {
    rival(|_, address| Client::lazy(address, None).expect("the address is valid"))
}

/// Passes a write to the leader.
pub async fn forward(raft: &Raft, word: String) -> Result<()> {
    let metrics = raft.metrics().borrow().clone();
    let members = metrics.membership_config.membership();
    let leader = metrics.current_leader.and_then(|id| members.get_node(&id)).ok_or("no leader")?;
    Client::lazy(&leader.addr, None)?.ask(Request::<Types>::Writes(vec![word])).await.map(drop)
}
