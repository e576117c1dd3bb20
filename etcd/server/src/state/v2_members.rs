//! The members and the version in the v2 store.
//!
//! ```text
//! /0/members/ID/raftAttributes   {"peerURLs":["http://10.0.0.1:2380"],"isLearner":true}
//! /0/members/ID/attributes       {"name":"a","clientURLs":["http://10.0.0.1:2379"]}
//! /0/removed_members/ID
//! /0/version                     3.5.0
//! ```
//!
//! A snapshot has a dump of that store. etcd 3.4 and 3.5 take the members and the version from it, and 3.6 checks it.
//! Each change here takes an index of the store, so it must be the same as in etcd.

use super::cluster_version::ClusterVersion;
use super::request::MemberAttributes;
use raftwire::MemberId;
use raftwire_consensus::json::{go_json, raft_attributes, read_raft_attributes};
use raftwire_consensus::{MemberInfo, Members};
use raftwire_v2::{Dump, Method, Request, Store};
use std::collections::BTreeMap;

pub(super) const VERSION: &str = "/0/version";
pub(super) const MEMBERS: &str = "/0/members";
pub(super) const ATTRIBUTES: &str = "attributes";
const RAFT_ATTRIBUTES: &str = "raftAttributes";
const REMOVED: &str = "/0/removed_members";

/// What the store has beside the members that consensus knows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Published {
    /// The names and the addresses for clients, by the id of the member.
    pub(super) attributes: BTreeMap<u64, MemberAttributes>,
    pub(super) version: Option<ClusterVersion>,
}

pub(super) fn member_path(id: MemberId, name: &str) -> String {
    format!("{MEMBERS}/{id}/{name}")
}

/// Reads the members.
pub(crate) fn members(store: &Store) -> serde_json::Result<Members> {
    let members = ids(store, MEMBERS).filter_map(|id| Some(member(store, id)?.map(|it| (id, it))));
    Ok(Members::new(members.collect::<Result<Vec<_>, _>>()?, ids(store, REMOVED)))
}

/// Reads the attributes and the version. Leaves out what is missing or invalid.
pub(super) fn published(store: &Store) -> Published {
    let attributes = |id: MemberId| {
        let value = store.value(member_path(id, ATTRIBUTES).as_bytes())?;
        Some((id.0, serde_json::from_slice(value).ok()?))
    };
    let attributes = ids(store, MEMBERS).filter_map(attributes).collect();
    Published { attributes, version: version(store) }
}

pub(super) fn version(store: &Store) -> Option<ClusterVersion> {
    ClusterVersion::parse(str::from_utf8(store.value(VERSION.as_bytes())?).ok()?)
}

pub(super) fn has_member(store: &Store, id: MemberId) -> bool {
    member(store, id).is_some()
}

/// Returns the requests with which etcd brings the store up to these members.
pub(super) fn changes(store: &Store, members: &Members) -> Vec<Request> {
    let mut changes = Vec::new();
    for (id, info) in members.iter() {
        let known = member(store, id);
        let is_same =
            matches!(&known, Some(Ok(it)) if raft_attributes(it) == raft_attributes(info));
        if !is_same || members.updated() == Some(id) {
            let put = Request::put(member_path(id, RAFT_ATTRIBUTES), raft_attributes(info));
            changes.push(Request { prev_exist: Some(known.is_some()), ..put });
        }
    }
    for id in members.removed().filter(|id| has_member(store, *id)) {
        let delete = Request::new(Method::Delete, format!("{MEMBERS}/{id}"));
        changes.push(Request { is_recursive: true, ..delete });
        changes.push(Request {
            prev_exist: Some(false),
            ..Request::put(format!("{REMOVED}/{id}"), "")
        });
    }
    changes
}

/// Adds what a dump lacks. The snapshot of a restored backup has no version, and one of raftwire 0.1.0 no names.
pub(crate) fn complete(dump: &mut Dump, members: &Members, published: &Published) {
    for (id, info) in members.iter() {
        dump.correct(&member_path(id, RAFT_ATTRIBUTES), &raft_attributes(info));
        if let Some(attributes) = published.attributes.get(&id.0) {
            dump.correct(&member_path(id, ATTRIBUTES), &go_json(attributes));
        }
    }
    for id in members.removed() {
        dump.correct(&format!("{REMOVED}/{id}"), "");
    }
    if let Some(version) = published.version {
        dump.correct(VERSION, &version.to_string());
    }
}

/// Returns the names in a directory that are ids of members.
fn ids(store: &Store, dir: &str) -> impl Iterator<Item = MemberId> {
    store.names(dir.as_bytes()).filter_map(|name| str::from_utf8(name).ok()?.parse().ok())
}

fn member(store: &Store, id: MemberId) -> Option<serde_json::Result<MemberInfo>> {
    store.value(member_path(id, RAFT_ATTRIBUTES).as_bytes()).map(read_raft_attributes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::transport::PeerUrl;

    fn decode(dump: &[u8]) -> Result<Members, Box<dyn std::error::Error>> {
        Ok(members(&Store::load(dump)?)?)
    }

    fn decode_published(dump: &[u8]) -> Published {
        published(&Store::load(dump).unwrap())
    }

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
            let mut dump = Store::default().dump();
            complete(&mut dump, &members, &published);
            let dump = dump.to_json();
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
