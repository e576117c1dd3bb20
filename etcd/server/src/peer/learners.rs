//! Keeps the voters equal beside releases of etcd that forget a learner.
//!
//! After a `member update` of a learner through a member of etcd, these releases list it as a voter, although it has no
//! vote. They refuse its promotion later. If other members applied it, the quorums would differ.

use super::leader::LeaderClient;
use super::others::CurrentPeers;
use crate::error::Error;
use crate::member::membership;
use crate::state::ClusterVersion;
use raftwire::MemberId;
use raftwire_consensus::Role;
use raftwire_consensus::json::MemberJson;
use tracing::warn;

impl LeaderClient {
    /// Fails unless this member leads, a learner has caught up, and no other member would refuse its promotion.
    pub(super) async fn check_promotion(&self, id: MemberId) -> Result<(), Error> {
        if self.member.status().role == Role::Leader && self.is_at_risk(id) {
            let lists = CurrentPeers::new(self.member.clone(), self.client.clone()).lists().await;
            if let Some((other, _)) = lists.iter().find(|(_, list)| lists_as_voter(list, id)) {
                warn!(
                    learner = %id, member = %other,
                    "refused a promotion: an old etcd has forgotten that this is a learner. Remove \
                    the learner, and add it again"
                );
                return Err(Error::NotLearner);
            }
        }
        membership::check_promotion(&self.member, id).await
    }

    /// Returns whether `id` is a learner, and the cluster may have a release of etcd that forgets learners.
    fn is_at_risk(&self, id: MemberId) -> bool {
        let may_forget =
            self.member.cluster().version.is_none_or(ClusterVersion::may_forget_learners);
        may_forget && self.member.status().learners.contains(&id.0)
    }
}

fn lists_as_voter(members: &[MemberJson], id: MemberId) -> bool {
    members.iter().any(|member| member.id == id.0 && !member.is_learner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn finds_a_forgotten_learner() {
        let members = json!([{ "id": u64::MAX }, { "id": 2, "isLearner": true }]);
        let members: Vec<MemberJson> = serde_json::from_value(members).unwrap();
        let listed = [u64::MAX, 2, 3].map(|id| lists_as_voter(&members, MemberId(id)));
        assert_eq!(listed, [true, false, false]);
    }
}
