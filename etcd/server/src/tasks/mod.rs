//! What a member does by itself.
//!
//! ```text
//! publish   writes the attributes of this member and the version of the cluster
//! checks    compares the versions and the data of the members
//! expiry    revokes expired leases
//! ```

mod checks;
mod expiry;
mod publish;

pub(crate) use publish::publish;

use crate::member::{Member, alarms, leadership};
use crate::peer::Others;
use tokio::time::sleep;

/// After so many election timeouts without a leader, streams that require one end, as in etcd.
const LEADERLESS_ELECTIONS: u32 = 3;

/// Runs all tasks of a member. It never returns.
pub(crate) async fn run(member: &Member, others: &Others) {
    tokio::join!(
        expiry::run(member),
        checks::run(member, others),
        monitor_leader(member),
        alarms::watch_quota(member)
    );
}

async fn monitor_leader(member: &Member) {
    let mut elections = 0_u32;
    loop {
        sleep(member.server.node.config().election_timeout()).await;
        elections = if leadership::has_leader(member) { 0 } else { elections.saturating_add(1) };
        if elections >= LEADERLESS_ELECTIONS {
            member.leaderless.notify_waiters();
        }
    }
}
