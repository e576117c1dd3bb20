//! A leader revokes the leases that have expired.

use crate::member::leadership::{confirm_term, led, led_term};
use crate::member::{Member, leases};
use crate::messages::LeaseRevokeRequest;
use crate::peer::{Others, Report};
use crate::state::Operation;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The shortest pause between two checks for expired leases.
const PERIOD: Duration = Duration::from_millis(100);
/// The pause while no lease ends soon. It may last 0.5 s longer, and a lease lives at least 1 s.
/// So the member finds an expired lease at most 0.5 s late, as etcd does.
const PERIOD_MAX: Duration = Duration::from_secs(1);
/// How many expired leases are revoked in a period. So there are 1000 in a second, as in etcd.
const ETCD_BATCH: usize = 100;
/// The size of a batch if all members keep up. Each batch costs two round trips without revocations.
const STORM_BATCH: usize = 20_000;
/// A client's write waits only for one small step of revocations. These allow 26 000 in a second.
const STEP_LEASES: usize = 26;
const STEP_TIME: Duration = Duration::from_millis(1);
/// How many revocations may be in progress. That leaves a quarter of the log's 2048 open proposals to clients.
const OPEN_MAX: usize = 1536;

pub(super) async fn run(member: &Member, others: &Others) {
    let node = &member.server.node;
    let (machine, store) = (node.machine(), node.machine().store());
    let (mut seen_term, mut timed_term) = (None, None);
    loop {
        tokio::select! {
            () = node.wait_for(|status| led(status) != seen_term) => {}
            () = pause(member, timed_term), if seen_term.or(timed_term).is_some() => {}
        }
        seen_term = node.with_status(led);
        let term = led_term(member).await.ok();
        if term != timed_term {
            store.stop_leases();
            timed_term = None;
        }
        let Some(term) = term else { continue };
        // A new leader must have all leases of the one before.
        if timed_term.is_none() && confirm_term(member, term).await.is_ok() {
            store.start_leases_with(term, || machine.now(), leases::extension(node.config()));
            timed_term = Some(term);
        }
        let may_hurry = AtomicBool::new(false);
        tokio::select! {
            biased;
            () = revoke_expired(member, term, &may_hurry) => {}
            () = node.wait_for(|status| led(status) != Some(term)) => {}
            never = follow_releases(member, others, &may_hurry) => match never {},
        }
    }
}

/// Revokes expired leases in batches, until few are left.
async fn revoke_expired(member: &Member, term: u64, may_hurry: &AtomicBool) {
    loop {
        let pause = sleep(PERIOD);
        let count_max = if may_hurry.load(Ordering::Relaxed) { STORM_BATCH } else { ETCD_BATCH };
        let expired = take_expired(member, count_max).await;
        // If this member was replaced before the leases expired, their clients may have renewed them elsewhere.
        if expired.is_empty() || confirm_term(member, term).await.is_err() {
            return;
        }
        revoke(member, term, &expired).await;
        if expired.len() < ETCD_BATCH {
            return;
        }
        pause.await;
    }
}

/// Takes a few leases at a time, because renewals and raft's thread need the same lock.
async fn take_expired(member: &Member, count_max: usize) -> Vec<i64> {
    // With a later time, the store could return a lease twice.
    let (now, mut expired) = (member.server.node.machine().now(), Vec::new());
    loop {
        let more = member.store().expired_leases(now, ETCD_BATCH);
        expired.extend(&more);
        if more.len() < ETCD_BATCH || expired.len() >= count_max {
            return expired;
        }
        yield_now().await;
    }
}

/// Proposes the revocations in small steps, and waits for all of them.
async fn revoke(member: &Member, term: u64, ids: &[i64]) {
    let (mut open, mut steps) = (JoinSet::new(), interval(STEP_TIME));
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for step in ids.chunks(STEP_LEASES) {
        steps.tick().await;
        while open.len() >= OPEN_MAX {
            open.join_next().await;
        }
        // During the waits, a lease may have been revoked, and its id granted again.
        for &id in step.iter().filter(|id| member.store().is_lease_reported(**id)) {
            let (server, root) = (member.server.clone(), member.root());
            open.spawn(async move {
                let revoke = Operation::LeaseRevoke(LeaseRevokeRequest { id });
                // A later leader gives the lease new time, and renews it.
                let _ = server.propose_as_leader(term, root, revoke).await;
            });
        }
    }
    while open.join_next().await.is_some() {}
}

/// Allows the pace of a storm while no connected member may run etcd.
///
/// etcd commits its database after each revocation. It would fall behind, and then refuse the writes of its clients.
async fn follow_releases(member: &Member, others: &Others, may_hurry: &AtomicBool) -> Infallible {
    // Without a storm, the revocations usually end before this.
    sleep(PERIOD / 2).await;
    loop {
        let keeps_up = |(id, report)| match report {
            Report::Known(_) => true,
            Report::Lacking => false,
            Report::Silent => member.server.node.connected_for(id).is_none(),
        };
        may_hurry.store(others.reports().await.into_iter().all(keeps_up), Ordering::Relaxed);
        sleep(PERIOD_MAX).await;
    }
}

/// Waits until a leader has to look at its leases again.
async fn pause(member: &Member, timed_term: Option<u64>) {
    let now = member.server.node.machine().now();
    // If the clock of the leases has not started yet, the member tries again soon.
    let next = timed_term.map_or(Some(now), |_| member.store().next_expiry());
    match next.map(|at| at.saturating_sub(now)).filter(|left| *left < 2 * PERIOD_MAX) {
        Some(left) => sleep(left.clamp(PERIOD, PERIOD_MAX)).await,
        None => member.pause(PERIOD_MAX).await,
    }
}
