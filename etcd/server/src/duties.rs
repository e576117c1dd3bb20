//! What a member does by itself.

use crate::api::Api;
use crate::kv::Operation;
use crate::member_checks::check_members;
use crate::messages::LeaseRevokeRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often the member looks for work.
const PERIOD: Duration = Duration::from_millis(100);
/// How many expired leases are revoked in a period. So there are 1000 in a second, as in etcd.
const REVOKED_MAX: usize = 100;

/// Runs the background work of a member.
///
/// A leader revokes expired leases, and compares the members. A member without a leader ends the streams
/// that require one.
pub async fn lead(api: Arc<Api>) {
    tokio::join!(keep_leases(&api), check_members(&api), api.monitor_leader());
}

async fn keep_leases(api: &Api) {
    let node = &api.server.node;
    let (machine, store) = (node.machine(), node.machine().store());
    let mut led_term = None;
    loop {
        sleep(PERIOD).await;
        let term = api.led_term().await.ok();
        if term != led_term {
            store.stop_leases();
            led_term = None;
        }
        let Some(term) = term else { continue };
        // A new leader must have all leases of the one before.
        if led_term.is_none() && api.confirm_term(term).await.is_ok() {
            store.start_leases_in(term, machine.now(), node.config().election_timeout());
            led_term = Some(term);
        }
        let expired = store.expired_leases(machine.now(), REVOKED_MAX);
        // If this member was replaced before the leases expired, their clients may have renewed them elsewhere.
        if expired.is_empty() || api.confirm_term(term).await.is_err() {
            continue;
        }
        for id in expired {
            let server = api.server.clone();
            tokio::spawn(async move {
                let _ = server.propose(Operation::LeaseRevoke(LeaseRevokeRequest { id })).await;
            });
        }
    }
}
