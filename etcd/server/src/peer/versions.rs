//! The path `/version`, by which a leader finds the oldest member.

use super::others::{ANSWER_TIME_MAX, CurrentPeers};
use super::protocol::VERSION;
use crate::member::Member;
use crate::state::{ClusterVersion, ETCD_VERSION};
use bytes::Bytes;
use hyper::Request;
use serde::Deserialize;

/// The values of the field `raftwire`, which etcd lacks and ignores.
const FOLLOWS: &str = "follows";
const HOLDS: &str = "holds";

/// What a member says about its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    Etcd(ClusterVersion),
    /// A member of raftwire, and the release that it counts as, if any.
    Raftwire(Option<ClusterVersion>),
    /// The member does not answer.
    Unknown,
}

impl Claim {
    pub(crate) fn version(self) -> Option<ClusterVersion> {
        match self {
            Self::Etcd(version) => Some(version),
            Self::Raftwire(version) => version,
            Self::Unknown => None,
        }
    }

    fn read(body: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Answer {
            etcdserver: String,
            raftwire: Option<String>,
        }
        let Answer { etcdserver, raftwire } = serde_json::from_slice(body).ok()?;
        let version = ClusterVersion::parse(&etcdserver)?;
        Some(
            raftwire.map_or(Self::Etcd(version), |it| {
                Self::Raftwire((it != FOLLOWS).then_some(version))
            }),
        )
    }
}

/// Returns the answer for another member, unless this one must not tell its release yet.
pub(super) fn answer(member: &Member, with_patch: bool) -> Option<String> {
    if member.release.is_unconfirmed() {
        return None;
    }
    let release = member.counts_as();
    let older = release.filter(|it| *it < ClusterVersion::NEWEST).map(|it| it.to_string());
    let mut versions = member.versions(older.as_deref().unwrap_or(ETCD_VERSION));
    versions["raftwire"] = if release.is_some() { HOLDS } else { FOLLOWS }.into();
    if let Some(patch) = member.state().patch().filter(|_| with_patch) {
        versions["patch"] = patch.to_string().into();
    }
    Some(versions.to_string())
}

impl CurrentPeers {
    /// Returns the claim of each member, this one included.
    pub(crate) async fn claims(&self) -> Vec<Claim> {
        let answers =
            self.peers().ask(Request::get(VERSION).body(Bytes::new()), ANSWER_TIME_MAX).await;
        let claims = answers.into_iter().map(|(_, answer)| Claim::read(answer?.body()));
        let own = Claim::Raftwire(self.member.counts_as());
        claims.map(|claim| claim.unwrap_or(Claim::Unknown)).chain([own]).collect()
    }
}
