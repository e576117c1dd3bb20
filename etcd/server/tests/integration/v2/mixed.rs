//! A cluster with etcd serves the same v2 keys from each member, and both programs take turns on the directories.

use super::{JSON, dump, index, insist, restart, timeless};
use crate::gateway::web::Web;
use raftwire_memberkit::Program::{Etcd, Raftwire};
use raftwire_memberkit::{Cluster, Site, learner_request, tests_with_etcd, until_true};
use raftwire_testkit::port::ReservedPort;
use rustix::process::Signal;
use serde_json::Value;

/// Writes through each running member.
fn write(sites: &[Site], count: usize) {
    for site in sites.iter().filter(|site| site.program().is_some()).cycle().take(count) {
        let posted = insist(site, "POST /v2/keys/queue", "value=<a>&ttl=1000");
        let form = format!("value={}", posted["node"]["key"]);
        insist(site, &format!("PUT /v2/keys/last/{}", site.name), &form);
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
    let mut cluster = Cluster::mixed(&[Etcd(release), Raftwire, Raftwire], release, &flags);

    // Each program expires keys as the leader, and each serves the watchers.
    for leader in [1, 2] {
        cluster.lead(leader);
        write(&cluster.members, 6);
        let put = insist(&cluster[3], "PUT /v2/keys/short", "ttl=1");
        let since = put["node"]["modifiedIndex"].as_u64().unwrap();
        for site in &cluster.members {
            let target = format!("/v2/keys/short?wait=true&waitIndex={}", since + 1);
            assert!(Web::of(site).watch(&target).next().unwrap().contains("expire"));
        }
    }

    // Each change of the members takes the same indexes, also one that changes nothing or is refused.
    let [port, other]: [ReservedPort; 2] = Default::default();
    let (url, ours) = (format!("http://{}", port.address()), Web::of(&cluster[2]));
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
    let learner = learner_request(format!("http://{}", other.address()));
    cluster[1].call::<()>("Cluster/MemberAdd", learner).unwrap();
    assert_equal(&cluster.members);

    // etcd and raftwire change places.
    restart(&cluster[3], Signal::KILL, Etcd(release));
    cluster[1].flags.push("--snapshot-catchup-entries=1".to_owned());
    restart(&cluster[1], Signal::KILL, Raftwire);
    write(&cluster.members, 6);
    assert_equal(&cluster.members);

    // A raftwire leader sends etcd a snapshot. Restart the leader first: it keeps entries for a follower that was
    // recently active, and would send those instead.
    cluster[3].end(Signal::TERM);
    cluster[2].flags.push("--snapshot-catchup-entries=1".to_owned());
    restart(&cluster[2], Signal::TERM, Raftwire);
    cluster.lead(2);
    write(&cluster.members, 20);
    // Count the snapshots of both raftwire members, because the leader may change.
    let sent = |sites: &[Site]| -> usize {
        sites[..2].iter().map(|site| site.log().matches("sent database snapshot").count()).sum()
    };
    let before = sent(&cluster.members);
    cluster[3].serve(Etcd(release));
    assert_equal(&cluster.members);
    until_true("the snapshot is sent", || sent(&cluster.members) > before);

    // After a restart etcd has no entries before its snapshot. So it sends raftwire a snapshot.
    cluster[1].end(Signal::TERM);
    write(&cluster.members, 20);
    cluster.lead(3);
    restart(&cluster[3], Signal::TERM, Etcd(release));
    index(&cluster[3]);
    cluster.lead(3);
    cluster[1].serve(Raftwire);
    assert_equal(&cluster.members);
    assert!(cluster[1].log().contains("installed a snapshot"));
}

tests_with_etcd! {
    all_members_have_the_same_store_beside_3_4: take_turns("3.4");
    all_members_have_the_same_store_beside_3_5: take_turns("3.5");
}
