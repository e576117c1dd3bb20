//! A leader writes to the log how long the leases still live. Otherwise each election starts their time anew.

use crate::config::values::upkeep::gates::Gate;
use crate::member::leases::{self, CHECKPOINT_PERIOD as PERIOD};
use crate::member::{Member, leadership};
use crate::messages::LeaseCheckpoint;
use tokio::time::sleep;

pub(super) async fn run(member: &Member) {
    while member.config.upkeep.gates.is_on(Gate::LeaseCheckpoint) {
        sleep(PERIOD).await;
        member.await_unlocked().await;
        for ids in member.store().leases().chunks(leases::CHECKPOINTS_MAX) {
            write(member, ids).await;
        }
    }
}

async fn write(member: &Member, ids: &[i64]) {
    // The times of an earlier term lack the renewals at the leaders in between.
    let Some(term) = member.store().lease_term() else { return };
    if leadership::confirm_term(member, term).await.is_err() {
        return;
    }
    // From here on, a renewal waits for the checkpoints, and removes that of its lease before it is answered.
    member.is_checkpointing.send_replace(true);
    let checkpoints = checkpoints(member, term, ids);
    // If this fails, the leases only live longer.
    let _ = leases::checkpoint(member, term, checkpoints.clone()).await;
    member.is_checkpointing.send_replace(false);
    // After a timeout the checkpoints are still in the log, where the renewals have not seen them.
    let is_renewed = |it: &&LeaseCheckpoint| {
        remaining(member, term, it.id).is_none_or(|(_, seconds)| seconds > it.remaining_ttl)
    };
    let renewed: Vec<_> = checkpoints.iter().filter(is_renewed).map(|it| it.id).collect();
    let _ = leases::remove_checkpoints(member, term, &renewed).await;
}

fn checkpoints(member: &Member, term: u64, ids: &[i64]) -> Vec<LeaseCheckpoint> {
    let checkpoint = |&id: &i64| {
        let (granted, remaining_ttl) = remaining(member, term, id)?;
        let is_needed =
            granted.unsigned_abs() > PERIOD.as_secs() && (1..granted).contains(&remaining_ttl);
        is_needed.then_some(LeaseCheckpoint { id, remaining_ttl })
    };
    ids.iter().filter_map(checkpoint).collect()
}

/// Returns the seconds that a lease was granted, and those that are left, rounded up.
fn remaining(member: &Member, term: u64, id: i64) -> Option<(i64, i64)> {
    let (granted, left) = leases::time(member, term, id).ok()??;
    Some((granted, left.as_nanos().div_ceil(1_000_000_000).try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Resources, Values};
    use crate::member::propose;
    use crate::member::tests::{listen, only_voter};
    use crate::messages::LeaseGrantRequest;
    use crate::state::Operation;
    use std::time::Duration;

    #[tokio::test]
    async fn the_next_leader_goes_on_with_the_time_unless_the_lease_was_renewed() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = only_voter(dir.path());
        (config.tick, config.request_timeout) = (Duration::from_millis(10), 2 * PERIOD);
        let member = Member::new(listen(config), Values::default().service, &Resources::detect());
        let (store, ids) = (member.store(), [1, 2, 3]);
        let begin_term = || {
            let now = member.node.machine().now();
            store.start_leases(member.status().term, || now, Duration::ZERO);
        };
        for (id, ttl) in [(1, 9000), (2, 9000), (3, 300)] {
            let grant = Operation::LeaseGrant(LeaseGrantRequest { id, ttl });
            propose(&member, None, grant).await.unwrap();
            store.checkpoint_lease(id, 200, false);
        }
        // Each lease has 200 s left, which only the leader knows.
        begin_term();
        ids.into_iter().for_each(|id| store.checkpoint_lease(id, 0, false));

        write(&member, &ids).await;
        assert_eq!(store.checkpointed_leases(&ids), [1, 2]);
        assert_eq!(leases::renew(&member, &[2]).await, Ok(vec![9000]));
        begin_term();
        let has_more = |id| remaining(&member, member.status().term, id).unwrap().1 > 200;
        assert_eq!(ids.map(has_more), [false, true, true]);
        member.node.stop().await;
    }
}
