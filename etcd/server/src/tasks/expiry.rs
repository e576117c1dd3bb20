//! A leader revokes the leases that have expired.

use crate::member::leadership::{confirm_term, led, led_term};
use crate::member::{Member, leases};
use crate::messages::LeaseRevokeRequest;
use crate::state::Operation;
use std::time::Duration;
use tokio::time::sleep;

/// The shortest pause between two checks for expired leases.
const PERIOD: Duration = Duration::from_millis(100);
/// The pause while no lease ends soon. It may last 0.5 s longer, and a lease lives at least 1 s.
/// So the member finds an expired lease at most 0.5 s late, as etcd does.
const PERIOD_MAX: Duration = Duration::from_secs(1);
/// How many expired leases are revoked in a period. So there are 1000 in a second, as in etcd.
const REVOKED_MAX: usize = 100;

pub(super) async fn run(member: &Member) {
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
        let expired = store.expired_leases(machine.now(), REVOKED_MAX);
        // If this member was replaced before the leases expired, their clients may have renewed them elsewhere.
        if expired.is_empty() || confirm_term(member, term).await.is_err() {
            continue;
        }
        // During that wait, a lease may have been revoked, and its id granted again.
        for id in expired.into_iter().filter(|id| store.is_lease_reported(*id)) {
            let (server, root) = (member.server.clone(), member.root());
            tokio::spawn(async move {
                let revoke = Operation::LeaseRevoke(LeaseRevokeRequest { id });
                // A later leader gives the lease new time, and renews it.
                let _ = server.propose_as_leader(term, root, revoke).await;
            });
        }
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
