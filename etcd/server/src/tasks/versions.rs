//! Keeps the version of the cluster and that of the file right, through upgrades and downgrades.
//!
//! Source: etcd `server/etcdserver/version/monitor.go`.

mod patches;

use super::publish::{self, Form};
use crate::error::Error;
use crate::member::{Member, decide, leadership, run_blocking};
use crate::peer::{Claim, CurrentPeers};
use crate::state::{Cluster, ClusterVersion, ClusterVersionSetRequest, Operation, Proposal};
use raftwire_consensus::Role;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// How often a member looks whether a version must change.
const PERIOD: Duration = Duration::from_secs(1);
/// How often a leader asks the members for their releases.
const ASKING_PERIOD: Duration = Duration::from_secs(3);
/// The shortest time between two checks whether a downgrade has ended.
const DOWNGRADE_PERIOD_MIN: Duration = Duration::from_millis(100);

pub(super) async fn run(member: &Member, others: &CurrentPeers) {
    tokio::join!(
        set_version(member, others),
        end_downgrades(member, others),
        confirm(member),
        hold(member, others),
        migrate(member),
        patches::follow(member, others)
    );
}

/// Sets the version of the cluster while this member leads.
async fn set_version(member: &Member, others: &CurrentPeers) {
    let is_final = || {
        let cluster = member.cluster();
        cluster.version == Some(ClusterVersion::NEWEST) && cluster.downgrade.is_none()
    };
    loop {
        member.node.wait_for(|status| status.role == Role::Leader).await;
        // A new leader may not have applied the last version yet.
        if let Some(term) = leadership::unconfirmed_term(member)
            && !is_final()
            && member.read().await.is_ok()
        {
            let (cluster, claims) = (member.cluster(), others.claims().await);
            let next = next(cluster.version, cluster.downgrade_target(), &claims);
            let loses_v2 = |it: &_| *it > ClusterVersion::LAST_WITH_V2 && member.keeps_v2();
            // While the members were asked, one may have been added, or a downgrade begun or canceled.
            let ids = |it: &Cluster| Vec::from_iter(it.members().iter().map(|it| it.id));
            let basis = |it: &Cluster| (it.version, it.downgrade.clone(), ids(it));
            let is_current = basis(&cluster) == basis(&member.cluster());
            if let Some(version) = next.filter(|it| is_current && !loses_v2(it)) {
                let form = if version.is_decided() {
                    Form::of(version)
                } else {
                    Form::for_members(&claims)
                };
                let request = ClusterVersionSetRequest { version: version.to_string() };
                let proposal = publish::proposal(member, Operation::ClusterVersion(request), form);
                // If this fails, the next round tries again.
                let _ = decide(member, term, None, proposal).await;
            }
        }
        let is_decided = member.cluster().decided_version().is_some();
        member.pause(if is_decided { ASKING_PERIOD } else { PERIOD }).await;
    }
}

/// Returns the version to set, if the cluster needs another one. `target` is that of a downgrade.
///
/// A member of etcd panics if the cluster gets a higher version than its own.
fn next(
    current: Option<ClusterVersion>,
    target: Option<ClusterVersion>,
    claims: &[Claim],
) -> Option<ClusterVersion> {
    if claims.contains(&Claim::Unknown) {
        return current.is_none().then_some(ClusterVersion::UNDECIDED);
    }
    let oldest = claims.iter().filter_map(|claim| claim.version()).min();
    let oldest = oldest.map(|oldest| oldest.min(ClusterVersion::NEWEST));
    let Some(current) = current.filter(|version| version.is_decided()) else {
        return Some(oldest.unwrap_or(ClusterVersion::NEWEST));
    };
    let (oldest, previous) = (oldest.unwrap_or(current), current.previous());
    if !previous.knows_downgrades() && claims.contains(&Claim::Etcd(previous)) {
        return Some(previous);
    }
    match target {
        Some(target) => {
            (target == previous && target.knows_downgrades() && oldest == current).then_some(target)
        }
        // Go to 3.5 first. Only at that version can a member report that it needs the v2 API.
        None if current < ClusterVersion::LAST_WITH_V2 => {
            (oldest > current).then_some(oldest.min(ClusterVersion::LAST_WITH_V2))
        }
        None => (oldest > current).then_some(oldest),
    }
}

/// Ends a downgrade once all members run the older release.
async fn end_downgrades(member: &Member, others: &CurrentPeers) {
    let period = member.config.versions.downgrade_check_time;
    while !period.is_zero() {
        member.pause(period.max(DOWNGRADE_PERIOD_MIN)).await;
        let cluster = member.cluster();
        let reached = cluster.downgrade_target().filter(|it| Some(*it) == cluster.version);
        let Some(target) = reached.filter(|it| it.knows_downgrades()) else { continue };
        if let Some(term) = leadership::unconfirmed_term(member)
            && others.claims().await.iter().all(|claim| claim.version() == Some(target))
            && decide(member, term, None, Proposal::downgrade(None)).await.is_ok()
        {
            info!("cluster-version" = %target, "the cluster has been downgraded");
        }
    }
}

/// Waits until a joining member knows the version of the cluster. Only then may it report `RAFTWIRE_CLUSTER_VERSION`.
async fn confirm(member: &Member) {
    while member.release.is_unconfirmed() {
        match member.read().await {
            Ok(()) => member.release.confirm(),
            Err(_) => sleep(PERIOD).await,
        }
    }
}

/// Holds the version of the cluster until it is clear that this member has not replaced the last etcd of that version.
async fn hold(member: &Member, others: &CurrentPeers) {
    let mut has_warned = false;
    while member.release.is_holding() {
        if member.read().await.is_ok() {
            let (version, claims) = (member.cluster().decided_version(), others.claims().await);
            let Some(version) = version.filter(|version| {
                member.release.chosen.is_none() && may_be_last_of(*version, &claims)
            }) else {
                return member.release.stop_holding();
            };
            if !claims.contains(&Claim::Unknown) && !std::mem::replace(&mut has_warned, true) {
                warn!(
                    "this member has replaced the last etcd {}, and holds the cluster at that version, \
                    although the members of etcd are newer. To raise it, set RAFTWIRE_CLUSTER_VERSION here",
                    version.short()
                );
            }
        }
        member.pause(if has_warned { ASKING_PERIOD } else { PERIOD }).await;
    }
}

/// Returns whether only the etcd that this member has replaced may have kept the cluster at its `version`.
fn may_be_last_of(version: ClusterVersion, claims: &[Claim]) -> bool {
    let etcds = claims.iter().filter(|claim| !matches!(claim, Claim::Raftwire(_)));
    let mut etcds = etcds.map(|claim| claim.version()).peekable();
    etcds.peek().is_some() && etcds.all(|etcd| etcd.is_none_or(|etcd| etcd > version))
}

/// Makes the directory fit for the release of the cluster's version, after each change of that version.
async fn migrate(member: &Member) {
    let node = &member.node;
    // The snapshot of a restored backup lacks the version, and one of raftwire 0.1.0 the names too.
    let is_read = member.cluster().version.is_some_and(ClusterVersion::has_members_in_snapshot);
    if is_read && node.status().snapshot_index > 0 {
        while member.read().await.is_err() {
            sleep(PERIOD).await;
        }
        node.snapshot_now();
    }
    let mut known = member.cluster().decided_version();
    loop {
        let cluster = member.cluster();
        // A restart would judge the changes of members in the log by the rules of the new version.
        let has_changed = known.is_some() && known != cluster.decided_version();
        known = cluster.decided_version();
        if has_changed && !cluster.needs_migration() {
            node.snapshot_now();
        }
        if cluster.needs_migration() && take_snapshot(member).await.is_ok() {
            let (node, version) = (member.node.clone(), cluster.version);
            // After an error of the disk, the next commit ends the member.
            let migrated = run_blocking(move || node.machine().migrate(version)).await;
            if matches!(migrated, Ok(Ok(()))) && !member.cluster().needs_migration() {
                let version = version.map(|version| version.to_string());
                info!("new-storage-version" = version, "updated storage version");
                if let Some(target) = &cluster.downgrade {
                    info!("target-version" = target, "The server is ready to downgrade");
                }
            }
        }
        member.pause(PERIOD).await;
    }
}

/// Waits until this member has a snapshot of all entries that were committed before the call.
async fn take_snapshot(member: &Member) -> Result<(), Error> {
    let node = &member.node;
    member.read().await?;
    // Use the commit index, because the applied index in the status can be out of date.
    // The second read returns once the member has applied all entries up to that index.
    let commit = node.status().commit;
    member.read().await?;
    node.snapshot_now();
    node.wait_for(|status| status.snapshot_index >= commit).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads claims such as `5 r r6 ?`: etcd 3.5, raftwire, raftwire that counts as 3.6, and no answer.
    fn claims(text: &str) -> Vec<Claim> {
        let version = |minor: &str| minor.parse().ok().map(ClusterVersion::of_minor);
        let claim = |word: &str| match word.strip_prefix('r') {
            Some(minor) => Claim::Raftwire(version(minor)),
            None => version(word).map_or(Claim::Unknown, Claim::Etcd),
        };
        text.split(' ').map(claim).collect()
    }

    #[test]
    fn only_members_of_etcd_and_the_setting_change_the_version() {
        for (current, target, members, expected) in [
            // A new cluster.
            (None, None, "r r", Some(7)),
            (None, None, "r r5", Some(5)),
            (None, None, "r 6", Some(6)),
            (None, None, "r ?", Some(0)),
            (Some(0), None, "r ?", None),
            (Some(0), None, "r r", Some(7)),
            // Upgrades.
            (Some(4), None, "r r", None),
            (Some(4), None, "r7 r", Some(5)),
            (Some(5), None, "r7 r5", None),
            (Some(5), None, "r r r", None),
            (Some(5), None, "r 5 6", None),
            (Some(5), None, "r 6 ?", None),
            (Some(5), None, "r 6 6", Some(6)),
            (Some(5), None, "r5 6 6", None),
            (Some(5), None, "r7 r r", Some(7)),
            (Some(5), None, "r7 6", Some(6)),
            (Some(6), None, "r 8", Some(7)),
            // Downgrades.
            (Some(7), None, "r 6", None),
            (Some(7), Some(6), "r r", Some(6)),
            (Some(7), Some(6), "r 7 ?", None),
            (Some(6), Some(6), "r7 7", None),
            (Some(6), Some(5), "r 7", None),
            (Some(5), Some(4), "r 5", None),
            (Some(5), None, "r 5 4", Some(4)),
        ] {
            let [current, target, expected] =
                [current, target, expected].map(|minor| minor.map(ClusterVersion::of_minor));
            assert_eq!(next(current, target, &claims(members)), expected, "{current:?} {members}");
        }
    }

    #[test]
    fn a_member_holds_the_version_while_no_other_etcd_does() {
        let holds = |members| may_be_last_of(ClusterVersion::of_minor(5), &claims(members));
        assert_eq!(["r5 6 6", "r5 r5 6", "r5 r ?"].map(holds), [true; 3]);
        assert_eq!(["r5", "r5 r5 r7", "r5 5 6", "r5 ? 5"].map(holds), [false; 4]);
    }
}
