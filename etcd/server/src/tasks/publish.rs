//! Writes the attributes of this member and the version of the cluster to the log.
//!
//! The format of these entries depends on the oldest member.

use crate::error::Error;
use crate::member::{self, Member};
use crate::peer::Others;
use crate::state::{
    ClusterMemberAttrSetRequest, ClusterVersion, ClusterVersionSetRequest, ETCD_VERSION,
    MemberAttributes, Operation, V2Request,
};
use bytes::BytesMut;
use prost::Message;
use raftwire_consensus::Role;
use std::time::Duration;
use tokio::time::sleep;

/// How often a leader looks whether the cluster can have a higher version.
const PERIOD: Duration = Duration::from_secs(3);

/// Tells all members the name and the addresses of this one.
pub(crate) async fn publish(
    member: &Member,
    others: &Others,
    attributes: MemberAttributes,
) -> Result<(), Error> {
    // A new member learns the version and the other members from the log.
    member.read().await?;
    let oldest = match member.cluster().version {
        None | Some(ClusterVersion::UNDECIDED) => {
            versions(others).await.into_iter().flatten().min()
        }
        decided => decided,
    };
    let request =
        ClusterMemberAttrSetRequest { member_id: member.id.0, attributes: Some(attributes) };
    propose(member, Operation::MemberAttributes(request), oldest).await
}

/// Keeps the version of the cluster up to date while this member leads.
pub(super) async fn run(member: &Member, others: &Others) {
    loop {
        member.server.node.wait_for(|status| status.role == Role::Leader).await;
        update_cluster_version(member, others).await;
        sleep(PERIOD).await;
    }
}

/// Raises the version of the cluster to the lowest version of all members.
///
/// A member of etcd panics if the cluster gets a higher version than its own.
async fn update_cluster_version(member: &Member, others: &Others) {
    let current = || member.cluster().version;
    // A new leader may not have applied the last version yet.
    if current() >= ClusterVersion::parse(ETCD_VERSION) || member.read().await.is_err() {
        return;
    }
    let versions = versions(others).await;
    if let Some(version) = next(current(), &versions) {
        let request = ClusterVersionSetRequest { version: version.to_string() };
        // If this fails, the next check tries again.
        let _ = propose(
            member,
            Operation::ClusterVersion(request),
            versions.into_iter().flatten().min(),
        )
        .await;
    }
}

/// Returns the version of each member, or `None` for a member that does not answer.
async fn versions(others: &Others) -> Vec<Option<ClusterVersion>> {
    let mut versions = others.versions().await;
    versions.push(ClusterVersion::parse(ETCD_VERSION));
    versions
}

/// Returns the version to set, if the cluster needs another one.
fn next(
    current: Option<ClusterVersion>,
    members: &[Option<ClusterVersion>],
) -> Option<ClusterVersion> {
    let lowest = members.iter().map(|version| version.unwrap_or(ClusterVersion::UNDECIDED)).min();
    lowest.filter(|_| lowest > current)
}

/// Proposes an operation in the format that the `oldest` member understands.
async fn propose(
    member: &Member,
    operation: Operation,
    oldest: Option<ClusterVersion>,
) -> Result<(), Error> {
    let is_old = oldest.is_some_and(ClusterVersion::needs_v2_requests);
    let Some(mut request) = V2Request::new(&operation).filter(|_| is_old) else {
        return member::propose(member, None, operation).await.map(drop);
    };
    let bytes = request.encoded_len();
    let encode = move |id, out: &mut BytesMut| {
        request.id = id;
        out.extend_from_slice(&request.encode_to_vec());
    };
    member.in_time(member.server.node.propose(bytes, encode)).await??;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_never_has_a_higher_version_than_a_member() {
        let [v3_0, v3_6, v3_7] = ["3.0.0", "3.6.14", "3.7.4"].map(ClusterVersion::parse);
        assert_eq!(next(None, &[None, v3_7]), Some(ClusterVersion::UNDECIDED));
        assert_eq!(next(None, &[v3_6, v3_7]), v3_6);
        assert_eq!(next(v3_0, &[None, v3_7]), None);
        assert_eq!(next(v3_6, &[v3_7, v3_7]), v3_7);
        assert_eq!(next(v3_7, &[v3_6, v3_7]), None);
        assert_eq!(ClusterVersion::parse("three"), None);
    }
}
