//! Asks which patch release the members of etcd run.
//!
//! Patch releases refuse different entries, and the log does not name them. A member that applied an entry by other
//! rules than its neighbours would have other data.

use super::client::PeerClient;
use super::others::{ANSWER_TIME_MAX, CurrentPeers};
use super::protocol::VERSION_AND_PATCH;
use crate::member::patch;
use crate::state::{ClusterVersion, Patch, State};
use bytes::Bytes;
use futures_util::future::join_all;
use hyper::Request;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::NodeConfig;
use serde::Deserialize;
use std::collections::BTreeMap;
use tokio::time::timeout;

/// The answers of the other members.
#[derive(Debug, Default)]
pub(crate) struct Patches {
    /// The releases that members of etcd run.
    run: Vec<(MemberId, Patch)>,
    /// The releases that members of raftwire follow.
    followed: Vec<Patch>,
}

impl Patches {
    async fn ask(client: &PeerClient, members: BTreeMap<MemberId, Vec<PeerUrl>>) -> Self {
        let ask = |(id, urls): (MemberId, Vec<PeerUrl>)| async move {
            let request = Request::get(VERSION_AND_PATCH).body(Bytes::new()).ok()?;
            Some((id, timeout(ANSWER_TIME_MAX, client.ask_any(&urls, &request)).await.ok()??))
        };
        let mut patches = Self::default();
        for (id, response) in join_all(members.into_iter().map(ask)).await.into_iter().flatten() {
            patches.add(id, response.body());
        }
        patches
    }

    fn add(&mut self, id: MemberId, body: &[u8]) {
        #[derive(Deserialize)]
        struct Answer {
            etcdserver: String,
            raftwire: Option<String>,
            patch: Option<String>,
        }
        match serde_json::from_slice(body) {
            Ok(Answer { raftwire: None, etcdserver, .. }) => {
                self.run.extend(Patch::parse(&etcdserver).map(|patch| (id, patch)));
            }
            Ok(Answer { patch: Some(patch), .. }) => self.followed.extend(Patch::parse(&patch)),
            _ => {}
        }
    }

    /// Returns the release to follow in a cluster of this `version`. `own` is the one that this member follows.
    ///
    /// It is the newest that a member of etcd runs. Without such a member, it is the newest that a member of raftwire
    /// remembers. So a new member applies old entries as the others have.
    pub(crate) fn choose(
        &self,
        version: Option<ClusterVersion>,
        own: Option<Patch>,
    ) -> Option<Patch> {
        let run = self.run.iter().map(|(_, patch)| *patch);
        let followed = self.followed.iter().copied().chain(own);
        let version = version
            .or_else(|| run.clone().map(|it| it.version).min())
            .or_else(|| followed.clone().map(|it| it.version).max())?;
        let fits = |patch: &Patch| patch.version == version;
        run.filter(fits).max().or_else(|| followed.filter(fits).max())
    }

    /// Returns a member of etcd that has the version of `chosen`, and other rules.
    pub(crate) fn unlike(&self, chosen: Patch) -> Option<(MemberId, Patch)> {
        let differs = |it: &Patch| it.version == chosen.version && !it.applies_like(chosen);
        self.run.iter().copied().find(|(_, patch)| differs(patch))
    }
}

impl CurrentPeers {
    pub(crate) async fn patches(&self) -> Patches {
        Patches::ask(&self.client, self.member.cluster().others(self.member.id)).await
    }
}

/// Learns the release to follow, before the member applies its first entry. It waits for the disk.
pub(crate) async fn learn_patch(node: &NodeConfig, state: &State, client: &PeerClient) {
    let version = state.cluster().decided_version();
    // The founders of a cluster have no entries yet, and they do not answer while they start.
    if !version.map_or(node.join, |version| version < ClusterVersion::NEWEST) {
        return;
    }
    let mut members = state.cluster().others(node.id);
    let configured = node.members.iter().filter(|it| it.id != node.id);
    members.extend(configured.map(|it| (it.id, it.urls.clone())));
    let patches = Patches::ask(client, members).await;
    if let Some(chosen) = patches.choose(version, state.patch()) {
        patch::follow(&node.dir, state, chosen);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads answers such as `3.4.45 r3.4.23`: a member of etcd, and one of raftwire that follows a release.
    fn answers(text: &str) -> Patches {
        let mut patches = Patches::default();
        for word in text.split_whitespace() {
            let body = match word.strip_prefix('r') {
                Some(it) => {
                    format!(r#"{{"etcdserver":"3.7.4","raftwire":"holds","patch":"{it}"}}"#)
                }
                None => format!(r#"{{"etcdserver":"{word}"}}"#),
            };
            patches.add(MemberId(1), body.as_bytes());
        }
        patches
    }

    #[test]
    fn the_members_of_etcd_decide_and_the_others_remember() {
        for (minor, own, others, expected) in [
            (Some(4), "", "3.4.23 3.4.45 3.5.36", "3.4.45"),
            (Some(4), "3.4.45", "3.4.23 r3.4.45", "3.4.23"),
            (Some(4), "3.4.45", "", "3.4.45"),
            (Some(5), "3.5.21", "r3.5.36 r", "3.5.36"),
            (Some(5), "3.4.45", "3.6.0 3.5 x", ""),
            (None, "", "3.6.0-rc.1 3.7.4", "3.6.0"),
            (None, "", "r3.4.45", "3.4.45"),
        ] {
            let chosen =
                answers(others).choose(minor.map(ClusterVersion::of_minor), Patch::parse(own));
            assert_eq!(chosen, Patch::parse(expected), "{minor:?}, {own}, {others}");
        }
        let unlike = |others| answers(others).unlike(Patch::parse("3.4.45").unwrap()).is_some();
        assert_eq!(["3.4.44 3.5.0", "3.4.43"].map(unlike), [false, true]);
    }
}
