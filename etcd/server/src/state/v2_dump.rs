//! The members in a snapshot, as a dump of etcd's old store.
//!
//! ```text
//! /0/members/ID/raftAttributes   {"peerURLs":["http://10.0.0.1:2380"],"isLearner":true}
//! /0/members/ID/attributes       {"name":"a","clientURLs":["http://10.0.0.1:2379"]}
//! /0/removed_members/ID
//! /0/version                     3.5.0
//! /1                             the keys of the old API
//! ```
//!
//! The dump is a tree in JSON. etcd 3.4 and 3.5 take the members and the version from it, and 3.6 checks it.

use super::cluster::json;
use super::cluster_version::ClusterVersion;
use super::request::MemberAttributes;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::{MemberInfo, Members};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

/// What a dump has beside the members that consensus knows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Published {
    /// The names and the addresses for clients, by the id of the member.
    pub(super) attributes: BTreeMap<u64, MemberAttributes>,
    pub(super) version: Option<ClusterVersion>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Dump {
    root: Node,
    #[serde(default)]
    current_index: u64,
    #[serde(default)]
    current_version: u64,
}

/// A key of the store. It has a value or children.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(default)]
    path: String,
    #[serde(default)]
    created_index: u64,
    #[serde(default)]
    modified_index: u64,
    #[serde(default)]
    expire_time: String,
    #[serde(default)]
    value: String,
    children: Option<BTreeMap<String, Self>>,
}

#[derive(Serialize, Deserialize)]
struct RaftAttributes {
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner", default, skip_serializing_if = "Not::not")]
    is_learner: bool,
    /// etcd has no joint changes, and ignores this.
    #[serde(rename = "isLeaving", default, skip_serializing_if = "Not::not")]
    is_leaving: bool,
}

impl Node {
    fn new(path: String, value: String, children: Option<BTreeMap<String, Self>>) -> Self {
        // etcd's time for keys without an end.
        let expire_time = "0001-01-01T00:00:00Z".to_owned();
        Self { path, created_index: 1, modified_index: 1, expire_time, value, children }
    }

    fn dir(path: &str, children: impl IntoIterator<Item = (String, Self)>) -> Self {
        Self::new(path.to_owned(), String::new(), Some(children.into_iter().collect()))
    }

    /// Returns a key in the directory `dir`, with its name.
    fn leaf(dir: &str, name: &str, value: String) -> (String, Self) {
        (name.to_owned(), Self::new(format!("{dir}/{name}"), value, None))
    }

    fn child(&mut self, name: &str) -> Option<Self> {
        self.children.as_mut()?.remove(name)
    }

    /// Returns the children whose names are ids of members.
    fn members(self) -> impl Iterator<Item = (MemberId, Self)> {
        let children = self.children.into_iter().flatten();
        children.filter_map(|(name, child)| Some((name.parse().ok()?, child)))
    }
}

/// Writes a dump with the members.
pub(crate) fn encode(all: &Members, published: &Published) -> Bytes {
    let member = |(id, info): (MemberId, &MemberInfo)| {
        let attributes = RaftAttributes {
            peer_urls: info.urls.iter().map(ToString::to_string).collect(),
            is_learner: info.is_learner,
            is_leaving: info.is_leaving,
        };
        let dir = format!("/0/members/{id}");
        let raft = Node::leaf(&dir, "raftAttributes", json(&attributes));
        let own = published.attributes.get(&id.0);
        let own = own.map(|own| Node::leaf(&dir, "attributes", json(own)));
        (id.to_string(), Node::dir(&dir, own.into_iter().chain([raft])))
    };
    let removed = |id: MemberId| Node::leaf("/0/removed_members", &id.to_string(), String::new());
    let members = Node::dir("/0/members", all.iter().map(member));
    let removed = Node::dir("/0/removed_members", all.removed().map(removed));
    let cluster = [("members".to_owned(), members), ("removed_members".to_owned(), removed)];
    let version = published.version.map(|it| Node::leaf("/0", "version", it.to_string()));
    let cluster = cluster.into_iter().chain(version);
    let root = [("0".to_owned(), Node::dir("/0", cluster)), ("1".to_owned(), Node::dir("/1", []))];
    let dump = Dump { root: Node::dir("/", root), current_index: 1, current_version: 2 };
    json(&dump).into()
}

/// Reads the members.
pub(crate) fn decode(dump: &[u8]) -> serde_json::Result<Members> {
    let Dump { mut root, .. } = serde_json::from_slice(dump)?;
    let mut cluster = root.child("0");
    let mut dir = |name| cluster.as_mut().and_then(|cluster| cluster.child(name));
    let mut members = Vec::new();
    for (id, mut member) in dir("members").into_iter().flat_map(Node::members) {
        let Some(attributes) = member.child("raftAttributes") else { continue };
        let RaftAttributes { peer_urls, is_learner, is_leaving } =
            serde_json::from_str(&attributes.value)?;
        let urls = peer_urls.iter().map(|url| PeerUrl::verbatim(url)).collect();
        members.push((id, MemberInfo { urls, is_learner, is_leaving }));
    }
    let removed = dir("removed_members").into_iter().flat_map(Node::members);
    Ok(Members::new(members, removed.map(|(id, _)| id)))
}

/// Reads the attributes and the version. Leaves out what is missing or invalid.
pub(super) fn decode_published(dump: &[u8]) -> Published {
    let dump = serde_json::from_slice::<Dump>(dump).ok();
    let Some(mut cluster) = dump.and_then(|mut dump| dump.root.child("0")) else {
        return Published::default();
    };
    let attributes = |(id, mut member): (MemberId, Node)| {
        Some((id.0, serde_json::from_str(&member.child("attributes")?.value).ok()?))
    };
    let members = cluster.child("members").into_iter().flat_map(Node::members);
    let version = cluster.child("version").and_then(|node| ClusterVersion::parse(&node.value));
    Published { attributes: members.filter_map(attributes).collect(), version }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_members_in_json() {
        let info = |port: u64, is_learner, is_leaving| {
            let urls = ["http", "unix"].map(|scheme| format!("{scheme}://10.0.0.1:{port}"));
            let urls = urls.iter().map(|url| PeerUrl::verbatim(url)).collect();
            MemberInfo { urls, is_learner, is_leaving }
        };
        let members = [
            (MemberId(7), info(1, false, false)),
            (MemberId(u64::MAX), info(2, true, false)),
            (MemberId(9), info(3, false, true)),
        ];
        let members = Members::new(members, [MemberId(1), MemberId(0xab)]);
        let attributes = MemberAttributes { name: "<\"a".into(), client_urls: vec!["b".into()] };
        let published = Published {
            attributes: [(9, attributes)].into(),
            version: ClusterVersion::parse("3.5"),
        };
        for (members, published) in [(members, published), Default::default()] {
            let dump = encode(&members, &published);
            assert_eq!((decode(&dump).unwrap(), decode_published(&dump)), (members, published));
        }
    }

    #[test]
    fn reads_the_dump_of_etcd() {
        // Shortened, from etcd 3.5.
        let dump = br#"{"Root":{"Path":"/","CreatedIndex":0,"ModifiedIndex":0,
            "ExpireTime":"0001-01-01T00:00:00Z","Value":"","Children":{"0":{"Path":"/0","Children":{
            "members":{"Path":"/0/members","Children":{"8e9e05c52164694d":{"Children":{
            "attributes":{"Value":"{\"name\":\"n1\",\"clientURLs\":[\"http://10.0.0.1:2379\"]}","Children":null},
            "raftAttributes":{"Value":"{\"peerURLs\":[\"http://10.0.0.1:2380\"]}","Children":null}}}}},
            "removed_members":{"Children":{"1a":{"Value":"","Children":null}}},
            "version":{"Value":"3.5.0","Children":null}}},"1":{"Children":{}}}},
            "WatcherHub":{"EventHistory":{}},"CurrentIndex":4,"Stats":{},"CurrentVersion":2}"#;
        let members = decode(dump).unwrap();
        let urls = vec!["http://10.0.0.1:2380".parse().unwrap()];
        let info = MemberInfo { urls, is_learner: false, is_leaving: false };
        let expected = [(MemberId(0x8e9e_05c5_2164_694d), info)];
        assert_eq!(members, Members::new(expected, [MemberId(0x1a)]));
        let Published { attributes, version } = decode_published(dump);
        assert_eq!(attributes[&0x8e9e_05c5_2164_694d].client_urls, ["http://10.0.0.1:2379"]);
        assert_eq!(version, ClusterVersion::parse("3.5"));
        for invalid in [&b""[..], b"{}", &dump[..100]] {
            assert!(decode(invalid).is_err());
        }
    }
}
