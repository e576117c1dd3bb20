//! Keeps the voters equal beside releases of etcd that forget a learner.
//!
//! When they change the addresses of a learner, these releases list it as a voter, although it has no
//! vote. They refuse its promotion later. If other members applied it, the quorums would differ.

use super::leader::LeaderClient;
use super::others::{ANSWER_TIME_MAX, Others};
use super::protocol::{MEMBERS, VERSION};
use crate::error::Error;
use crate::member::membership;
use crate::state::ClusterVersion;
use bytes::Bytes;
use hyper::{Request, Response};
use raftwire::MemberId;
use raftwire_consensus::Role;
use serde_json::Value;
use tracing::warn;

impl LeaderClient {
    /// Promotes a learner if this member leads, unless another member would refuse that.
    pub(super) async fn promote_here(&self, id: MemberId) -> Result<(), Error> {
        if self.member.status().role == Role::Leader && self.is_at_risk(id) {
            let lists = self.get_from_others(MEMBERS).await;
            if let Some((other, _)) = lists.iter().find(|(_, list)| lists_as_voter(list, id)) {
                warn!(
                    learner = %id, member = %other,
                    "refused a promotion: an old etcd has forgotten that this is a learner. Remove \
                    the learner, and add it again"
                );
                return Err(Error::NotLearner);
            }
        }
        membership::promote(&self.member, id).await
    }

    /// Fails if a member might forget that `id` is a learner when its addresses change.
    pub(crate) async fn check_update(&self, id: MemberId) -> Result<(), Error> {
        if !self.is_at_risk(id) {
            return Ok(());
        }
        let (answers, voters) = (self.get_from_others(VERSION).await, self.member.status().voters);
        // A learner that has not started yet cannot answer.
        let mut answers = answers.iter().filter(|(id, it)| voters.contains(&id.0) || !it.is_null());
        let forgets = self.member.cluster().change_rules().update_forgets_learner;
        match !forgets && answers.all(|(_, versions)| keeps_learners(versions)) {
            true => Ok(()),
            false => Err(Error::LearnerUpdate),
        }
    }

    /// Returns whether `id` is a learner, in a cluster that may have such a release.
    fn is_at_risk(&self, id: MemberId) -> bool {
        let may_forget = self.member.cluster().version.is_none_or(|it| !it.keeps_learners(0));
        may_forget && self.member.status().learners.contains(&id.0)
    }

    /// Returns the JSON that each other member has at a path, or null if it does not answer.
    async fn get_from_others(&self, path: &str) -> Vec<(MemberId, Value)> {
        let others = Others::new(self.member.clone(), self.client.clone());
        let answers = others.ask(Request::get(path).body(Bytes::new()), ANSWER_TIME_MAX).await;
        let json = |answer: Response<Bytes>| serde_json::from_slice(answer.body()).ok();
        answers.into_iter().map(|(id, it)| (id, it.and_then(json).unwrap_or_default())).collect()
    }
}

fn lists_as_voter(members: &Value, id: MemberId) -> bool {
    let mut members = members.as_array().into_iter().flatten();
    members.any(|member| member["id"] == id.0 && member["isLearner"] != true)
}

/// Returns whether the answer to `GET /version` is that of a member without the fault.
fn keeps_learners(versions: &Value) -> bool {
    let release = versions["etcdserver"].as_str().unwrap_or_default();
    let patch = release.split('.').nth(2).and_then(|patch| patch.parse().ok()).unwrap_or(0);
    versions["raftwire"].is_string()
        || ClusterVersion::parse(release).is_some_and(|version| version.keeps_learners(patch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn knows_the_releases_that_forget_a_learner() {
        let keeps = |release| keeps_learners(&json!({ "etcdserver": release }));
        assert_eq!(["3.4.44", "3.5.30", "3.6.11", ""].map(keeps), [false; 4]);
        assert_eq!(["3.5.31", "3.6.12", "3.7.0-rc.0"].map(keeps), [true; 3]);
        assert!(keeps_learners(&json!({ "etcdserver": "3.5.0", "raftwire": "holds" })));
        assert!(!keeps_learners(&Value::Null));
    }

    #[test]
    fn finds_a_forgotten_learner() {
        let members = json!([{ "id": u64::MAX }, { "id": 2, "isLearner": true }]);
        let listed = [u64::MAX, 2, 3].map(|id| lists_as_voter(&members, MemberId(id)));
        assert_eq!(listed, [true, false, false]);
    }
}
