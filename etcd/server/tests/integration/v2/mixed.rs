//! A cluster with etcd serves the same v2 keys from each member, and both programs take turns on the directories.

use super::{JSON, Watcher, dump, index, insist, restart, start, timeless, web};
use crate::support::site::Program::{Etcd, Raftwire};
use crate::support::site::{Site, lead};
use crate::support::until;
use raftwire_etcd::messages::MemberAddRequest;
use raftwire_testkit::port::ReservedPort;
use rustix::process::Signal;
use serde_json::Value;

/// Writes through each running member.
fn write(sites: &[Site], count: usize) {
    for site in sites.iter().filter(|site| site.program().is_some()).cycle().take(count) {
        let posted = insist(site, "POST /v2/keys/queue", "value=<a>&ttl=1000");
        insist(
            site,
            &format!("PUT /v2/keys/last/{}", site.name),
            &format!("value={}", posted["node"]["key"]),
        );
    }
}

/// Asserts that all members have the same store in their snapshots, with the same history.
#[track_caller]
fn assert_equal(sites: &[Site]) {
    // The counters of the members differ.
    let store = |site| timeless(dump(site).split(r#""Stats""#).next().unwrap());
    let stores: Vec<_> = sites.iter().map(store).collect();
    assert!(stores.iter().all(|store| *store == stores[0]), "{stores:#?}");
}

fn take_turns(release: &'static str) {
    let flags = ["--enable-v2", "--snapshot-count=5", "--strict-reconfig-check=false"];
    let mut sites = Site::founders(["a", "b", "c"], &flags);
    let programs = [Etcd(release), Raftwire, Raftwire];
    sites.iter_mut().zip(programs).for_each(|(site, program)| site.start(program));
    sites.iter().for_each(|site| site.wait_for_version(release));

    // Each program expires keys as the leader, and each serves the watchers.
    for leader in [0, 1] {
        lead(&sites, leader);
        write(&sites, 6);
        let since = insist(&sites[2], "PUT /v2/keys/short", "ttl=1")["node"]["modifiedIndex"]
            .as_u64()
            .unwrap();
        for site in &sites {
            let target = format!("/v2/keys/short?wait=true&waitIndex={}", since + 1);
            assert!(Watcher::new(&web(site), &target, &[]).next().unwrap().contains("expire"));
        }
    }

    // Each change of the members takes the same indexes, also one that changes nothing or is refused.
    let [port, other]: [ReservedPort; 2] = Default::default();
    let (url, ours) = (format!("http://{}", port.address()), web(&sites[1]));
    let urls = format!(r#"{{"peerURLs":["{url}"]}}"#);
    let added: Value = ours.ask("POST /v2/members", &[JSON], &urls).body().parse().unwrap();
    let member = format!("/v2/members/{}", added["id"].as_str().unwrap());
    for (line, status) in [
        (format!("PUT {member}"), 204),
        ("PUT /v2/members/1".into(), 404),
        (format!("DELETE {member}"), 204),
        (format!("DELETE {member}"), 410),
    ] {
        assert_eq!(ours.ask(&line, &[JSON], &urls).status(), status, "{line}");
    }
    let learner = MemberAddRequest {
        peer_urls: vec![format!("http://{}", other.address())],
        is_learner: true,
    };
    sites[0].call::<()>("Cluster/MemberAdd", learner).unwrap();
    assert_equal(&sites);

    // etcd and raftwire change places.
    restart(&mut sites[2], Signal::KILL, Etcd(release));
    sites[0].flags.push("--snapshot-catchup-entries=1".to_owned());
    restart(&mut sites[0], Signal::KILL, Raftwire);
    write(&sites, 6);
    assert_equal(&sites);

    // A raftwire leader sends etcd a snapshot. Restart the leader first: it keeps entries for a follower that was
    // recently active, and would send those instead.
    sites[2].end(Signal::TERM);
    sites[1].flags.push("--snapshot-catchup-entries=1".to_owned());
    restart(&mut sites[1], Signal::TERM, Raftwire);
    lead(&sites, 1);
    write(&sites, 20);
    // Count the snapshots of both raftwire members, because the leader may change.
    let sent = |sites: &[Site]| -> usize {
        sites[..2].iter().map(|site| site.log().matches("sent database snapshot").count()).sum()
    };
    let before = sent(&sites);
    start(&mut sites[2], Etcd(release));
    assert_equal(&sites);
    until("the snapshot is sent", || (sent(&sites) > before).then_some(()));

    // After a restart etcd has no entries before its snapshot. So it sends raftwire a snapshot.
    sites[0].end(Signal::TERM);
    write(&sites, 20);
    lead(&sites, 2);
    restart(&mut sites[2], Signal::TERM, Etcd(release));
    index(&sites[2]);
    lead(&sites, 2);
    start(&mut sites[0], Raftwire);
    assert_equal(&sites);
    assert!(sites[0].log().contains("installed a snapshot"));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn all_members_have_the_same_store_beside_3_4() {
    take_turns("3.4");
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn all_members_have_the_same_store_beside_3_5() {
    take_turns("3.5");
}
