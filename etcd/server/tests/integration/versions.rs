//! The version of a cluster follows its members of etcd, so the way back stays open.

#![cfg(target_os = "linux")]

use raftwire_bolt::{Batch, Database};
use raftwire_etcd::messages::{
    CompactionRequest, DowngradeAction, DowngradeRequest, DowngradeResponse,
};
use raftwire_memberkit::Program::{Etcd, Raftwire};
use raftwire_memberkit::{Cluster, Program, Site, call, http_get, put_request, until, until_true};
use raftwire_mvcc::messages::PutResponse;
use rustix::process::Signal;
use serde_json::Value;

fn swap(site: &Site, program: Program) {
    site.end(Signal::TERM);
    site.start(program);
    put(site);
}

fn put(site: &Site) {
    site.put("a", "");
}

fn downgrade(site: &Site, action: DowngradeAction, version: &str) -> Result<String, String> {
    put(site);
    let request = DowngradeRequest { action: action.into(), version: version.into() };
    let answer = site.call::<DowngradeResponse>("Maintenance/Downgrade", request);
    answer.map(|it| it.version).map_err(|status| status.message().to_owned())
}

fn wait_for_storage(site: &Site, release: &str) {
    let expected = format!("{release}.0");
    until_true("a migration", || site.status().storage_version == expected);
}

/// Returns what a member of raftwire tells a leader that decides the version.
fn claim(site: &Site) -> (Value, Value) {
    let answer: Value = http_get(&site.peer_address, "/version").1.parse().unwrap();
    (answer["etcdserver"].clone(), answer["raftwire"].clone())
}

/// Returns how many members have published their addresses for clients.
fn published(site: &Site) -> usize {
    let members = site.members(false);
    members.iter().filter(|it| !it.name.is_empty() && !it.client_urls.is_empty()).count()
}

#[test]
fn the_variable_pins_and_raises_the_version_and_a_downgrade_lowers_it() {
    let [mut site] = Site::founders(["a"], &["--downgrade-check-time=100ms"]);
    site.choose_version("3.5");
    site.start(Raftwire);
    site.wait_for_version("3.5");
    let refused = downgrade(&site, DowngradeAction::Enable, "3.4").unwrap_err();
    assert!(refused.contains("--next-cluster-version-compatible"), "{refused}");

    site.choose_version("3.7");
    swap(&site, Raftwire);
    wait_for_storage(&site, "3.7");
    for (version, error) in [("3.5", "invalid downgrade target"), ("six", "wrong downgrade target")]
    {
        assert!(downgrade(&site, DowngradeAction::Enable, version).unwrap_err().contains(error));
    }
    for action in [DowngradeAction::Validate, DowngradeAction::Cancel, DowngradeAction::Enable] {
        assert_eq!(downgrade(&site, action, "3.6"), Ok("3.7".into()));
    }
    wait_for_storage(&site, "3.6");
    assert!(downgrade(&site, DowngradeAction::Enable, "3.5").unwrap_err().contains("in progress"));
    assert_eq!(site.status().downgrade_info.unwrap().target_version, "3.6.0");

    // Without the variable the member counts as the target, and the downgrade ends.
    site.choose_version("");
    swap(&site, Raftwire);
    site.wait_for_log("the cluster has been downgraded");
    assert!(!site.status().downgrade_info.unwrap().enabled);
    site.wait_for_version("3.6");

    site.end(Signal::TERM);
    for (release, error) in [("3.5", "has the higher version 3.6"), ("4", "Write 3.4")] {
        site.choose_version(release);
        site.start(Raftwire);
        site.fails(error);
    }
}

#[test]
fn members_migrate_while_clients_write() {
    let cluster = Cluster::mixed(&[Raftwire; 3], "3.7", &[]);
    let is_migrated = |site: &Site| site.status().storage_version == "3.6.0";
    let request = put_request("a", "");
    std::thread::scope(|scope| {
        for site in &cluster.members {
            scope.spawn(|| {
                let client = site.client();
                until("all have migrated", || {
                    let put = |_| call::<()>(&client, "KV/Put", request.clone());
                    (0..20).try_for_each(put).ok()?;
                    cluster.members.iter().all(is_migrated).then_some(())
                });
            });
        }
        // Ignore the answer. A repeated request fails if the first one has started the downgrade.
        until("the downgrade begins", || {
            let _ = downgrade(&cluster[1], DowngradeAction::Enable, "3.6");
            (cluster[1].versions()?["etcdcluster"] == "3.6.0").then_some(())
        });
    });
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_takes_a_directory_back_after_two_downgrades() {
    let site = Site::alone(&["--experimental-downgrade-check-time=100ms"]);
    site.wait_for_version("3.7");
    for release in ["3.6", "3.5"] {
        downgrade(&site, DowngradeAction::Enable, release).unwrap();
        wait_for_storage(&site, release);
        until("the end", || (!site.status().downgrade_info?.enabled).then_some(()));
        swap(&site, Etcd(release));
        site.wait_for_version(release);
        swap(&site, Raftwire);
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_version_rises_with_the_members_of_etcd() {
    let mut cluster = Cluster::mixed(&[Etcd("3.5"); 2], "3.5", &[]);
    swap(&cluster[1], Raftwire);
    until_true("the member follows", || claim(&cluster[1]).1 == "follows");
    // etcd 3.7 panics if the log after its last snapshot has an entry in the form of 3.5.
    cluster[2].flags.push("--snapshot-count=1".into());
    for (release, leader) in [("3.6", 1), ("3.7", 2)] {
        let before = cluster[1].snapshot_files().pop();
        swap(&cluster[2], Etcd(release));
        cluster.lead(leader);
        wait_for_storage(&cluster[1], release);
        // raftwire must take a new snapshot before it reports the new storage version.
        assert!(cluster[1].snapshot_files().pop() > before);
        wait_for_storage(&cluster[2], release);
    }
    swap(&cluster[1], Etcd("3.7"));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn replacing_the_last_old_member_does_not_finish_an_upgrade() {
    let mut cluster = Cluster::mixed(&[Etcd("3.5"), Etcd("3.6")], "3.5", &[]);
    // This rewrites the database before the member opens it.
    cluster[1].flags.push("--experimental-bootstrap-defrag-threshold-megabytes=1".into());
    let large = put_request("a", vec![1; 1 << 20]);
    let written = [(); 3].map(|()| cluster[1].ask::<PutResponse>("KV/Put", &large));
    put(&cluster[1]);
    let revision = written[2].header.unwrap().revision + 1;
    // The answer is an error if an earlier attempt has compacted.
    let _ = cluster[1].call::<()>("KV/Compact", CompactionRequest { revision, physical: true });
    swap(&cluster[1], Raftwire);
    cluster[1].wait_for_log("has replaced the last etcd 3.5");
    swap(&cluster[1], Raftwire);
    assert_eq!(claim(&cluster[1]), ("3.5.0".into(), "holds".into()));
    swap(&cluster[1], Etcd("3.5"));

    cluster[1].choose_version("3.6");
    swap(&cluster[1], Raftwire);
    cluster[2].wait_for_version("3.6");
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_pinned_version_holds_beside_a_much_newer_etcd() {
    let mut cluster = Cluster::new(2, &[]);
    cluster[1].choose_version("3.5");
    let cluster = cluster.run([Raftwire, Etcd("3.7")]);
    cluster[2].wait_for_version("3.5");
    swap(&cluster[1], Raftwire);
    put(&cluster[2]);
    assert_eq!(published(&cluster[2]), 2);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_founder_of_any_release_can_start_late() {
    std::thread::scope(|scope| {
        for release in ["3.4", "3.5", "3.6", "3.7"] {
            scope.spawn(move || {
                let cluster = Cluster::new(3, &[]).run([Raftwire; 2]);
                cluster.members[..2].iter().for_each(|site| site.wait_for_version("3.0"));
                cluster[3].start(Etcd(release));
                for site in &cluster.members {
                    site.wait_for_version(release);
                    until_true("all have published", || published(site) == 3);
                }
                cluster[3].end(Signal::TERM);
            });
        }
    });
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_members_of_an_old_release_come_from_its_snapshot_and_its_log() {
    for (release, snapshot_count) in
        [("3.4", "--snapshot-count=5"), ("3.5", "--snapshot-count=999")]
    {
        let cluster = Cluster::mixed(&[Etcd(release); 2], release, &[snapshot_count]);
        (0..12).for_each(|_| put(&cluster[1]));
        let (members, other) = (cluster[1].members(false), cluster[2].id());
        cluster[1].end(Signal::TERM);

        let mut stale = Batch::new();
        let learner = format!(r#"{{"id":{other},"peerURLs":["http://old:1"],"isLearner":true}}"#);
        stale.put("members", format!("{other:x}"), learner);
        stale.put("members", "1", r#"{"id":1,"peerURLs":["http://gone:1"]}"#);
        stale.delete("cluster", "clusterVersion");
        let file = cluster[1].data_dir().join("member/snap/db");
        Database::open(&file, &Default::default()).unwrap().commit(stale).unwrap();

        cluster[1].start(Raftwire);
        assert_eq!(cluster[1].members(false), members);
        assert_eq!(cluster[1].versions().unwrap()["etcdcluster"], format!("{release}.0"));
    }
}
