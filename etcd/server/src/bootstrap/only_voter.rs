//! Makes sure that a member which would be the only voter has not forgotten a cluster that still runs.
//!
//! Such a member needs nobody's vote. It would serve its empty or old store, and acknowledge writes
//! that the cluster never gets.

use super::callers::{self, Callers, CallingPeer};
use super::cluster::ClusterError;
use super::data_dir::wal_dir;
use super::ports::Ports;
use super::roll_call::{self, Answer};
use super::stored_log::Log;
use crate::config::Config;
use crate::peer::PeerClient;
use crate::state::check_database;
use crate::state::unsupported::value;
use bytes::Bytes;
use futures_util::future::join_all;
use raftwire::raftpb::Snapshot;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::json::MemberJson;
use std::time::Duration;
use tracing::{info, warn};

/// How long a caller may take to list its members.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Fails if a caller shows that the member `id` has run before, although it has no log.
pub(super) async fn check_new(
    id: MemberId,
    cluster: ClusterId,
    callers: &[CallingPeer],
    client: &PeerClient,
) -> Result<(), ClusterError> {
    // The cluster has another id if it had more founders than the flags name now. But the caller may
    // also be a founder with wrong flags, which has never seen this member.
    let knows_member = async |caller: &CallingPeer| {
        let lists_it =
            |answer: Answer| answer.members.iter().any(|it| it.id == id.0 && it.has_started());
        caller.cluster == cluster
            || caller.expects == Some(id)
                && roll_call::ask(&caller.urls, client, ANSWER_TIME_MAX)
                    .await
                    .ok()
                    .is_none_or(lists_it)
    };
    let known = join_all(callers.iter().map(knows_member)).await;
    if let Some((caller, _)) = callers.iter().zip(known).find(|(_, knows)| *knows) {
        return Err(ClusterError::StillRuns { id, caller: caller.to_string() });
    }
    for caller in callers {
        warn!(
            "{caller} belongs to another cluster, which has a member at this address. To join that \
            cluster, start with an empty data directory and --initial-cluster-state existing"
        );
    }
    Ok(())
}

/// Listens for a moment. Fails if the `cluster` has gone on without the log of its only voter.
pub(super) async fn check_log(
    config: &Config,
    ports: &Ports,
    cluster: ClusterId,
) -> Result<(), ClusterError> {
    info!("this member is the only voter, so it first listens for members that it does not know");
    let listening = Callers::answer(ports, cluster, None)?;
    callers::wait(callers::SHORT_WAIT).await;
    let mut callers = listening.all();
    callers.retain(|caller| caller.cluster == cluster);
    if callers.is_empty() {
        return Ok(());
    }
    let disk = config.world.disk();
    let log = Log::read(&*disk, &wal_dir(config), u64::MAX)?;
    // Such a log does not tell its voters: it has just joined, or a joint change may have added some.
    if log.last == 0 || log.joint_change > 0 {
        return Ok(());
    }
    // The start reports a database that cannot be read.
    let database = check_database(&*disk, &config.data_dir().join("member/snap/db"), false);
    let database = database.ok().flatten();
    let stored = |bucket: &str, id: MemberId| {
        value(database.as_ref()?, bucket, id.to_string().as_bytes()).ok().flatten()
    };
    let is_removed = |id| log.has_removed(id) || stored("members_removed", id).is_some();
    callers.retain(|caller| !is_removed(caller.id));
    let client = ports.peer_client();
    let answers = callers.iter().map(|it| roll_call::ask(&it.urls, &client, ANSWER_TIME_MAX));
    let answers = join_all(answers).await;
    for (caller, answer) in callers.iter().zip(&answers) {
        let voters = answer.as_ref().map(voters).unwrap_or_default();
        let row = stored("members", caller.id);
        let is_known = log.knows(caller.id, &Snapshot::default()) || row.is_some();
        // This is a learner.
        if is_known && !answer.as_ref().is_ok_and(|it| was_promoted(caller.id, row, it)) {
            continue;
        }
        // A restore leaves the old members behind. So does force, and its member may not have known
        // all of them. Without a quorum they do no harm.
        let is_left_over = log.may_be_restored() || voters.iter().copied().any(is_removed);
        let running = callers.iter().filter(|it| voters.contains(&it.id)).count();
        if running > voters.len() / 2 || !is_left_over {
            return Err(ClusterError::WentOn(caller.to_string()));
        }
        warn!("{caller} is left over from an earlier cluster with the same id. Stop it");
    }
    Ok(())
}

/// Returns whether the answer of the learner `id` shows a promotion. `row` is what the database has for it.
fn was_promoted(id: MemberId, row: Option<Bytes>, answer: &Answer) -> bool {
    // etcd lists no learners until it has received the log. It has the log once it lists itself as started.
    let is_voter = |it: &MemberJson| it.id == id.0 && !it.is_learner && it.has_started();
    // Older releases of etcd list a learner as a voter once its addresses change. The database then does too.
    let row = row.and_then(|json| serde_json::from_slice::<MemberJson>(&json).ok());
    answer.members.iter().any(is_voter) && row.is_none_or(|it| it.is_learner)
}

fn voters(answer: &Answer) -> Vec<MemberId> {
    answer.members.iter().filter(|it| !it.is_learner).map(|it| MemberId(it.id)).collect()
}
