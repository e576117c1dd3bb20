//! What the log says about the cluster. Each change goes to the database too, as etcd stores it.

use super::alarms::Alarms;
use super::auth::Auth;
use super::cluster_version::ClusterVersion;
use super::request::MemberAttributes;
use super::v2_members::Published;
use crate::messages::ClusterMember;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::json::{MemberJson, go_json};
use raftwire_consensus::{ChangeRules, MemberInfo, Members};
use raftwire_mvcc::{Error, Store};
use serde::Serialize;
use std::collections::BTreeMap;
use std::mem;
use tracing::info;

const MEMBERS: &str = "members";
const REMOVED: &str = "members_removed";
pub(super) const CLUSTER: &str = "cluster";
pub(super) const META: &str = "meta";
const VOTERS: &str = "confState";

/// The replicated state beside the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cluster {
    members: BTreeMap<u64, MemberJson>,
    /// The version that all members understand, once a leader has set it.
    pub(crate) version: Option<ClusterVersion>,
    /// The version to which the cluster is being downgraded.
    pub(crate) downgrade: Option<String>,
    /// The version that the file names. Up to etcd 3.5 it names none.
    pub(super) stored_version: Option<ClusterVersion>,
    pub(crate) alarms: Alarms,
    pub(crate) auth: Auth,
}

impl Cluster {
    /// The target of the lines of [`announce`](Self::announce).
    pub(crate) const ANNOUNCEMENTS: &str = "raftwire_etcd::members";

    /// Logs a member's name and URLs. The logger adds them to later warnings about that member.
    pub(crate) fn announce(id: MemberId, name: &str, urls: &[impl ToString]) {
        info!(
            target: Cluster::ANNOUNCEMENTS,
            member = %id,
            "member-name" = name,
            "member-urls" = urls.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            "knows a member"
        );
    }

    /// Reads all of it from the database.
    pub(super) fn load(store: &Store) -> Result<Self, Error> {
        let invalid =
            |bucket, key: &[u8], reason| Error::Invalid { bucket, key: key.into(), reason };
        let mut members = BTreeMap::new();
        for (key, value) in store.values(MEMBERS)? {
            let member: MemberJson = serde_json::from_slice(&value)
                .map_err(|_| invalid(MEMBERS, &key, "the value is not a member"))?;
            announce(&member);
            members.insert(member.id, member);
        }
        let (alarms, auth) = (Alarms::load(store)?, Auth::load(store)?);
        let mut cluster =
            Self { members, version: None, downgrade: None, stored_version: None, alarms, auth };
        cluster.load_versions(store)?;
        Ok(cluster)
    }

    /// Returns what the dump in a snapshot has beside the members.
    pub(crate) fn published(&self) -> Published {
        let attributes = self.members.values().map(|member| {
            let (name, client_urls) = (member.name.clone(), member.client_urls.clone());
            (member.id, MemberAttributes { name, client_urls })
        });
        let attributes = attributes.filter(|(_, known)| *known != MemberAttributes::default());
        Published { attributes: attributes.collect(), version: self.version }
    }

    /// Returns the members, ordered by id.
    pub(crate) fn members(&self) -> Vec<ClusterMember> {
        let member = |MemberJson { id, peer_urls, is_learner, name, client_urls, .. }| {
            let peer_urls = peer_urls.unwrap_or_default();
            ClusterMember { id, name, peer_urls, client_urls, is_learner }
        };
        self.members.values().cloned().map(member).collect()
    }

    /// Returns the addresses at which a member accepts the others.
    pub(crate) fn peer_urls(&self, id: MemberId) -> Vec<PeerUrl> {
        self.members.get(&id.0).map(MemberJson::urls).unwrap_or_default()
    }

    /// Returns all members except `own`, with the addresses at which they accept the others.
    pub(crate) fn others(&self, own: MemberId) -> BTreeMap<MemberId, Vec<PeerUrl>> {
        let others = self.members.iter().filter(|(id, _)| **id != own.0);
        others.map(|(id, member)| (MemberId(*id), member.urls())).collect()
    }

    /// Returns the members in the form in which etcd's members tell each other.
    pub(crate) fn members_json(&self) -> Vec<MemberJson> {
        self.members.values().cloned().collect()
    }

    /// Returns the rules of the release that the cluster runs.
    pub(crate) fn change_rules(&self) -> ChangeRules {
        ChangeRules {
            learners_max: self.version.and_then(ClusterVersion::fixed_learners_max),
            update_forgets_learner: self.version.is_some_and(ClusterVersion::forgets_learners),
        }
    }

    /// Returns the members and the removed ones, for consensus.
    pub(crate) fn saved_members(&self, store: &Store) -> Result<Members, Error> {
        let member = |ClusterMember { id, peer_urls, is_learner, .. }| {
            let urls = peer_urls.iter().map(|url| PeerUrl::verbatim(url)).collect();
            (MemberId(id), MemberInfo { urls, is_learner, is_leaving: false })
        };
        let removed = store.values(REMOVED)?.into_keys();
        let removed = removed.filter_map(|id| str::from_utf8(&id).ok()?.parse().ok());
        Ok(Members::new(self.members().into_iter().map(member), removed))
    }

    /// Returns whether the term in the file is that of its last entry. etcd 3.4 leaves an old one there.
    pub(crate) fn has_term(&self) -> bool {
        self.decided_version().is_some_and(ClusterVersion::has_raft_state)
    }

    /// Writes the members into the database after they have changed.
    pub(super) fn set_members(&mut self, store: &Store, members: &Members) {
        let mut old = mem::take(&mut self.members);
        for (MemberId(id), info) in members.iter() {
            let peer_urls = Some(info.urls.iter().map(ToString::to_string).collect());
            // The entry that adds a founder has its name.
            let added =
                members.context(MemberId(id)).and_then(|it| serde_json::from_slice(it).ok());
            let (is_learner, known) =
                (info.is_learner, old.remove(&id).or(added).unwrap_or_default());
            let member = MemberJson { id, peer_urls, is_learner, is_promote: false, ..known };
            self.set_member(store, member);
        }
        for gone in old.into_keys() {
            store.set_value(MEMBERS, key(MemberId(gone)), None);
        }
        for id in members.removed() {
            store.set_value(REMOVED, key(id), Some(Bytes::from_static(b"removed")));
        }
        self.save_voters(store);
    }

    /// Writes the list of voters and learners. No member reads it, but it is part of the hash of etcd's database.
    pub(super) fn save_voters(&self, store: &Store) {
        #[derive(Serialize)]
        struct Voters {
            #[serde(skip_serializing_if = "Vec::is_empty")]
            voters: Vec<u64>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            learners: Vec<u64>,
            auto_leave: bool,
        }
        let (learners, voters) = self.members.keys().partition(|id| self.members[id].is_learner);
        let value = go_json(&Voters { voters, learners, auto_leave: false }).into();
        let is_kept = self.version.is_none_or(ClusterVersion::has_raft_state);
        store.set_value(META, VOTERS.into(), is_kept.then_some(value));
    }

    /// Corrects a database that is out of date, with what the snapshot and the log say.
    pub(super) fn correct(&mut self, store: &Store, members: &Members, published: Published) {
        self.set_members(store, members);
        for (id, attributes) in published.attributes {
            self.set_attributes(store, id, attributes);
        }
        if let Some(version) = published.version.filter(|it| Some(*it) != self.version) {
            self.set_version(store, version.to_string());
        }
    }

    pub(super) fn set_attributes(&mut self, store: &Store, id: u64, attributes: MemberAttributes) {
        // A removed member may have published itself too late.
        if let Some(known) = self.members.remove(&id) {
            let MemberAttributes { name, client_urls } = attributes;
            self.set_member(store, MemberJson { name, client_urls, ..known });
        }
    }

    fn set_member(&mut self, store: &Store, member: MemberJson) {
        store.set_value(MEMBERS, key(MemberId(member.id)), Some(go_json(&member).into()));
        announce(&member);
        self.members.insert(member.id, member);
    }
}

fn announce(member: &MemberJson) {
    let urls = member.peer_urls.as_deref().unwrap_or_default();
    Cluster::announce(MemberId(member.id), &member.name, urls);
}

fn key(id: MemberId) -> Bytes {
    id.to_string().into()
}
