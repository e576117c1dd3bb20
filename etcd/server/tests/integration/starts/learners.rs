//! The only voter starts beside a learner that lists itself as a voter.

use super::ETCD;
use super::steps::{found, has, last_words, put, site, try_has};
use crate::support::site::Program::Raftwire;
use crate::support::site::{Site, initial_cluster};
use crate::support::until;
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChange, ConfChangeType, Dialect, Entry, EntryType, Message, MessageType, Wire,
};
use raftwire_etcd::messages::MemberAddRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Sends a request to the port for members, and returns the body of the answer. `headers` end with a line break.
fn send(site: &Site, line: &str, headers: &str, body: &[u8]) -> Option<String> {
    let (mut socket, mut response) = (TcpStream::connect(&site.peer_address).ok()?, String::new());
    socket.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    let head = format!(
        "{line} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {}\r\n{headers}\r\n",
        body.len()
    );
    socket.write_all(&[head.as_bytes(), body].concat()).ok()?;
    socket.read_to_string(&mut response).ok()?;
    Some(response.split_once("\r\n\r\n")?.1.to_owned())
}

/// Returns the id of the member at `url` and whether it is a learner, if `site` lists it.
///
/// A learner lists the members only on its port for members.
fn listed(site: &Site, url: &str) -> Option<(u64, bool)> {
    let members: Vec<Value> = serde_json::from_str(&send(site, "GET /members", "", &[])?).ok()?;
    let member = members.iter().find(|it| it["peerURLs"][0] == url)?;
    Some((member["id"].as_u64()?, member["isLearner"] == true))
}

/// Adds `new` to the running `members` as a learner, and returns its id. Does not start it.
fn add_learner(new: &mut Site, members: &[&Site]) -> u64 {
    let add = MemberAddRequest { peer_urls: vec![new.peer_url()], is_learner: true };
    let (id, _) = until("the learner is added", || {
        // The lists show whether that has worked.
        let _ = members[0].call::<()>("Cluster/MemberAdd", add.clone());
        members.iter().map(|site| listed(site, &new.peer_url())).collect::<Option<Vec<_>>>()?.pop()
    });
    let all = initial_cluster(members.iter().copied().chain([&*new]));
    new.flags.extend([all, "--initial-cluster-state=existing".into()]);
    id
}

/// Lets the learner `id` propose its address as etcd 3.4 does, which leaves out that it is a learner.
fn propose_update(leader: &Site, id: u64, url: &str) {
    let header = leader.status().header.unwrap();
    let (from, to) = (MemberId(id), MemberId(header.member_id));
    let context = Some(json!({ "id": id, "peerURLs": [url] }).to_string().into());
    let change =
        ConfChange { id: 1, change_type: ConfChangeType::UPDATE_NODE, node_id: from, context };
    let data = Some(change.encode(Dialect::V3_6).into());
    let entries = vec![Entry { entry_type: EntryType::CONF_CHANGE, data, ..Entry::default() }];
    let (message_type, entries) = (MessageType::PROP, entries.into());
    let message = Message { message_type, from, to, entries, ..Message::default() };
    let headers = format!(
        "X-Etcd-Cluster-ID: {:x}\r\nX-Server-From: {from}\r\nX-Server-Version: 3.4.0\r\n\
        X-Min-Cluster-Version: 3.0.0\r\n",
        header.cluster_id
    );
    send(leader, "POST /raft", &headers, &message.encode(Dialect::V3_6));
}

#[track_caller]
fn start_and_read(site: &mut Site) {
    site.start(Raftwire);
    assert!(until("the only voter answers a read", || {
        assert_eq!(site.exit_status(), None, "{}", last_words(site));
        try_has(site, "early")
    }));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_only_voter_starts_beside_a_learner_of_etcd_that_has_no_log_yet() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(site);
    [&mut a, &mut b, &mut c].into_iter().for_each(|it| it.flags.push("--max-learners=2".into()));
    found(&mut [&mut a]);
    a.start(Raftwire);
    put(&a, "early");
    add_learner(&mut b, &[&a]);
    b.start(Raftwire);
    b.wait_for_version("3.7");
    add_learner(&mut c, &[&a, &b]);
    // c joins through b, so no leader sends it the log.
    a.end(Signal::KILL);
    c.start(ETCD);
    until("c answers members", || c.log().contains("serving peer traffic").then_some(()));
    start_and_read(&mut a);
}

#[test]
fn the_only_voter_starts_beside_a_learner_that_version_3_4_lists_as_a_voter() {
    let [mut a, mut b] = ["a", "b"].map(site);
    for site in [&mut a, &mut b] {
        site.wrapper = vec!["env".into(), "RAFTWIRE_CLUSTER_VERSION=3.4".into()];
    }
    found(&mut [&mut a]);
    a.start(Raftwire);
    a.wait_for_version("3.4");
    put(&a, "early");
    let id = add_learner(&mut b, &[&a]);
    b.start(Raftwire);
    b.status();
    until("b lists itself as a voter", || {
        propose_update(&a, id, &b.peer_url());
        (!listed(&b, &b.peer_url())?.1).then_some(())
    });
    assert!(has(&a, "early"));
    a.end(Signal::TERM);
    // With this file, the next start would not listen.
    let _ = fs::remove_file(a.data_dir().join("member/raftwire-stopped"));
    start_and_read(&mut a);
}
