//! The version of a cluster follows its members of etcd, so the way back stays open.

#![cfg(target_os = "linux")]

use crate::support::process::http_get;
use crate::support::site::Program::{Etcd, Raftwire};
use crate::support::site::{Program, Site, call, lead};
use crate::support::until;
use raftwire_bolt::{Batch, Database};
use raftwire_etcd::messages::{
    CompactionRequest, DowngradeAction, DowngradeRequest, DowngradeResponse, MemberListRequest,
    MembersResponse,
};
use raftwire_mvcc::messages::{PutRequest, PutResponse};
use rustix::process::Signal;
use serde_json::Value;

fn start<const N: usize>(programs: [Program; N], release: &str, flags: &[&str]) -> [Site; N] {
    let mut sites = Site::founders(std::array::from_fn(|at| ["a", "b", "c"][at]), flags);
    sites.iter_mut().zip(programs).for_each(|(site, program)| site.start(program));
    sites.iter().for_each(|site| site.wait_for_version(release));
    sites
}

fn swap(site: &mut Site, program: Program) {
    site.end(Signal::TERM);
    site.start(program);
    put(site);
}

fn put(site: &Site) {
    site.ask::<PutResponse>("KV/Put", &PutRequest { key: "a".into(), ..Default::default() });
}

fn choose(site: &mut Site, release: &str) {
    site.wrapper = vec!["env".into(), format!("RAFTWIRE_CLUSTER_VERSION={release}").into()];
}

fn downgrade(site: &Site, action: DowngradeAction, version: &str) -> Result<String, String> {
    put(site);
    let request = DowngradeRequest { action: action.into(), version: version.into() };
    let answer = site.call::<DowngradeResponse>("Maintenance/Downgrade", request);
    answer.map(|it| it.version).map_err(|status| status.message().to_owned())
}

fn wait_for_storage(site: &Site, release: &str) {
    let expected = format!("{release}.0");
    until("a migration", || (site.status().storage_version == expected).then_some(()));
}

fn wait_for_log(site: &Site, text: &str) {
    until(text, || site.log().contains(text).then_some(()));
}

/// Returns what a member of raftwire tells a leader that decides the version.
fn claim(site: &Site) -> (Value, Value) {
    let text = http_get(&site.peer_address, "/version");
    let answer: Value = serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap();
    (answer["etcdserver"].clone(), answer["raftwire"].clone())
}

/// Returns how many members have published their addresses for clients.
fn published(site: &Site) -> usize {
    let listed: MembersResponse = site.ask("Cluster/MemberList", &MemberListRequest::default());
    listed.members.iter().filter(|it| !it.name.is_empty() && !it.client_urls.is_empty()).count()
}

#[test]
fn the_variable_pins_and_raises_the_version_and_a_downgrade_lowers_it() {
    let [mut site] = Site::founders(["a"], &["--downgrade-check-time=100ms"]);
    choose(&mut site, "3.5");
    site.start(Raftwire);
    site.wait_for_version("3.5");
    let refused = downgrade(&site, DowngradeAction::Enable, "3.4").unwrap_err();
    assert!(refused.contains("--next-cluster-version-compatible"), "{refused}");

    choose(&mut site, "3.7");
    swap(&mut site, Raftwire);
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
    choose(&mut site, "");
    swap(&mut site, Raftwire);
    wait_for_log(&site, "the cluster has been downgraded");
    assert!(!site.status().downgrade_info.unwrap().enabled);
    site.wait_for_version("3.6");

    site.end(Signal::TERM);
    for (release, error) in [("3.5", "has the higher version 3.6"), ("4", "Write 3.4")] {
        choose(&mut site, release);
        site.start(Raftwire);
        assert_eq!(until("a refusal", || site.exit_status()).code(), Some(1));
        assert!(site.log().contains(error));
    }
}

#[test]
fn members_migrate_while_clients_write() {
    let sites = start([Raftwire; 3], "3.7", &[]);
    let is_migrated = |site: &Site| site.status().storage_version == "3.6.0";
    let request = PutRequest { key: "a".into(), ..Default::default() };
    std::thread::scope(|scope| {
        for site in &sites {
            scope.spawn(|| {
                let client = site.client();
                until("all have migrated", || {
                    (0..20)
                        .try_for_each(|_| call::<()>(&client, "KV/Put", request.clone()))
                        .ok()?;
                    sites.iter().all(is_migrated).then_some(())
                });
            });
        }
        // Ignore the answer. A repeated request fails if the first one has started the downgrade.
        until("the downgrade begins", || {
            let _ = downgrade(&sites[0], DowngradeAction::Enable, "3.6");
            (sites[0].versions()?["etcdcluster"] == "3.6.0").then_some(())
        });
    });
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_takes_a_directory_back_after_two_downgrades() {
    let [mut site] = start([Raftwire], "3.7", &["--experimental-downgrade-check-time=100ms"]);
    for release in ["3.6", "3.5"] {
        downgrade(&site, DowngradeAction::Enable, release).unwrap();
        wait_for_storage(&site, release);
        until("the end", || (!site.status().downgrade_info?.enabled).then_some(()));
        swap(&mut site, Etcd(release));
        site.wait_for_version(release);
        swap(&mut site, Raftwire);
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_version_rises_with_the_members_of_etcd() {
    let mut sites = start([Etcd("3.5"); 2], "3.5", &[]);
    swap(&mut sites[0], Raftwire);
    until("the member follows", || (claim(&sites[0]).1 == "follows").then_some(()));
    // etcd 3.7 panics if the log after its last snapshot has an entry in the form of 3.5.
    sites[1].flags.push("--snapshot-count=1".into());
    for (release, leader) in [("3.6", 0), ("3.7", 1)] {
        let before = sites[0].snapshot_files().pop();
        swap(&mut sites[1], Etcd(release));
        lead(&sites, leader);
        wait_for_storage(&sites[0], release);
        // raftwire must take a new snapshot before it reports the new storage version.
        assert!(sites[0].snapshot_files().pop() > before);
        wait_for_storage(&sites[1], release);
    }
    swap(&mut sites[0], Etcd("3.7"));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn replacing_the_last_old_member_does_not_finish_an_upgrade() {
    let mut sites = start([Etcd("3.5"), Etcd("3.6")], "3.5", &[]);
    // This rewrites the database before the member opens it.
    sites[0].flags.push("--experimental-bootstrap-defrag-threshold-megabytes=1".into());
    let large =
        PutRequest { key: "a".into(), value: vec![1; 1 << 20].into(), ..Default::default() };
    let written = [(); 3].map(|()| sites[0].ask::<PutResponse>("KV/Put", &large));
    put(&sites[0]);
    let revision = written[2].header.unwrap().revision + 1;
    // The answer is an error if an earlier attempt has compacted.
    let _ = sites[0].call::<()>("KV/Compact", CompactionRequest { revision, physical: true });
    swap(&mut sites[0], Raftwire);
    wait_for_log(&sites[0], "has replaced the last etcd 3.5");
    swap(&mut sites[0], Raftwire);
    assert_eq!(claim(&sites[0]), ("3.5.0".into(), "holds".into()));
    swap(&mut sites[0], Etcd("3.5"));

    choose(&mut sites[0], "3.6");
    swap(&mut sites[0], Raftwire);
    sites[1].wait_for_version("3.6");
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_pinned_version_holds_beside_a_much_newer_etcd() {
    let mut sites = Site::founders(["a", "b"], &[]);
    choose(&mut sites[0], "3.5");
    sites.iter_mut().zip([Raftwire, Etcd("3.7")]).for_each(|(site, program)| site.start(program));
    sites[1].wait_for_version("3.5");
    swap(&mut sites[0], Raftwire);
    put(&sites[1]);
    assert_eq!(published(&sites[1]), 2);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_founder_of_any_release_can_start_late() {
    std::thread::scope(|scope| {
        for release in ["3.4", "3.5", "3.6", "3.7"] {
            scope.spawn(move || {
                let mut sites = Site::founders(["a", "b", "c"], &[]);
                sites[..2].iter_mut().for_each(|site| site.start(Raftwire));
                sites[..2].iter().for_each(|site| site.wait_for_version("3.0"));
                sites[2].start(Etcd(release));
                for site in &sites {
                    site.wait_for_version(release);
                    until("all have published", || (published(site) == 3).then_some(()));
                }
                sites[2].end(Signal::TERM);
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
        let mut sites = start([Etcd(release); 2], release, &[snapshot_count]);
        (0..12).for_each(|_| put(&sites[0]));
        let list = |site: &Site| -> MembersResponse {
            site.ask("Cluster/MemberList", &MemberListRequest::default())
        };
        let (members, other) = (list(&sites[0]).members, sites[1].id());
        sites[0].end(Signal::TERM);

        let mut stale = Batch::new();
        let learner = format!(r#"{{"id":{other},"peerURLs":["http://old:1"],"isLearner":true}}"#);
        stale.put("members", format!("{other:x}"), learner);
        stale.put("members", "1", r#"{"id":1,"peerURLs":["http://gone:1"]}"#);
        stale.delete("cluster", "clusterVersion");
        let file = sites[0].data_dir().join("member/snap/db");
        Database::open(&file, &Default::default()).unwrap().commit(stale).unwrap();

        sites[0].start(Raftwire);
        assert_eq!(list(&sites[0]).members, members);
        assert_eq!(sites[0].versions().unwrap()["etcdcluster"], format!("{release}.0"));
    }
}
