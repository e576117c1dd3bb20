//! A leader revokes the leases that have expired.

mod revoker;

use crate::member::leadership::{confirm_term, is_trusted, led, led_term};
use crate::member::{Member, leases};
use crate::peer::{CurrentPeers, Report};
use raftwire::MemberId;
use revoker::Revoker;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The shortest pause between two checks for expired leases.
const PERIOD: Duration = Duration::from_millis(100);
/// The pause while no lease ends soon. It may last 0.5 s longer, and a lease lives at least 1 s.
/// So the member finds an expired lease at most 0.5 s late, as etcd does.
const PERIOD_MAX: Duration = Duration::from_secs(1);
/// How many expired leases are revoked in a period. So there are 1000 in a second, as in etcd.
const ETCD_BATCH: usize = 100;
/// How many batches of revocations the leader proposes before it waits for etcd members.
const ETCD_LAG_BATCHES: u32 = 5;
/// How long the leader waits for etcd members to apply the revocations.
const ETCD_WAIT_MAX: Duration = Duration::from_secs(5);
/// How many batches of leases the leader revokes before it checks again which members run etcd.
const BATCHES_MAX: u32 = 300;
/// How many leases a batch revokes if no member runs etcd.
///
/// Batches are large, because the leader waits for a commit between them.
const STORM_BATCH: usize = 20_000;
/// The batch size from which the leader collects the next batch in parallel.
///
/// Revoking this many leases takes longer than [`PERIOD`].
const LONG_BATCH: usize = 2500;
/// The pause between two reads of expired leases from the store.
///
/// Without pauses, collecting a large batch would use a CPU for 10 ms and delay clients.
const TAKE_PERIOD: Duration = Duration::from_millis(1);
/// How many expired leases the leader sorts by id at once.
///
/// Sorting changes the order of revocations. This limit keeps the delay of a lease at about 0.2 s.
const SORTED_LEASES: usize = 5000;

pub(super) async fn run(member: &Member, others: &CurrentPeers) {
    let node = &member.node;
    let (machine, store) = (node.machine(), node.machine().store());
    let (mut seen_term, mut timed_term, mut revoker) = (None, None, Revoker::default());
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
            member.await_unlocked().await;
            store.start_leases(term, || machine.now(), leases::extension(node.config()));
            timed_term = Some(term);
        }
        tokio::select! {
            biased;
            () = revoke_expired(member, others, term, &mut revoker) => {}
            () = node.wait_for(|status| led(status) != Some(term)) => {}
        }
    }
}

/// Revokes expired leases in batches, until few are left.
///
/// etcd commits its database after each revocation, and refuses writes if it falls far behind. So in a
/// cluster with etcd members, the leader uses small batches and waits for those members.
async fn revoke_expired(member: &Member, others: &CurrentPeers, term: u64, revoker: &mut Revoker) {
    let (mut count_max, mut awaited, mut next) = (ETCD_BATCH, Vec::new(), Vec::new());
    for batch in 0..BATCHES_MAX {
        let pause = sleep(PERIOD);
        let expired = if next.is_empty() { take_expired(member, count_max).await } else { next };
        if expired.is_empty() || !may_revoke(member, term, &expired).await {
            break;
        }
        let has_next = expired.len() >= LONG_BATCH && batch + 1 < BATCHES_MAX;
        let take_next = take_expired(member, if has_next { count_max } else { 0 });
        ((), next) = tokio::join!(revoker.revoke(member, term, &expired), take_next);
        if expired.len() < ETCD_BATCH {
            break;
        }
        if batch == 0 {
            awaited = possible_etcds(member, others).await;
            if awaited.is_empty() {
                count_max = STORM_BATCH;
                continue;
            }
        } else if count_max == STORM_BATCH {
            // Wait until this batch is applied. The store returns an expired lease again after 3 s,
            // so the next batch could otherwise revoke the same lease twice.
            revoker.finish().await;
        } else if batch % ETCD_LAG_BATCHES == 0 {
            // A member that hangs delays the leases only once.
            awaited = others.await_applied(&awaited, ETCD_WAIT_MAX).await;
        }
        pause.await;
    }
}

/// Returns whether the leader of `term` may revoke these expired leases.
///
/// A linearizable read takes a round trip, and waits until all committed entries are applied.
/// So the leader makes that read first in only two cases:
///
/// - The leader has not heard a quorum recently. Clients may have renewed the leases at a new leader.
/// - The log has an unapplied grant or revocation for one of the leases. A client may have reused that lease's id.
async fn may_revoke(member: &Member, term: u64, ids: &[i64]) -> bool {
    (is_trusted(member, term) && !leases::have_unapplied(member, term, ids))
        || confirm_term(member, term).await.is_ok()
}

/// Takes a few leases at a time, because renewals and raft's thread need the same lock.
async fn take_expired(member: &Member, count_max: usize) -> Vec<i64> {
    // With a later time, the store could return a lease twice.
    let (now, mut expired) = (member.node.machine().now(), Vec::new());
    let mut steps = interval(TAKE_PERIOD);
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while expired.len() < count_max {
        if !expired.is_empty() {
            steps.tick().await;
        }
        let more = member.store().expired_leases(now, ETCD_BATCH);
        expired.extend(&more);
        if more.len() < ETCD_BATCH {
            break;
        }
    }
    if expired.len() > ETCD_BATCH {
        // The store keeps leases sorted by id. Revoking them in that order causes fewer cache misses.
        expired.chunks_mut(SORTED_LEASES).for_each(<[i64]>::sort_unstable);
    }
    expired
}

/// Returns the members that are connected, and may run etcd.
async fn possible_etcds(member: &Member, others: &CurrentPeers) -> Vec<MemberId> {
    let may_be_etcd = |(id, report): &(MemberId, Report)| match report {
        Report::Known(_) => false,
        Report::Lacking => true,
        Report::Silent => member.node.connected_for(*id).is_some(),
    };
    others.reports().await.into_iter().filter(may_be_etcd).map(|(id, _)| id).collect()
}

/// Waits until a leader has to look at its leases again.
async fn pause(member: &Member, timed_term: Option<u64>) {
    let now = member.node.machine().now();
    // If the clock of the leases has not started yet, the member tries again soon.
    let next = timed_term.map_or(Some(now), |_| member.store().next_expiry());
    match next.map(|at| at.saturating_sub(now)).filter(|left| *left < 2 * PERIOD_MAX) {
        Some(left) => sleep(left.clamp(PERIOD, PERIOD_MAX)).await,
        None => member.pause(PERIOD_MAX).await,
    }
}
