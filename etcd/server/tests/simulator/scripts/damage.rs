//! One member has a wrong value in its database, or a hole in its log. It must stop serving, while healthy members go on.

use super::calls::{exists, put, status};
use super::{await_words, roles, run_seeds};
use crate::clients::keys::plain_put;
use crate::cluster::events::{HARMED, await_incident};
use crate::cluster::{Client, Cluster, DATABASE, Host, retry, within};
use crate::machine::{ms, one_of, up_to};
use crate::plan::Plan;
use crate::scenario::operator::{self, await_health, await_service};
use crate::scenario::outages::keep_down;
use crate::scenario::with_cluster;
use raftwire_bolt::{Batch, Database, Options};
use raftwire_etcd::messages::{AlarmRequest, AlarmResponse, CompactionRequest};
use raftwire_etcd::world::Incident;
use raftwire_mvcc::messages::Request;
use raftwire_testkit::{Disk, FaultDisk, SECTOR_BYTES};
use std::path::Path;
use tokio::time::{sleep, timeout};

const SEEDS: u64 = 4;
pub(super) const RIGHT: &str = "balance=1000";
pub(super) const WRONG: &str = "balance=9000";

/// Writes a known value, and then runs `script`. The value is in a database page that later commits do not touch.
pub(super) fn run(members: u8, flags: &str, script: impl AsyncFnOnce(&'static Cluster)) {
    let plan = Plan::quiet(members).with_flags("--backend-batch-interval=100ms").with_flags(flags);
    with_cluster(plan, async |cluster| {
        for (key, text) in [("account", RIGHT), ("a", "second"), ("b", "third")] {
            let put = plain_put(key, format!("{text:5000}"));
            Client::new(cluster).send(Request::Put(put)).await.unwrap();
            sleep(ms(500)).await;
        }
        within(ms(60_000), "to find the damage", Box::pin(script(cluster))).await;
    });
}

fn falsify(mut bytes: Vec<u8>, right: &str, wrong: &str) -> Vec<u8> {
    while let Some(place) = bytes.windows(right.len()).position(|it| it == right.as_bytes()) {
        bytes[place..][..wrong.len()].copy_from_slice(wrong.as_bytes());
    }
    bytes
}

/// Changes a value in the file of a database, so that the checksum of its page fails.
pub(super) fn flip(host: &Host) {
    flip_text(host, RIGHT, WRONG);
}

pub(super) fn flip_text(host: &Host, right: &str, wrong: &str) {
    HARMED.with(|hosts| hosts.insert(host.number));
    let (disk, path) = (host.drive.disk(), Path::new(DATABASE));
    let wrong = falsify(disk.contents(path).unwrap(), right, wrong);
    disk.open(path).unwrap().write_durably_at(&wrong, 0).unwrap();
}

/// Does to the checksums what a commit of bbolt does: it zeroes the rest of both meta pages.
pub(super) fn erase_checksums(host: &Host) {
    let mut file = host.drive.disk().open(Path::new(DATABASE)).unwrap();
    for page in [0, 4096] {
        file.write_durably_at(&[0; 16], page + 80).unwrap();
    }
}

/// Creates `db.damaged`. A member does not replace its database while that file exists.
pub(super) fn forbid_mending(host: &Host) {
    let (disk, path) = (host.drive.disk(), Path::new(DATABASE).with_extension("damaged"));
    disk.create(&path).unwrap();
    disk.sync_dir(path.parent().unwrap()).unwrap();
}

/// Kills a member, and changes a value in its database. The page checksums stay valid. The host then restarts the member.
pub(super) fn restart_with_wrong_value(host: &Host) {
    host.kill();
    HARMED.with(|hosts| hosts.insert(host.number));
    let file = host.drive.disk().open_database(Path::new(DATABASE)).unwrap();
    let (database, mut batch) =
        (Database::with_file(file, &Options::default()).unwrap(), Batch::new());
    for record in database.snapshot().bucket(b"key").unwrap().unwrap().range(..) {
        let (revision, pair) = record.unwrap();
        batch.put("key", revision, falsify(pair.into(), RIGHT, WRONG));
    }
    database.commit(batch).unwrap();
}

/// Returns the ids of the members that have an alarm.
async fn alarmed(cluster: &'static Cluster) -> Vec<u64> {
    let list = async || {
        Client::new(cluster).call("Maintenance/Alarm", &AlarmRequest::default()).await.ok()
    };
    let AlarmResponse { alarms, .. } = retry(list).await;
    alarms.iter().map(|alarm| alarm.member_id).collect()
}

async fn check_containment(cluster: &'static Cluster, damaged: &Host, healthy: &Host) {
    await_incident(damaged.number, Incident::Damaged).await;
    retry(async || (roles(cluster).0.number != damaged.number).then_some(())).await;
    await_service(cluster, healthy).await;
    let refusal = Client::at(cluster, damaged.number).read("b", "").await.unwrap_err();
    assert!(refusal.message().contains("damaged"), "{refusal}");
    assert_eq!(alarmed(cluster).await, [0; 0]);
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_finds_a_flipped_byte_that_nobody_reads_and_hands_over() {
    run_seeds(SEEDS, |_| {
        run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            forbid_mending(leader);
            flip(leader);
            check_containment(cluster, leader, followers[0]).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_that_differs_from_the_majority_never_serves_again() {
    run_seeds(SEEDS, |_| {
        run(3, "", async |cluster| {
            let hosts = cluster.hosts();
            forbid_mending(hosts[0]);
            restart_with_wrong_value(hosts[0]);
            check_containment(cluster, hosts[0], hosts[1]).await;
            sleep(ms(1000)).await;
            hosts[0].lose_power();
            await_words(1, "remove this member from the cluster").await;
            Client::at(cluster, 1).read("account", "").await.unwrap_err();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn two_members_convict_nobody() {
    run_seeds(SEEDS, |_| {
        run(2, "", async |cluster| {
            restart_with_wrong_value(cluster.any_host());
            for host in [1, 2] {
                await_incident(host, Incident::Disputed).await;
            }
            sleep(ms(5000)).await;
            await_health(cluster).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_initial_check_ends_only_the_member_that_differs() {
    run_seeds(SEEDS, |_| {
        run(3, "--feature-gates=InitialCorruptCheck=true", async |cluster| {
            keep_down(cluster.any_host(), Host::kill, ms(100)).await;
            await_health(cluster).await;
            restart_with_wrong_value(cluster.hosts()[0]);
            tokio::select! {
                () = await_incident(1, Incident::FailedInitialCheck) => {}
                () = await_service(cluster, cluster.hosts()[0]) => panic!("the damaged member serves"),
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_checks_of_a_leader_raise_an_alarm_about_the_member_that_differs() {
    run_seeds(SEEDS, |case| {
        let flags = match case.seed % 2 {
            0 => "--corrupt-check-time=200ms",
            _ => "--feature-gates=CompactHashCheck=true --compact-hash-check-time=200ms",
        };
        run(3, flags, async |cluster| {
            let damaged = cluster.any_host();
            let id = status(cluster, damaged).await.header.unwrap().member_id;
            assert_eq!(alarmed(cluster).await, [0; 0]);
            restart_with_wrong_value(damaged);
            let alarm = async || {
                // Any error is allowed: the revision may be compacted already, or the alarm may be raised.
                let request = CompactionRequest { revision: 3, physical: false };
                let connection = Client::new(cluster).connect().await.ok()?;
                let _ = connection.call::<()>("KV/Compact", &request).await;
                Some(alarmed(cluster).await).filter(|ids| !ids.is_empty())
            };
            assert_eq!(retry(alarm).await, [id]);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_only_member_finds_a_hole_in_its_log_without_the_witness_and_starts_only_by_force() {
    run_seeds(SEEDS, |_| {
        with_cluster(Plan::quiet(1), async |cluster| {
            let (host, client) = (cluster.any_host(), &mut Client::new(cluster));
            // The database commits once after the start. The writes after that are only in the log.
            sleep(ms(2000)).await;
            let [filler, marked] = ["-", "#"].map(|it| it.repeat(2 * SECTOR_BYTES));
            for key in ["early", &filler, &marked, &filler, "a", "b", "c"] {
                put(client, key, 0).await.unwrap();
            }
            host.kill();
            HARMED.with(|hosts| hosts.insert(host.number));
            let disk = host.drive.disk();
            let file = |end| {
                disk.files().into_iter().find(|it| it.to_string_lossy().ends_with(end)).unwrap()
            };
            disk.remove(&file("durable.tmp")).unwrap();
            let log = disk.contents(&file(".wal")).unwrap();
            let sector = log.chunks(SECTOR_BYTES).position(|it| it == [b'#'; SECTOR_BYTES]);
            let offset = (sector.unwrap() * SECTOR_BYTES) as u64;
            disk.open(&file(".wal")).unwrap().write_durably_at(&[0; SECTOR_BYTES], offset).unwrap();
            await_words(1, "The log has lost entries").await;

            host.add_flag("--force-new-cluster");
            // A forced start drops the writes after the hole, so let the linearizability check accept lower revisions.
            cluster.ledger().seen = 0;
            await_health(cluster).await;
            let client = &mut Client::new(cluster);
            assert!(exists(client, "early").await && !exists(client, "c").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_first_member_of_a_grown_cluster_serves_neither_an_empty_nor_an_old_directory() {
    // Run six seeds, because the runner turns on peer compression for the sixth seed.
    run_seeds(6, |_| {
        with_cluster(
            Plan { latency: ms(one_of(&[1, 20, 40])), ..Plan::quiet(1) },
            async |cluster| {
                let first = cluster.any_host();
                let old = first.drive.disk().copy();
                Box::pin(operator::add(cluster)).await;
                HARMED.with(|hosts| hosts.insert(first.number));
                for disk in (0..4).flat_map(|_| [FaultDisk::new(0), old.copy()]) {
                    let held = first.take_down();
                    first.drive.0.with(|it| it.disk = disk);
                    // Restart the other member, and wait until its reconnect delay is at the maximum.
                    cluster.hosts()[1].kill();
                    sleep(ms(3000) + up_to(ms(1000))).await;
                    drop(held);
                    let served = timeout(ms(2000), await_service(cluster, first)).await;
                    assert!(served.is_err(), "the member serves alone");
                }
                await_words(first.number, "still runs").await;
                await_words(first.number, "has gone on without that log").await;
            },
        );
    });
}
