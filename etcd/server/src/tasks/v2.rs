//! Expires the keys of the v2 API, and tells the operator what that API costs.

use crate::member::v2::unix_nanos;
use crate::member::{Member, decide, leadership};
use crate::service::v2::auth;
use crate::state::v2_store::V2Store;
use crate::state::{ClusterVersion, Proposal};
use raftwire_v2::{Method, Request, Store};
use std::future::poll_fn;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// How often a leader proposes its time, as in etcd.
const SYNC_PERIOD: Duration = Duration::from_millis(500);

pub(super) async fn run(member: &Member) {
    tokio::join!(expire(member), explain_version(member), follow_leader(member));
}

/// Proposes the time while this member leads and a key has a TTL. Each member deletes what has expired by then.
async fn expire(member: &Member) {
    loop {
        sleep(SYNC_PERIOD).await;
        wait_for(&member.state().v2, Store::has_ttls).await;
        if let Some(term) = leadership::unconfirmed_term(member) {
            let sync = Request { time: unix_nanos(), ..Request::new(Method::Sync, "") };
            // If this fails, the next round tries again.
            let _ = decide(member, term, None, Proposal::V2(sync.into())).await;
        }
    }
}

/// Logs once why the version does not rise.
async fn explain_version(member: &Member) {
    while !(member.keeps_v2() && member.cluster().decided_version().is_some()) {
        if !member.config.enable_v2 {
            wait_for(&member.state().v2, Store::has_user_data).await;
        }
        sleep(SYNC_PERIOD).await;
    }
    let why = match member.state().v2.lock().has_user_data() {
        true => "it has keys or users of the v2 API, which etcd 3.6 cannot keep",
        false => "this member has --enable-v2, and etcd 3.6 has no v2 API",
    };
    let advice =
        "To raise it, delete all v2 keys and users, and remove --enable-v2 from all members";
    if member.release.chosen > Some(ClusterVersion::LAST_WITH_V2) {
        warn!(
            "ignored RAFTWIRE_CLUSTER_VERSION: the cluster stays below the version 3.6, because {why}. {advice}"
        );
    } else {
        info!("the cluster stays below the version 3.6, because {why}. {advice}");
    }
}

/// Waits until the store meets a condition. Looks only after a change, and at most once in a period.
async fn wait_for(v2: &V2Store, condition: fn(&Store) -> bool) {
    loop {
        let seen = v2.changes.count();
        if condition(&v2.lock()) {
            return;
        }
        poll_fn(|cx| v2.changes.poll_above(seen, cx)).await;
        sleep(SYNC_PERIOD).await;
    }
}

async fn follow_leader(member: &Member) {
    if !member.config.enable_v2 {
        return;
    }
    let mut leader = None;
    loop {
        member.node.wait_for(|status| status.leader != leader).await;
        leader = member.status().leader;
        member.times.note_new_leader();
    }
}

/// Warns if `--enable-v2` has no effect, or opens data to everybody. Call it when the member has caught up.
pub(crate) fn warn_at_start(member: &Member) {
    if !member.config.enable_v2 {
        return;
    }
    if !member.allows_v2() {
        return warn!(
            "ignored --enable-v2: the v2 API needs a cluster of version 3.4 or 3.5. Lower the version \
            with `etcdctl downgrade`"
        );
    }
    let store = member.state().v2.lock();
    let (has_auth, has_made_up_index) = (auth::is_on(&store), store.has_made_up_index());
    drop(store);
    if member.state().auth_revision().is_some() && !has_auth {
        warn!(
            "the v2 API is open: authentication is on for the v3 API only, so any client may read and \
            write all v2 keys. Enable it at /v2/auth too, or remove --enable-v2"
        );
    }
    if has_made_up_index && member.status().voters.len() > 1 {
        warn!(
            "the members may count different indexes in the v2 API, because an older raftwire has \
            written a snapshot without them. So this member refuses POST and prevIndex. To get them, \
            restore all members from a backup before the first v2 write"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_v2::Release;
    use std::pin::pin;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_task_looks_at_the_store_only_after_a_change() {
        let v2 = V2Store::default();
        let mut waiting = pin!(wait_for(&v2, Store::has_user_data));
        timeout(100 * SYNC_PERIOD, &mut waiting).await.unwrap_err();
        // Write a key without calling `changes.add`. The task must stay asleep.
        v2.lock().apply(&Request::put("/1/a", "v"), Release::V3_5, 0);
        timeout(100 * SYNC_PERIOD, &mut waiting).await.unwrap_err();
        v2.changes.add();
        timeout(2 * SYNC_PERIOD, waiting).await.unwrap();
    }
}
