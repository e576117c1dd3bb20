//! The last words of a member say what to do, and that does no harm.

use super::{Launched, member, refused};
use crate::support::cluster::{Cluster, Options};
use crate::support::until;
use raftwire_etcd::messages::{ClusterMember, MemberIdRequest, MemberListRequest, MembersResponse};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

const ANSWER: Duration = Duration::from_secs(20);

/// Waits until the first member lists all members as started.
fn started_members(cluster: &Cluster) -> Vec<ClusterMember> {
    until("the first member knows that all have started", || {
        let (path, request) =
            ("/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true });
        let listed = cluster.process(1)?.ask(path, request, ANSWER)?;
        let MembersResponse { members, .. } = listed.ok()?;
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
    let first = Launched::settled(&mut member(dir.path()));
    let log = refused(&mut member(dir.path()), "is in use by another process");
    assert!(!log.contains("remove"), "{log}");
    first.stop();
}

#[test]
fn the_only_member_needs_a_backup() {
    for damage in [cut_database, flip_log] {
        let dir = tempfile::tempdir().unwrap();
        Launched::settled(&mut member(dir.path())).stop();
        damage(dir.path());
        let log = refused(&mut member(dir.path()), "restore a backup");
        assert!(!log.contains("remove"), "{log}");
    }
}

#[test]
fn a_member_with_lost_data_must_be_replaced() {
    let cluster = Cluster::start(Options::new());
    let listed = started_members(&cluster);
    for (number, damage) in [(2, cut_database as fn(&Path)), (3, flip_log)] {
        assert!(cluster.process(number).unwrap().stop().success());
        damage(&cluster.dir(number));
        refused(&mut member(&cluster.dir(number)), "remove this member from the cluster");
    }

    // Without its directory, the member has forgotten its votes.
    fs::remove_dir_all(cluster.dir(3)).unwrap();
    let first = cluster.process(1).unwrap().address;
    let own = &listed.iter().find(|member| member.name == "m3").unwrap().peer_urls[0];
    let mut command = member(&cluster.dir(3));
    command.args([
        "--name=m3",
        "--initial-cluster-state=existing",
        "--initial-advertise-peer-urls",
        own,
    ]);
    command.arg(format!("--initial-cluster=m1=http://{first},m3={own}"));
    refused(&mut command, "has already been bootstrapped");
    assert!(!cluster.dir(3).exists());
}

#[test]
fn a_removed_founder_does_not_found_the_cluster_again() {
    let cluster = Cluster::start(Options::new().flag("strict-reconfig-check", false));
    let members = started_members(&cluster);
    let third = members.iter().find(|member| member.name == "m3").unwrap();
    cluster.kill(3);
    let first = cluster.process(1).unwrap();
    until("the first member has removed the third one", || {
        let remove = MemberIdRequest { id: third.id };
        first.ask::<_, MembersResponse>("/etcdserverpb.Cluster/MemberRemove", remove, ANSWER);
        (started_members(&cluster).len() == 2).then_some(())
    });
    until("the second member has removed it too", || {
        let (path, request) =
            ("/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true });
        cluster.process(2)?.ask::<_, MembersResponse>(path, request, ANSWER)?.ok()
    });
    let dir = tempfile::tempdir().unwrap();
    let founders: Vec<_> =
        members.iter().map(|it| format!("{}={}", it.name, it.peer_urls[0])).collect();
    let mut command = member(dir.path());
    command.args(["--name=m3", "--initial-advertise-peer-urls", &third.peer_urls[0]]);
    refused(
        command.args(["--initial-cluster", &founders.join(",")]),
        "--initial-cluster-state existing",
    );
    assert!(!dir.path().join("member").exists());
}
