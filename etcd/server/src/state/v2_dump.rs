//! The members in a snapshot, as a dump of etcd's old store.
//!
//! ```text
//! /0/members/ID/raftAttributes   {"peerURLs":["http://10.0.0.1:2380"],"isLearner":true}
//! /0/removed_members/ID
//! /1                             the keys of the old API
//! ```
//!
//! The dump is a tree in JSON. etcd 3.4 to 3.6 take the members from it.

use bytes::Bytes;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::{MemberInfo, Members};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;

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
pub(crate) fn encode(all: &Members) -> Bytes {
    let member = |(id, info): (MemberId, &MemberInfo)| {
        let attributes = RaftAttributes {
            peer_urls: info.urls.iter().map(ToString::to_string).collect(),
            is_learner: info.is_learner,
            is_leaving: info.is_leaving,
        };
        let dir = format!("/0/members/{id}");
        let (name, path) = ("raftAttributes".to_owned(), format!("{dir}/raftAttributes"));
        let attributes = Node::new(path, json(&attributes), None);
        (id.to_string(), Node::dir(&dir, [(name, attributes)]))
    };
    let removed = |id: MemberId| {
        (id.to_string(), Node::new(format!("/0/removed_members/{id}"), String::new(), None))
    };
    let members = Node::dir("/0/members", all.iter().map(member));
    let removed = Node::dir("/0/removed_members", all.removed().map(removed));
    let cluster = [("members".to_owned(), members), ("removed_members".to_owned(), removed)];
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

fn json(value: &impl Serialize) -> String {
    // JSON can hold all values of these types.
    serde_json::to_string(value).unwrap_or_default()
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
        assert_eq!(decode(&encode(&members)).unwrap(), members);
        assert_eq!(decode(&encode(&Members::default())).unwrap(), Members::default());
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
        for invalid in [&b""[..], b"{}", &dump[..100]] {
            assert!(decode(invalid).is_err());
        }
    }
}
