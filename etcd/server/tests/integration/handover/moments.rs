//! Builds the directories that etcd leaves if it is killed at a rare moment.

use super::{NAMES, revisions};
use raftwire_etcd::program::{cluster_id, member_id};
use raftwire_memberkit::{Program, Site, until_true};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{self, Metadata, Wal, WalOptions};
use rustix::process::Signal;
use std::fs;
use std::sync::Arc;

/// Leaves the folders of a member, and a log without entries.
fn create_empty_log(site: &Site, owner: Metadata) {
    fs::create_dir_all(site.data_dir().join("member/snap")).unwrap();
    let (disk, dir) = (Arc::new(OsDisk::default()), site.data_dir().join("member/wal"));
    Wal::create(disk, &dir, owner, WalOptions::default(), &[], Default::default())
        .unwrap()
        .close()
        .unwrap();
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_other_program_continues_a_founding() {
    let (etcd, ours) = (Program::Etcd("3.7"), Program::Raftwire);
    for (first, file, second) in [
        (etcd, "wal", ours),
        (ours, "snap/db", etcd),
        (ours, "wal", etcd),
        (ours, "wal/0000000000000000-0000000000000000.wal", etcd),
    ] {
        let [site] = Site::founders(["a"], &[]);
        site.start(first);
        until_true(file, || site.data_dir().join("member").join(file).exists());
        site.end(Signal::KILL);
        site.start(second);
        site.put("key", "value");
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn either_program_founds_after_an_unfinished_log_and_the_other_goes_on() {
    let (etcd, ours) = (Program::Etcd("3.7"), Program::Raftwire);
    for (first, second) in [(ours, etcd), (etcd, ours)] {
        let (folder, [mut site]) = (tempfile::tempdir().unwrap(), Site::founders(["a"], &[]));
        let wal = folder.path().join("wal");
        fs::create_dir_all(wal.join("lost+found")).unwrap();
        fs::write(wal.join("0-raftwire-new.tmp"), [7; 5000]).unwrap();
        site.flags.push(format!("--wal-dir={}", wal.display()));
        site.start(first);
        site.put("key", "value");
        site.end(Signal::KILL);
        site.start(second);
        assert!(revisions(&site).contains_key("key"));
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn starts_on_an_empty_log_with_or_without_a_database() {
    let [a, b, c] = Site::founders(NAMES, &[]);
    for site in [&a, &b] {
        site.start(Program::Etcd("3.7"));
    }
    a.put("before", "value");
    let owner = wal::owner(&OsDisk::default(), &a.data_dir().join("member/wal")).unwrap().unwrap();
    let member = member_id(&[c.peer_url().parse().unwrap()], "etcd-cluster").0;
    // etcd was killed before it had written its first entries.
    create_empty_log(&c, Metadata { member, ..owner });
    let leftover = c.data_dir().join("member/snap/db.tmp.123");
    fs::write(&leftover, "of a defragmentation").unwrap();
    c.start(Program::Raftwire);
    assert!(revisions(&c).contains_key("before") && !leftover.exists());

    // etcd was killed when it had applied entries, but not written them. The other members restart,
    // because a leader would remember that this one has acknowledged them.
    c.wait_for_version("3.7");
    c.end(Signal::TERM);
    fs::remove_dir_all(c.data_dir().join("member/wal")).unwrap();
    create_empty_log(&c, Metadata { member, ..owner });
    for site in [&a, &b] {
        site.end(Signal::KILL);
    }
    for site in [&a, &b] {
        site.start(Program::Etcd("3.7"));
    }
    c.start(Program::Raftwire);
    c.put("after", "value");
    assert_eq!(revisions(&c), revisions(&a));
    assert!(c.log().contains("ahead of the log"));
}

#[test]
fn the_first_founder_does_not_found_again_with_the_flags_of_a_larger_cluster() {
    let [a, _b] = Site::founders(["a", "b"], &[]);
    let id = member_id(&[a.peer_url().parse().unwrap()], "etcd-cluster");
    create_empty_log(&a, Metadata { member: id.0, cluster: cluster_id([id]).0 });
    a.start(Program::Raftwire);
    a.wait_for_log("accepting members");
    a.end(Signal::KILL);
    let (disk, dir) = (Arc::new(OsDisk::default()), a.data_dir().join("member/wal"));
    let (_, replay) =
        Wal::open(disk, &dir, &Default::default(), WalOptions::default(), &mut Err).unwrap();
    assert_eq!(replay.entries, []);
}
