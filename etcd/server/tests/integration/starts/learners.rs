//! The only voter starts beside a learner that lists itself as a voter.

use super::ETCD;
use super::steps::{found, has, last_words, put, site, start_alone, try_has};
use raftwire::MemberId;
use raftwire::raftpb::{ConfChange, ConfChangeType, Dialect, Entry, EntryType, Wire};
use raftwire_memberkit::Program::Raftwire;
use raftwire_memberkit::{Site, http_send, learner_request, post_proposal, until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;

/// Returns the id of the member at `url` and whether it is a learner, if `site` lists it.
///
/// A learner lists the members only on its port for members.
fn listed(site: &Site, url: &str) -> Option<(u64, bool)> {
    let (_, body) = http_send(&site.peer_address, "GET /members", "", b"")?;
    let members: Vec<Value> = serde_json::from_slice(&body).ok()?;
    let member = members.iter().find(|it| it["peerURLs"][0] == url)?;
    Some((member["id"].as_u64()?, member["isLearner"] == true))
}

/// Adds `new` to the running `members` as a learner, and returns its id. Does not start it.
fn add_learner(new: &mut Site, members: &[&Site]) -> u64 {
    let add = learner_request(new.peer_url());
    let (id, _) = until("the learner is added", || {
        // The lists show whether that has worked.
        let _ = members[0].call::<()>("Cluster/MemberAdd", add.clone());
        members.iter().map(|site| listed(site, &new.peer_url())).collect::<Option<Vec<_>>>()?.pop()
    });
    new.prepare_join(members.iter().copied());
    id
}

/// Lets the learner `id` propose its address as etcd 3.4 does, which leaves out that it is a learner.
fn propose_update(leader: &Site, id: u64, url: &str) {
    let context = Some(json!({ "id": id, "peerURLs": [url] }).to_string().into());
    let change = ConfChange {
        id: 1,
        change_type: ConfChangeType::UPDATE_NODE,
        node_id: MemberId(id),
        context,
    };
    let data = Some(change.encode(Dialect::V3_6).into());
    let entry = Entry { entry_type: EntryType::CONF_CHANGE, data, ..Entry::default() };
    post_proposal(&leader.peer_address, leader.status().header.unwrap(), id, "3.4", entry);
}

#[track_caller]
fn start_and_read(site: &Site) {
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
    let a = start_alone(a);
    add_learner(&mut b, &[&a]);
    b.start(Raftwire);
    b.wait_for_version("3.7");
    add_learner(&mut c, &[&a, &b]);
    // c joins through b, so no leader sends it the log.
    a.end(Signal::KILL);
    c.start(ETCD);
    c.wait_for_log("serving peer traffic");
    start_and_read(&a);
}

#[test]
fn the_only_voter_starts_beside_a_learner_that_version_3_4_lists_as_a_voter() {
    let [mut a, mut b] = ["a", "b"].map(site);
    for site in [&mut a, &mut b] {
        site.choose_version("3.4");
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
    start_and_read(&a);
}
