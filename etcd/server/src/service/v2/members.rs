//! The members and the statistics in the v2 API.

use super::{Failure, V2, from_json};
use crate::auth::Caller;
use crate::error::Error;
use crate::member::leadership::leads;
use crate::messages::{ClusterMember, MemberAddRequest, MemberIdRequest, MemberUpdateRequest};
use crate::state::go_json;
use raftwire::MemberId;
use raftwire::transport::MemberState;
use serde::{Deserialize, Serialize};

#[derive(Serialize)]
struct V2Member {
    id: String,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Vec<String>,
}

impl From<ClusterMember> for V2Member {
    fn from(ClusterMember { id, name, peer_urls, client_urls, .. }: ClusterMember) -> Self {
        Self { id: MemberId(id).to_string(), name, peer_urls, client_urls }
    }
}

impl V2 {
    pub(crate) fn members(&self) -> String {
        let members = self.member.cluster().members().into_iter().map(V2Member::from);
        format!(r#"{{"members":{}}}"#, go_json(&members.collect::<Vec<_>>()))
    }

    pub(crate) fn leader(&self) -> Result<String, Failure> {
        let leader = self.member.shown_status().leader.and_then(|id| self.find_member(id));
        let leader = leader.ok_or_else(|| Failure::refused(503, "During election"))?;
        Ok(go_json(&V2Member::from(leader)))
    }

    /// Returns the addresses for clients of all members.
    pub(crate) fn machines(&self) -> String {
        let members = self.member.cluster().members().into_iter();
        let mut urls: Vec<_> = members.flat_map(|member| member.client_urls).collect();
        urls.sort();
        urls.join(", ")
    }

    /// Adds a voter with the addresses in a body of JSON, and returns it.
    pub(crate) async fn add_member(&self, body: &[u8]) -> Result<String, Failure> {
        let request = MemberAddRequest { peer_urls: peer_urls(body)?, is_learner: false };
        let added = self.cluster.add(&self.changer()?, request).await;
        let added = added.map_err(|error| refusal(error, MemberId(0)))?.member;
        Ok(go_json(&V2Member::from(added.ok_or(Error::MemberNotFound)?)))
    }

    pub(crate) async fn update_member(&self, id: MemberId, body: &[u8]) -> Result<(), Failure> {
        let request = MemberUpdateRequest { id: id.0, peer_urls: peer_urls(body)? };
        match self.cluster.update(&self.changer()?, request).await {
            Err(error) if self.is_removed(id) => Err(error.into()),
            updated => updated.map(drop).map_err(|error| refusal(error, id)),
        }
    }

    pub(crate) async fn remove_member(&self, id: MemberId) -> Result<(), Failure> {
        match self.cluster.remove(&self.changer()?, MemberIdRequest { id: id.0 }).await {
            Err(Error::MemberNotFound) if self.is_removed(id) => {
                Err(Failure::refused(410, format!("Member permanently removed: {id}")))
            }
            removed => removed.map(drop).map_err(|error| refusal(error, id)),
        }
    }

    pub(crate) fn store_stats(&self) -> String {
        self.store().stats_json()
    }

    pub(crate) fn self_stats(&self) -> String {
        let member = &self.member;
        let name = self.find_member(member.id).unwrap_or_default().name;
        let leader = member.shown_status().leader.unwrap_or(MemberId(0));
        let (started, leader_since) = (member.times.started, member.times.leader_since());
        let state = MemberState { name: &name, started, leader, leader_since };
        go_json(&member.node.transport().self_stats(&state))
    }

    pub(crate) fn leader_stats(&self) -> Result<String, Failure> {
        if !leads(&self.member) {
            return Err(Failure::refused(403, "not current leader"));
        }
        Ok(go_json(&self.member.node.transport().leader_stats()))
    }

    /// Returns the caller for a change of the members.
    ///
    /// While the v3 API has authentication, only its root may change them. No client of the v2 API can be that user.
    fn changer(&self) -> Result<Caller, Error> {
        match self.member.state().auth_revision() {
            Some(_) => Err(Error::UserEmpty),
            None => Ok(Caller::member(&self.member)),
        }
    }

    fn find_member(&self, id: MemberId) -> Option<ClusterMember> {
        self.member.cluster().members().into_iter().find(|member| member.id == id.0)
    }

    fn is_removed(&self, id: MemberId) -> bool {
        let members = self.member.cluster().saved_members(self.member.store());
        members.is_ok_and(|members| members.removed().any(|removed| removed == id))
    }
}

fn refusal(error: Error, id: MemberId) -> Failure {
    match error {
        Error::InvalidUrls => Failure::refused(400, error.to_string()),
        Error::MemberNotFound => Failure::refused(404, format!("No such member: {id}")),
        Error::MemberExists => Failure::refused(409, "membership: ID exists"),
        Error::UrlsExist => Failure::refused(409, "membership: peerURL exists"),
        other => other.into(),
    }
}

/// Reads the addresses in a request. The usual mistakes get etcd's texts.
fn peer_urls(body: &[u8]) -> Result<Vec<String>, Failure> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Body {
        peerurls: Vec<String>,
    }
    let invalid = |message: String| Failure::refused(400, message);
    let Body { peerurls } = from_json(body).map_err(|error| invalid(error.to_string()))?;
    if peerurls.is_empty() {
        return Err(invalid("no valid URLs given".into()));
    }
    let check = |url: &String| {
        let url = url.trim();
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let fault = match scheme {
            "unix" | "unixs" => return Ok(url.to_owned()),
            "http" | "https" if !address.contains(':') => {
                r#"address does not have the form "host:port""#
            }
            "http" | "https" if !path.is_empty() => "must not contain a path",
            "http" | "https" => return Ok(url.to_owned()),
            _ => "scheme must be http, https, unix, or unixs",
        };
        Err(invalid(format!("URL {fault}: {url}")))
    };
    peerurls.iter().map(check).collect()
}
