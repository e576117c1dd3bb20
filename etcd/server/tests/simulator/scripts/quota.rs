//! The quota of the database, its alarm, and backups that keep pages in use.

use super::await_words;
use super::calls::{alarms, assert_refused, delete, must_fail, must_succeed, status};
use super::{clients, run_seeds};
use crate::clients::keys::{plain_put, txn_of};
use crate::clients::maintenance::{compact_at, disarm};
use crate::cluster::grpc::Responses;
use crate::cluster::{Client, Cluster, http, retry, until, within};
use crate::machine::ms;
use crate::plan::Plan;
use crate::scenario::ending::stop_and_compare;
use crate::scenario::operator::await_health;
use crate::scenario::with_cluster;
use raftwire_etcd::messages::{LeaseGrantRequest, StatusResponse};
use raftwire_mvcc::messages::PutRequest;
use std::ops::Range;
use tokio::time::sleep;
use tonic::{Code, Status};

const MIB: usize = 1 << 20;
const FULL: &str = "etcdserver: mvcc: database space exceeded";

fn run(members: u8, quota_mib: usize, script: impl AsyncFnOnce(&'static Cluster, &mut Client)) {
    let plan = Plan { value_bytes_max: MIB, segment_bytes: 8 << 20, ..Plan::quiet(members) };
    let plan = plan.with_flags(&format!("--quota-backend-bytes={}", quota_mib * MIB));
    with_cluster(plan, async |cluster| {
        let mut client = Client { patience: ms(30_000), ..Client::at(cluster, 1) };
        within(ms(120_000), "for the script", script(cluster, &mut client)).await;
    });
}

fn pair(key: usize, bytes: usize) -> PutRequest {
    plain_put(format!("k{key}"), vec![7; bytes])
}

/// Compacts all old revisions, and waits until they are removed from the database file.
async fn compact(client: &mut Client) {
    let revision = client.revision().await.unwrap();
    compact_at(client, revision, true).await.unwrap();
}

/// Writes keys, and commits after each MiB. Larger commits could hit the quota, which may count their data twice.
async fn fill(client: &mut Client, keys: Range<usize>, bytes: usize) {
    for keys in Vec::from_iter(keys).chunks((MIB / bytes).max(1)) {
        for key in keys {
            must_succeed(client, "KV/Put", pair(*key, bytes)).await;
        }
        compact(client).await;
    }
}

async fn free(client: &mut Client, keys: impl Iterator<Item = usize>) {
    for key in keys {
        delete(client, pair(key, 0).key).await;
    }
    compact(client).await;
}

async fn file_mib(cluster: &'static Cluster) -> i64 {
    status(cluster, cluster.any_host()).await.db_size >> 20
}

/// Begins a backup on a connection of its own. It stalls after a few MiB, when the buffers are full.
async fn begin_backup(cluster: &'static Cluster) -> Responses {
    let connection = Client::new(cluster).connect().await.unwrap();
    let mut parts = connection.stream("Maintenance/Snapshot", &()).await.unwrap();
    parts.next::<()>().await.unwrap().unwrap();
    parts
}

async fn finish(mut parts: Responses) -> Result<(), Status> {
    while parts.next::<()>().await?.is_some() {}
    Ok(())
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_full_database_stops_all_members_until_there_is_room_and_the_alarm_is_disarmed() {
    run_seeds(4, |case| {
        run(3, 1, async |cluster, client| {
            let write = async |client: &mut Client, bytes| match case.seed % 2 {
                0 => client.command("KV/Put", &pair(0, bytes)).await,
                _ => client.command("KV/Txn", &txn_of([pair(0, bytes)])).await,
            };
            let mut written = 0;
            while write(client, 200_000)
                .await
                .inspect_err(|it| assert_eq!(it.message(), FULL))
                .is_ok()
            {
                written += 200_000;
                assert!(written <= MIB, "the quota does not refuse");
            }
            until(ms(5000), "for the alarm", async || !alarms(client).await.is_empty()).await;
            cluster.hosts()[1].kill();
            await_health(cluster).await;

            free(client, 0..1).await;
            for client in &mut clients(cluster) {
                assert_refused(write(client, 1).await, FULL);
                must_fail(client, "Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: 5 }, FULL)
                    .await;
                must_succeed(client, "Maintenance/Defragment", ()).await;
            }
            for (path, text) in [
                ("/health", "ALARM NOSPACE"),
                ("/health?exclude=NOSPACE&serializable=true", r#""health":"true""#),
            ] {
                assert!(http::exchange(2, "GET", path).await.unwrap().contains(text), "{path}");
            }
            disarm(client).await.unwrap();
            for client in &mut clients(cluster) {
                write(client, 100_000).await.unwrap();
            }
            stop_and_compare(cluster).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn defragmenting_waits_for_a_backup_that_pauses() {
    run_seeds(1, |_| {
        run(1, 100, async |cluster, client| {
            fill(client, 0..8, MIB).await;
            let backup = begin_backup(cluster).await;
            free(client, 0..8).await;
            let patient = &mut Client { patience: ms(20_000), ..client.clone() };
            tokio::join!(must_succeed(patient, "Maintenance/Defragment", ()), async {
                sleep(ms(6000)).await;
                assert!(file_mib(cluster).await >= 8);
                finish(backup).await.unwrap();
            });
            assert!(file_mib(cluster).await < 2);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_stalled_backup_ends_only_when_it_would_fill_the_quota() {
    run_seeds(2, |case| {
        let (quota_mib, file_mib_max, end) = match case.seed % 2 {
            0 => (100, 19, Ok(())),
            _ => (13, 13, Err(Code::ResourceExhausted)),
        };
        run(1, quota_mib, async |cluster, client| {
            fill(client, 0..16, MIB / 2).await;
            let backup = begin_backup(cluster).await;
            for _ in 0..2 {
                fill(client, 0..16, MIB / 2).await;
            }
            // The stalled backup may keep only the 8 MiB of pages that existed when it started.
            assert!(file_mib(cluster).await <= file_mib_max);
            assert_eq!(alarms(client).await, []);
            assert_eq!(finish(backup).await.map_err(|it| it.code()), end);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_stalled_backup_of_a_nearly_full_database_raises_no_alarm() {
    run_seeds(1, |_| {
        run(1, 32, async |cluster, client| {
            fill(client, 0..58, MIB / 2).await;
            let backup = begin_backup(cluster).await;
            for key in 0..12 {
                // Compact after each put, so that the stored data stays below the quota.
                fill(client, key..key + 1, MIB / 2).await;
            }
            assert_eq!(finish(backup).await.map_err(|it| it.code()), Err(Code::ResourceExhausted));
            await_words(1, "reader=\"a backup for 127.0.1.0:").await;
            assert_eq!(alarms(client).await, []);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_file_that_grows_past_the_quota_raises_the_alarm_although_the_data_fits() {
    run_seeds(1, |_| {
        run(1, 16, async |cluster, client| {
            fill(client, 0..75, 200_000).await;
            // Delete every sixth key. The file does not shrink, and the larger values below do not fit into the freed pages.
            free(client, (0..75).step_by(6)).await;
            fill(client, 100..103, 1_200_000).await;
            let error = retry(async || client.command("KV/Put", &pair(0, 0)).await.err()).await;
            assert_eq!(error.message(), FULL);
            let StatusResponse { db_size, db_size_in_use, .. } =
                status(cluster, cluster.any_host()).await;
            assert!(db_size > 17 << 20, "the file has {db_size} bytes");
            assert!(db_size_in_use < 16 << 20, "{db_size_in_use} bytes are in use");
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_file_keeps_its_room_until_it_is_defragmented() {
    run_seeds(1, |_| {
        run(1, 100, async |cluster, client| {
            let length_mib = || {
                let disk = cluster.any_host().drive.disk();
                let path = disk.files().into_iter().find(|it| it.ends_with("db")).unwrap();
                disk.contents(&path).unwrap().len() / MIB
            };
            fill(client, 0..4, MIB).await;
            free(client, 0..4).await;
            for _ in 0..10 {
                fill(client, 0..1, 10).await;
            }
            assert_eq!((file_mib(cluster).await, length_mib()), (4, 4));
            fill(client, 0..3, MIB).await;
            assert_eq!(length_mib(), 4);
            free(client, 0..3).await;
            must_succeed(client, "Maintenance/Defragment", ()).await;
            assert_eq!((file_mib(cluster).await, length_mib()), (0, 0));
        });
    });
}
