//! What operators do to files, and the member's own upkeep. Each script runs with short and long heartbeats.

use super::calls::{alarms, delete, must_succeed, put, status};
use super::{await_words, clients, roles, run_on_three, run_seeds};
use crate::clients::keys::{plain_put, txn_of};
use crate::clients::maintenance::{compact_at, disarm};
use crate::cluster::events::await_incident;
use crate::cluster::{Client, Cluster, DATABASE, Host, retry_within, until, within};
use crate::judge::files;
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, one_of, up_to};
use crate::plan::Plan;
use crate::scenario::operator::await_health;
use crate::scenario::outages::hang;
use crate::scenario::with_cluster;
use raftwire_etcd::world::Incident;
use raftwire_mvcc::messages::{PutRequest, RangeRequest, RangeResponse};
use std::path::Path;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const MIB: usize = 1 << 20;
const TIMEOUTS: [(u64, u64); 3] = [(100, 1000), (1000, 5000), (3000, 15_000)];

/// Runs a script `count` times, cycling through `TIMEOUTS`.
///
/// The script's second argument is derived from the seed. The script uses it to choose a test variant.
fn run(
    count: u64,
    members: u8,
    flags: &'static str,
    script: impl AsyncFnOnce(&'static Cluster, u64) + Send + 'static,
) {
    run_seeds(count, move |case| {
        let timeouts = TIMEOUTS[(case.seed % 3) as usize];
        let plan = Plan { value_bytes_max: 2000, segment_bytes: 8 << 20, ..Plan::quiet(members) };
        with_cluster(plan.with_timeouts(timeouts).with_flags(flags), async |cluster| {
            // Wait until the commits after startup are done. The random delay puts the next write anywhere between two heartbeats.
            sleep(ms(10_000) + up_to(ms(3000))).await;
            script(cluster, case.seed / 3).await;
        });
    });
}

/// Puts a single key, a burst or a steady stream. Returns the number of keys.
async fn write_in_rhythm(cluster: &'static Cluster, rhythm: u64) -> usize {
    let (count, pause) = [(1, 0), (25, 0), (5, 100), (30, 100), (40, 200)][(rhythm % 5) as usize];
    let mut client = Client::new(cluster);
    for key in 0..count {
        sleep(ms(pause)).await;
        put(&mut client, &format!("k{key}"), 0).await.unwrap();
    }
    count
}

/// Returns the database that a loss of power would leave.
fn database(host: &Host) -> Vec<u8> {
    host.drive.disk().crashed_copy().contents(Path::new(DATABASE)).unwrap()
}

/// Returns the length of the database. A loss of power could undo its last cut.
fn file_bytes(host: &Host) -> usize {
    host.drive.disk().contents(Path::new(DATABASE)).unwrap().len()
}

fn pair(key: usize, bytes: usize) -> PutRequest {
    plain_put(format!("k{key:05}"), vec![7; bytes])
}

async fn count_keys(client: &mut Client) -> Option<usize> {
    let (key, range_end) = ("k".into(), "l".into());
    let all = RangeRequest { key, range_end, count_only: true, ..Default::default() };
    client.call::<RangeResponse>("KV/Range", &all).await.ok()?.count.try_into().ok()
}

/// Deletes keys, and compacts physically. Returns how long the compaction took.
async fn free(client: &mut Client, keys: impl Iterator<Item = usize>) -> Duration {
    for key in keys {
        delete(client, pair(key, 0).key).await;
    }
    let (revision, begin) = (client.revision().await.unwrap(), now());
    compact_at(client, revision, true).await.unwrap();
    now() - begin
}

#[test]
#[ignore = "it is slow without optimisation"]
fn each_database_has_all_writes_half_a_second_after_the_last_one() {
    run(15, 3, "", async |cluster, rhythm| {
        let count = write_in_rhythm(cluster, rhythm).await;
        sleep(ms(500)).await;
        for host in cluster.hosts() {
            let changes = files::changes(&files::read(&database(host)));
            assert_eq!(changes.len(), count, "in the database of m{}", host.number);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_copy_of_a_database_lacks_at_most_a_second_of_answered_writes() {
    run(9, 3, "", async |cluster, choice| {
        let pause = [20, 100, 280][(choice % 3) as usize];
        let (mut client, mut answered, begin) = (Client::new(cluster), Vec::new(), now());
        while now() - begin < ms(3000) {
            must_succeed(&mut client, "KV/Put", pair(answered.len(), 10)).await;
            answered.push(now());
            sleep(ms(pause)).await;
            let due = answered.partition_point(|it| *it + ms(1000) <= now());
            for host in cluster.hosts() {
                let saved = files::changes(&files::read(&database(host))).len();
                assert!(saved >= due, "m{} has {saved} of {due} writes", host.number);
            }
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_forced_start_has_each_answered_write_of_its_log() {
    run(30, 3, "", async |cluster, choice| {
        let count = write_in_rhythm(cluster, choice).await;
        let end = status(cluster, roles(cluster).0).await;
        // The quorum of the last write need not include the survivor.
        // This is enough time to store the write, but not its commit index.
        sleep(ms(20)).await;
        let is_killed = choice % 10 < 5;
        let mut held: Vec<_> = cluster.hosts().into_iter().map(Host::hold).collect();
        for host in cluster.hosts() {
            if is_killed { host.kill() } else { host.lose_power() }
        }
        let survivor = cluster.any_host();
        survivor.add_flag("--force-new-cluster");
        drop(held.remove(usize::from(survivor.number) - 1));
        let count_alone = async || count_keys(&mut Client::at(cluster, survivor.number)).await;
        assert_eq!(retry_within(ms(60_000), "to start alone", count_alone).await, count);
        let words = format!("the log ends at term {} index {}", end.raft_term, end.raft_index);
        await_words(survivor.number, &words).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn steady_writes_cost_one_sync_each_and_an_idle_member_writes_nothing() {
    run(3, 3, "", async |cluster, _| {
        let operations = || cluster.hosts()[0].drive.disk().operations();
        let (before, mut client) = (operations(), Client::new(cluster));
        for key in 0..150 {
            must_succeed(&mut client, "KV/Put", pair(key % 10, 500)).await;
            sleep(ms(200)).await;
        }
        // A put costs three disk operations: a write, its sync, and a write to the witness.
        // A commit of the database costs about six, and begins at most every 700 ms.
        let (count, limit) = (operations() - before, 150 * 3 + 30_000 / 700 * 6);
        assert!(count <= limit, "{count} operations of the disk");
        sleep(ms(500)).await;
        let before = operations();
        sleep(ms(20_000)).await;
        assert_eq!(operations(), before);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_batch_interval_holds_during_steady_writes() {
    run(3, 3, "--backend-batch-interval=200ms", async |cluster, _| {
        let mut client = Client::new(cluster);
        for key in 0..60 {
            must_succeed(&mut client, "KV/Put", pair(key, 10)).await;
            sleep(ms(50)).await;
            let saved = files::changes(&files::read(&database(cluster.any_host()))).len();
            assert!(saved + 6 > key, "{saved} of {key} writes are in the database");
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_compaction_frees_the_pages_of_all_members_within_half_a_second() {
    run(3, 3, "", async |cluster, _| {
        let client = &mut Client::at_any(cluster);
        for key in 0..12 {
            must_succeed(client, "KV/Put", pair(key, MIB / 2)).await;
        }
        sleep(one_of(&[ms(0), ms(1000)])).await;
        let took = free(client, 0..12).await;
        assert!(took < ms(300), "the compaction took {took:?}");
        sleep(ms(500) - took).await;
        for host in cluster.hosts() {
            assert!(status(cluster, host).await.db_size_in_use < 1 << 20, "m{}", host.number);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_compaction_goes_at_the_pace_of_its_flags() {
    let flags = "--compaction-batch-limit=10 --compaction-sleep-interval=100ms";
    run(3, 1, flags, async |cluster, _| {
        let client = &mut Client { patience: ms(30_000), ..Client::at(cluster, 1) };
        // The second compaction needs a new allowance.
        for _ in 0..2 {
            for _ in 0..100 {
                must_succeed(client, "KV/Put", pair(0, 10)).await;
            }
            let took = free(client, 0..0).await;
            assert!((ms(800)..ms(1800)).contains(&took), "the compaction took {took:?}");
            sleep(ms(1000)).await;
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn surplus_snapshots_are_removed_within_half_a_minute() {
    run(3, 1, "--snapshot-count=5 --max-snapshots=2", async |cluster, _| {
        write_in_rhythm(cluster, 4).await;
        sleep(ms(30_000)).await;
        let files = cluster.hosts()[0].drive.disk().files();
        let is_snapshot = |path: &&std::path::PathBuf| {
            path.file_name().unwrap().to_str().unwrap().starts_with('0')
                && path.extension().is_some_and(|it| it == "snap")
        };
        assert_eq!(files.iter().filter(is_snapshot).count(), 2, "{files:?}");
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_defragmentation_after_nospace_frees_what_was_deleted() {
    run(6, 1, "--quota-backend-bytes=12000000", async |cluster, choice| {
        // Test two kinds of fragmentation. Deleting small values leaves partly empty leaf pages.
        // Deleting large values leaves free pages between the remaining values.
        let bytes = [1900, 200_000][(choice % 2) as usize];
        let (client, mut count) = (&mut Client::at(cluster, 1), 0);
        while client.command("KV/Put", &pair(count, bytes)).await.is_ok() {
            count += 1;
        }
        until(ms(5000), "for the alarm", async || !alarms(client).await.is_empty()).await;
        free(client, (0..count).step_by(6)).await;
        must_succeed(client, "Maintenance/Defragment", ()).await;
        let (size, data) = (file_bytes(cluster.any_host()), count * 5 / 6 * bytes);
        assert!(size < data + data / 8, "{size} bytes for {data}");
        disarm(client).await.unwrap();
        must_succeed(client, "KV/Put", pair(0, bytes)).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_defragmentation_outlasts_its_client_and_lets_puts_go_on() {
    run(6, 3, "", async |cluster, choice| {
        let (host, client) = (cluster.hosts()[0], &mut Client::at(cluster, 1));
        // Alternate two sizes, and delete the smaller values. The larger values do not fit into the resulting gaps.
        for key in 0..24 {
            must_succeed(client, "KV/Put", pair(key, [200_000, 300_000][key % 2])).await;
        }
        free(client, (0..24).step_by(2)).await;
        hang(host, Area::State, ms(500));
        let mut impatient = Client::at(cluster, 1);
        let call = impatient.command("Maintenance/Defragment", &());
        timeout(ms(100), call).await.unwrap_err();
        drop(impatient);
        for key in 100..150 {
            let begin = now();
            must_succeed(client, "KV/Put", pair(key, 100)).await;
            assert!(now() - begin < ms(100), "a put took {:?}", now() - begin);
        }
        if choice % 2 == 1 {
            sleep(up_to(ms(400))).await;
            host.lose_power();
            await_health(cluster).await;
            must_succeed(&mut Client::at(cluster, 1), "Maintenance/Defragment", ()).await;
        }
        within(ms(5000), "to defragment", await_incident(1, Incident::Defragmented)).await;
        assert!(file_bytes(host) < 12 * 300_000 + MIB / 2);
        for client in &mut clients(cluster) {
            assert_eq!(count_keys(client).await, Some(62));
        }
        let saved = files::changes(&files::read(&database(host)));
        assert_eq!(saved.iter().filter(|pair| pair.value.len() == 300_000).count(), 12);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_slow_hash_of_a_compaction_below_all_keys_causes_no_election() {
    run_on_three(3, "", async |cluster, _| {
        let leader = roles(cluster).0;
        let client = &mut Client::at(cluster, leader.number);
        for first in (0..900).step_by(100) {
            let puts = txn_of((first..first + 100).map(|key| pair(key, 1)));
            must_succeed(client, "KV/Txn", puts).await;
        }
        sleep(ms(1000)).await;
        let term = status(cluster, leader).await.raft_term;
        leader.process().unwrap().apply_slowly(true);
        compact_at(client, 1, false).await.unwrap();
        // A write makes raft's thread wait for the lock of the store.
        for _ in 0..100 {
            sleep(ms(100)).await;
            put(client, "k", 0).await.unwrap();
        }
        leader.process().unwrap().apply_slowly(false);
        assert_eq!(status(cluster, leader).await.raft_term, term);
    });
}
