//! Asks another member for its cluster, and says why an answer is missing or of no use.

use crate::peer::PeerClient;
use crate::state::cluster_id;
use hyper::header::HeaderName;
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::Founder;
use raftwire_consensus::json::MemberJson;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::time::timeout;

/// The header with the id of the cluster.
pub(super) const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
/// How many addresses of a cluster a message lists.
const SHOWN_URLS_MAX: usize = 16;

/// A cluster, as one of its members tells it.
pub(super) struct Answer {
    pub(super) cluster: ClusterId,
    pub(super) members: Vec<MemberJson>,
}

impl Answer {
    /// Returns the addresses of all members, for a message.
    pub(super) fn shown_urls(&self) -> String {
        shown(self.members.iter().flat_map(MemberJson::urls))
    }

    /// Returns false while the member lists only some founders, because it has not applied its first entries yet.
    pub(super) fn is_complete(&self) -> bool {
        self.members.iter().any(MemberJson::has_started)
            || cluster_id(self.members.iter().map(|member| MemberId(member.id))) == self.cluster
    }

    /// Says which flag gives this cluster other ids than the `founders` have, and what to write.
    ///
    /// `token` tells the token of this member, and the setting that has it.
    pub(super) fn difference(&self, founders: &[Founder], token: &str) -> String {
        let own: BTreeSet<_> = founders.iter().flat_map(|it| it.urls.clone()).collect();
        let other: BTreeSet<_> = self.members.iter().flat_map(MemberJson::urls).collect();
        let cause = if !self.is_complete() {
            "it does not list all its members yet. Compare --initial-cluster and the token"
                .to_owned()
        } else if own == other {
            format!(
                "it has the same members, but another token. Here {token}. Give all founders the same one"
            )
        } else {
            format!(
                "it has the members {}, and this member has {}. Give all founders the same \
                --initial-cluster",
                shown(other),
                shown(own)
            )
        };
        match self.members.iter().any(MemberJson::has_started) {
            true => format!(
                "{cause}. If this member was added to that cluster, write --initial-cluster-state existing"
            ),
            false => cause,
        }
    }
}

/// Joins addresses with commas.
pub(super) fn shown(urls: impl IntoIterator<Item = impl ToString>) -> String {
    let mut urls = urls.into_iter().map(|url| format!("{:.300}", url.to_string()));
    let text = urls.by_ref().take(SHOWN_URLS_MAX).collect::<Vec<_>>().join(",");
    if urls.next().is_some() { text + ",..." } else { text }
}

/// Returns the first answer from the addresses of a member, or else each address with its error.
pub(super) async fn ask(
    urls: &[PeerUrl],
    client: &PeerClient,
    time_max: Duration,
) -> Result<Answer, String> {
    let mut errors = Vec::new();
    for url in urls {
        match ask_at(url, client, time_max).await {
            Ok(answer) => return Ok(answer),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(errors.join("; "))
}

/// Does what [`ask`] does, at only one of the addresses of a member. The error's text begins with that address.
pub(super) async fn ask_at(
    url: &PeerUrl,
    client: &PeerClient,
    time_max: Duration,
) -> io::Result<Answer> {
    let late = |_| io::Error::new(ErrorKind::TimedOut, format!("no answer within {time_max:?}"));
    let answer = timeout(time_max, get_members(url, client)).await.map_err(late).flatten();
    answer.map_err(|error| io::Error::new(error.kind(), format!("{url}: {error}")))
}

async fn get_members(url: &PeerUrl, client: &PeerClient) -> io::Result<Answer> {
    let response = client.get(url, "/members").await?;
    let answer = || {
        let cluster = response.headers().get(CLUSTER_ID)?.to_str().ok()?.parse().ok()?;
        Some(Answer { cluster, members: serde_json::from_slice(response.body()).ok()? })
    };
    answer().ok_or_else(|| {
        let status = response.status();
        io::Error::other(format!(
            "it answers {status}, and lists no members. Check that this is its port for members"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_lacks_founders_does_not_blame_the_initial_cluster() {
        let url = |id: u64| format!("http://127.0.0.1:{id}");
        let founders = [1, 2, 3].map(|id| Founder {
            id: MemberId(id + 10),
            urls: vec![url(id).parse().unwrap()],
            is_learner: false,
        });
        for applied in 0..=3 {
            let listed = |id| MemberJson::new(MemberId(id), &[url(id).parse().unwrap()]);
            let members = (1..=applied).map(listed).collect();
            let answer = Answer { cluster: cluster_id([1, 2, 3].map(MemberId)), members };
            assert_eq!(answer.is_complete(), applied == 3);
            let cause = if applied == 3 { "another token" } else { "not list all" };
            assert!(answer.difference(&founders, "").contains(cause));
        }
    }
}
