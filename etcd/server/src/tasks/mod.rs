//! What a member does by itself.
//!
//! ```text
//! absent        warns about missing members while there is no leader
//! publish       writes the attributes of this member
//! versions      upgrades and downgrades
//! expiry        revokes expired leases
//! checkpoints   writes to the log how long leases still live
//! compaction    removes old history
//! tally         decides whose data is wrong
//! checks        etcd's checks of hashes, which raise an alarm
//! damage        finds damage in this member, and contains it
//! sickness      checks the disk, and hands over while it is slow or hangs
//! v2            expires the keys of the v2 API, and warns about that API
//! ```

mod absent;
mod checkpoints;
mod checks;
mod compaction;
mod damage;
mod expiry;
mod publish;
mod sickness;
mod tally;
pub(crate) mod v2;
mod versions;

pub(crate) use absent::Reminder;
pub(crate) use checks::{InitialCheckError, check_initially};
pub(crate) use publish::{publish, publish_again};

use crate::member::{Member, alarms, leadership};
use crate::peer::CurrentPeers;

/// After so many election timeouts without a leader, streams that require one end, as in etcd.
const LEADERLESS_ELECTIONS: u32 = 3;

/// Runs all tasks of a member. It never returns.
pub(crate) async fn run(member: &Member, others: &CurrentPeers) {
    if member.is_suspect {
        // Run only these tasks. The others read the damaged data, and could write wrong entries to the log.
        tokio::join!(
            damage::run(member, others),
            sickness::run(member, others),
            compaction::run(member),
            monitor_leader(member),
            absent::run(member)
        );
        return;
    }
    tokio::join!(
        versions::run(member, others),
        expiry::run(member, others),
        v2::run(member),
        checkpoints::run(member),
        compaction::run(member),
        checks::run_periodic(member, others),
        checks::run_for_compactions(member, others),
        damage::run(member, others),
        sickness::run(member, others),
        monitor_leader(member),
        absent::run(member),
        alarms::watch_quota(member),
        member.budgets.watch_queues.run(member),
    );
}

async fn monitor_leader(member: &Member) {
    let mut elections = 0_u32;
    loop {
        member.pause(member.node.config().election_timeout()).await;
        elections = if leadership::has_leader(member) { 0 } else { elections.saturating_add(1) };
        if elections >= LEADERLESS_ELECTIONS {
            member.leaderless.notify_waiters();
        }
    }
}
