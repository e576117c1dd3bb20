//! The members of the cluster, in the database as etcd stores them.

use super::Applier;
use super::request::MemberAttributes;
use crate::messages::ClusterMember;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::Members;
use raftwire_mvcc::Error;
use serde::{Deserialize, Serialize};
use std::ops::Not;

const MEMBERS: &str = "members";
const REMOVED: &str = "members_removed";

/// A member, as etcd stores it.
#[derive(Default, Serialize, Deserialize)]
struct StoredMember {
    id: u64,
    #[serde(rename = "peerURLs", default)]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner", default, skip_serializing_if = "Not::not")]
    is_learner: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(rename = "clientURLs", default, skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
}

impl Applier {
    /// Returns the members of the cluster, ordered by id.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn members(&self) -> Result<Vec<ClusterMember>, Error> {
        let stored = self.store().values(MEMBERS)?;
        let members = stored.values().filter_map(|value| {
            let StoredMember { id, peer_urls, is_learner, name, client_urls } =
                serde_json::from_slice(value).ok()?;
            let peer_urls = peer_urls.unwrap_or_default();
            Some(ClusterMember { id, name, peer_urls, client_urls, is_learner })
        });
        let mut members: Vec<_> = members.collect();
        members.sort_unstable_by_key(|member| member.id);
        Ok(members)
    }

    /// Returns the addresses at which a member accepts the others.
    pub(crate) fn peer_urls(&self, id: MemberId) -> Vec<PeerUrl> {
        let urls = self.stored_member(id).ok().flatten().and_then(|member| member.peer_urls);
        urls.iter().flatten().filter_map(|url| url.parse().ok()).collect()
    }

    fn stored_member(&self, id: MemberId) -> Result<Option<StoredMember>, Error> {
        let stored = self.store().value(MEMBERS, &key(id))?;
        Ok(stored.and_then(|value| serde_json::from_slice(&value).ok()))
    }

    /// Returns the members as a JSON array, as etcd's members tell each other.
    pub(crate) fn members_json(&self) -> Result<String, Error> {
        let stored = self.store().values(MEMBERS)?;
        let members = stored.values().map(|value| String::from_utf8_lossy(value));
        Ok(format!("[{}]\n", members.collect::<Vec<_>>().join(",")))
    }

    /// Stores the members after a change.
    pub(super) fn set_members(&self, members: &Members) -> Result<(), Error> {
        let old = self.store().values(MEMBERS)?;
        for (id, info) in members.iter() {
            self.change_member(id, |member| {
                member.peer_urls = Some(info.urls.iter().map(ToString::to_string).collect());
                member.is_learner = info.is_learner;
            })?;
        }
        let ids: Vec<_> = members.iter().map(|(id, _)| key(id)).collect();
        for gone in old.into_keys().filter(|key| !ids.contains(key)) {
            self.store().set_value(MEMBERS, gone, None);
        }
        for id in members.removed() {
            self.store().set_value(REMOVED, key(id), Some(Bytes::from_static(b"removed")));
        }
        Ok(())
    }

    pub(super) fn set_attributes(
        &self,
        id: MemberId,
        attributes: MemberAttributes,
    ) -> Result<(), Error> {
        // A removed member may have published itself too late.
        if self.store().value(MEMBERS, &key(id))?.is_none() {
            return Ok(());
        }
        self.change_member(id, |member| {
            (member.name, member.client_urls) = (attributes.name, attributes.client_urls);
        })
    }

    fn change_member(
        &self,
        id: MemberId,
        change: impl FnOnce(&mut StoredMember),
    ) -> Result<(), Error> {
        let stored = self.stored_member(id)?;
        let mut member = stored.unwrap_or_else(|| StoredMember { id: id.0, ..Default::default() });
        change(&mut member);
        let value = serde_json::to_vec(&member).unwrap_or_default();
        self.store().set_value(MEMBERS, key(id), Some(value.into()));
        Ok(())
    }
}

fn key(id: MemberId) -> Bytes {
    id.to_string().into()
}
