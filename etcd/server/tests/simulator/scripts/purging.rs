//! Tests that no byte of a removed value stays in a database, in a backup, or in a snapshot for a follower.

use super::calls::{delete, must_succeed};
use super::{roles, run_on_three, run_seeds};
use crate::clients::keys::plain_put;
use crate::clients::maintenance::compact_at;
use crate::cluster::events::installed_snapshots;
use crate::cluster::{Client, DATABASE, Host, within};
use crate::judge::files;
use crate::machine::{ms, one_of};
use crate::plan::Plan;
use crate::scenario::operator::await_service;
use crate::scenario::with_cluster;
use raftwire_etcd::messages::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest, SnapshotResponse,
};
use std::path::Path;
use tokio::time::sleep;

/// Each removed value consists of repetitions of this.
const MARK: &[u8] = b"<secret>";
/// The marker in a value that the test never removes.
const KEPT_MARK: &[u8] = b"<public>";

fn database(host: &Host) -> Vec<u8> {
    host.drive.disk().crashed_copy().contents(Path::new(DATABASE)).unwrap()
}

async fn backup(client: &mut Client) -> Vec<u8> {
    let connection = client.connect().await.unwrap();
    let mut parts = connection.stream("Maintenance/Snapshot", &()).await.unwrap();
    let mut bytes = Vec::new();
    while let Some(SnapshotResponse { blob, .. }) = parts.next().await.unwrap() {
        bytes.extend_from_slice(&blob);
    }
    bytes
}

fn has_any(file: &[u8], secrets: &[Vec<u8>]) -> bool {
    secrets.iter().any(|secret| file.windows(secret.len()).any(|it| it == secret))
}

/// Adds a user, changes its password, and deletes it. Returns the rows that have had its hashes.
async fn forget_user(client: &mut Client, host: &Host) -> Vec<Vec<u8>> {
    let row = async || {
        sleep(ms(500)).await;
        let mut rows = files::read(&database(host)).into_iter();
        rows.find(|((bucket, _), _)| bucket == "authUsers").unwrap().1.to_vec()
    };
    let name = || "user".to_owned();
    let add = AuthUserAddRequest { name: name(), password: "old".into(), ..Default::default() };
    must_succeed(client, "Auth/UserAdd", add).await;
    let first = row().await;
    let password = "new".into();
    let change = AuthUserChangePasswordRequest { name: name(), password, ..Default::default() };
    must_succeed(client, "Auth/UserChangePassword", change).await;
    let second = row().await;
    must_succeed(client, "Auth/UserDelete", AuthUserDeleteRequest { name: name() }).await;
    vec![first, second]
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_compaction_and_a_defragmentation_leave_no_removed_value() {
    run_seeds(6, |case| {
        let plan = Plan { segment_bytes: 8 << 20, ..Plan::quiet(3) };
        with_cluster(plan, async |cluster| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client::at(cluster, leader.number);
            let key = |number: usize| format!("k{number}");
            let count = [1, 20, 60][(case.seed % 3) as usize];
            for number in 0..count {
                let value = MARK.repeat(one_of(&[1, 10, 400, 3000]));
                must_succeed(client, "KV/Put", plain_put(key(number), value)).await;
                sleep(ms(one_of(&[0, 0, 400]))).await;
            }
            let mut secrets = forget_user(client, leader).await;
            assert!(has_any(&database(leader), &[MARK.to_vec()]));
            secrets.push(MARK.to_vec());
            for number in 0..count {
                if fastrand::bool() {
                    delete(client, key(number).into()).await;
                } else {
                    must_succeed(client, "KV/Put", plain_put(key(number), "kept")).await;
                }
            }
            let revision = client.revision().await.unwrap();
            let is_physical = case.seed % 2 == 0;
            compact_at(client, revision, is_physical).await.unwrap();
            if is_physical {
                assert!(!has_any(&backup(client).await, &secrets), "before a defragmentation");
            }
            // The first follower may not know yet that the compaction is committed.
            for host in followers.into_iter().chain([leader]) {
                let client = &mut Client::at(cluster, host.number);
                must_succeed(client, "Maintenance/Defragment", ()).await;
                assert!(!has_any(&database(host), &secrets), "the file of m{}", host.number);
                assert!(!has_any(&backup(client).await, &secrets), "a backup of m{}", host.number);
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_snapshot_for_a_follower_has_no_removed_value() {
    run_on_three(4, "--snapshot-count=20 --snapshot-catchup-entries=10", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let (behind, down) = (followers[0], followers[0].take_down());
        // Wait until the leader sees the follower as down. The leader then keeps no entries and prepares no snapshot for it.
        sleep(ms(3000)).await;
        let has = |host: &Host, mark: &[u8]| has_any(&database(host), &[mark.to_vec()]);
        let client = &mut Client::at(cluster, leader.number);
        must_succeed(client, "KV/Put", plain_put("kept", KEPT_MARK.repeat(400))).await;
        let key = |number: usize| format!("k{number}");
        // Write more entries than the leader keeps, so that the follower needs a snapshot.
        let count = 80;
        for number in 0..count {
            let value = MARK.repeat([1, 10, 400, 3000][number % 4]);
            must_succeed(client, "KV/Put", plain_put(key(number), value)).await;
        }
        sleep(ms(1000)).await;
        assert!(has(leader, MARK));
        for number in 0..count {
            delete(client, key(number).into()).await;
        }
        let revision = client.revision().await.unwrap();
        compact_at(client, revision, true).await.unwrap();
        // Without a defragmentation, the leader's free pages still contain removed values. The snapshot must not contain them.
        let is_defragmented = seed % 2 == 0;
        if is_defragmented {
            for host in [followers[1], leader] {
                let client = &mut Client::at(cluster, host.number);
                must_succeed(client, "Maintenance/Defragment", ()).await;
            }
        }

        drop(down);
        within(ms(20_000), "for the follower to catch up", await_service(cluster, behind)).await;
        sleep(ms(1000)).await;
        assert!(installed_snapshots(behind.number) > 0, "the follower has needed no snapshot");
        assert_eq!(has(leader, MARK), !is_defragmented, "removed values in the leader's file");
        assert!(has(behind, KEPT_MARK), "the follower's file lacks the kept value");
        assert!(!has(behind, MARK), "the follower's file has a removed value");
    });
}
