//! The last words of a member say what to do, and that does no harm.

use super::{member, refused};
use raftwire_etcd::messages::{ClusterMember, MemberIdRequest};
use raftwire_memberkit::{Cluster, Process, until, until_true};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Waits until the first member lists all members as started.
fn started_members(cluster: &Cluster) -> Vec<ClusterMember> {
    until("the first member knows that all have started", || {
        let members = cluster[1].members(true);
        members.iter().all(|member| !member.client_urls.is_empty()).then_some(members)
    })
}

fn cut_database(dir: &Path) {
    File::options().write(true).open(dir.join("member/snap/db")).unwrap().set_len(9000).unwrap();
}

/// Changes a byte in the entry of the first founder.
fn flip_log(dir: &Path) {
    let path = dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let log = File::options().read(true).write(true).open(path).unwrap();
    let mut begin = [0; 512];
    log.read_exact_at(&mut begin, 0).unwrap();
    let at = begin.windows(8).position(|word| word == b"peerURLs").unwrap();
    log.write_all_at(b"q", at as u64).unwrap();
}

#[test]
fn says_that_the_directory_is_in_use() {
    let dir = tempfile::tempdir().unwrap();
    let first = Process::settled(&mut member(dir.path()));
    let log = refused(&mut member(dir.path()), "is in use by another process");
    assert!(!log.contains("remove"), "{log}");
    first.stop();
}

#[test]
fn the_only_member_is_neither_removed_nor_mended() {
    for damage in [cut_database, flip_log] {
        let dir = tempfile::tempdir().unwrap();
        Process::settled(&mut member(dir.path())).stop();
        damage(dir.path());
        let log = refused(&mut member(dir.path()), "restore a backup");
        assert!(!log.contains("remove") && !log.contains("mend itself"), "{log}");
    }
}

#[test]
fn a_member_with_lost_data_must_be_replaced() {
    let cluster = Cluster::start(&[]);
    let listed = started_members(&cluster);
    for (number, damage) in [(2, cut_database as fn(&Path)), (3, flip_log)] {
        cluster[number].stop();
        damage(&cluster[number].data_dir());
        refused(
            member(&cluster[number].data_dir()).env("RAFTWIRE_MEND", "false"),
            "remove this member from the cluster",
        );
    }

    // Without its directory, the member has forgotten its votes.
    fs::remove_dir_all(cluster[3].data_dir()).unwrap();
    let first = &cluster[1].peer_address;
    let own = &listed.iter().find(|member| member.name == "m3").unwrap().peer_urls[0];
    let mut command = member(&cluster[3].data_dir());
    command.args(["--name=m3", "--initial-cluster-state=existing"]);
    command.args(["--initial-advertise-peer-urls", own]);
    command.arg(format!("--initial-cluster=m1=http://{first},m3={own}"));
    refused(&mut command, "has already been bootstrapped");
    assert!(!cluster[3].data_dir().exists());
}

#[test]
fn a_removed_founder_does_not_found_the_cluster_again() {
    let cluster = Cluster::start(&["--strict-reconfig-check=false"]);
    let members = started_members(&cluster);
    let third = members.iter().find(|member| member.name == "m3").unwrap();
    cluster.kill(3);
    until_true("the first member has removed the third one", || {
        let remove = MemberIdRequest { id: third.id };
        let _ = cluster[1].call::<()>("Cluster/MemberRemove", remove);
        started_members(&cluster).len() == 2
    });
    // After this read, the second member has removed it too.
    cluster[2].members(true);
    let dir = tempfile::tempdir().unwrap();
    let founders: Vec<_> =
        members.iter().map(|it| format!("{}={}", it.name, it.peer_urls[0])).collect();
    let mut command = member(dir.path());
    command.args(["--name=m3", "--initial-advertise-peer-urls", &third.peer_urls[0]]);
    command.args(["--initial-cluster", &founders.join(",")]);
    refused(&mut command, "--initial-cluster-state existing");
    assert!(!dir.path().join("member").exists());
}
