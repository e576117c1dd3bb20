//! A member replaces its damaged database with a copy from a healthy member, but only where that is safe.

use super::calls::{add_member, exists, grant, put, renew, status};
use super::damage::{
    RIGHT, WRONG, erase_checksums, flip, flip_text, forbid_mending, restart_with_wrong_value, run,
};
use super::failover::{during_failure, under_load};
use super::{await_words, roles, run_seeds};
use crate::cluster::events::{HARMED, await_incident};
use crate::cluster::{Client, Cluster, DATABASE, Host, retry, within};
use crate::machine::drive::Area;
use crate::machine::{ms, network};
use crate::scenario::ending::stop_and_compare;
use crate::scenario::operator::{await_health, await_service};
use crate::scenario::outages::{crash_at, hang, swap};
use crate::timeline::times_told;
use raftwire_etcd::messages::{LeaseGrantRequest, LeaseKeepAliveRequest, MemberIdRequest};
use raftwire_etcd::world::Incident;
use raftwire_testkit::Disk;
use std::path::{Path, PathBuf};
use tokio::time::sleep;

const SNAPSHOTS: &str = "--snapshot-count=20 --snapshot-catchup-entries=10";

fn file_has(host: &Host, suffix: &str, text: &str) -> bool {
    let bytes = host.drive.disk().contents(Path::new(&format!("{DATABASE}{suffix}")));
    bytes.unwrap_or_default().windows(text.len()).any(|it| it == text.as_bytes())
}

fn first_segment(host: &Host) -> PathBuf {
    host.drive.disk().files().into_iter().find(|it| it.extension() == Some("wal".as_ref())).unwrap()
}

/// Writes `key0` to `key149`. With [`SNAPSHOTS`], a member that misses these writes needs a snapshot.
async fn write_past_snapshots(cluster: &'static Cluster, leader: &Host) {
    for number in 0..150 {
        let client = &mut Client::at(cluster, leader.number);
        put(client, &format!("key{number}"), 0).await.unwrap();
    }
}

/// Waits until the member serves again. From then on, all checks for healthy members apply to it.
async fn await_mended(cluster: &'static Cluster, host: &Host) {
    while !file_has(host, ".damaged", WRONG) {
        sleep(ms(100)).await;
    }
    await_service(cluster, host).await;
    HARMED.with(|hosts| hosts.remove(&host.number));
    assert!(file_has(host, "", RIGHT) && !file_has(host, "", WRONG));
}

/// Damages the database of a member, and waits until it receives a copy.
async fn begin_slow_transfer(host: &Host) {
    // The delay makes the transfer last for a while.
    network::with(|it| it.latency = ms(20));
    flip(host);
    let has_copy = || host.drive.disk().files().iter().any(|it| it.ends_with("tmp-fetched-db"));
    while !has_copy() {
        sleep(ms(5)).await;
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_mends_itself_under_load_and_keeps_its_id() {
    run_seeds(6, |case| {
        run(3, if case.seed % 2 == 0 { SNAPSHOTS } else { "" }, async |cluster| {
            let (host, others) = roles(cluster);
            let id = status(cluster, host).await.header.unwrap().member_id;
            match case.seed % 3 {
                0 => flip(host),
                1 => restart_with_wrong_value(host),
                _ => {
                    host.kill();
                    flip(host);
                    // A high latency delays the healthy copy. The member then starts with its damaged file before the copy arrives.
                    network::with(|it| it.latency = it.latency.max(ms(50 * (case.seed % 2))));
                }
            }
            // A mended member must need no supervisor.
            sleep(ms(10)).await;
            let _no_restart = host.hold();
            Box::pin(during_failure(cluster, &others[..1], Box::pin(await_mended(cluster, host))))
                .await;
            await_incident(host.number, Incident::Mended).await;
            assert_eq!(status(cluster, host).await.header.unwrap().member_id, id);
            Box::pin(stop_and_compare(cluster)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_member_keeps_voting_without_a_healthy_majority_and_mends_only_once() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            let (host, client) = (followers[0], &mut Client::at(cluster, leader.number));
            let held = followers[1].take_down();
            flip(host);
            await_words(host.number, "the healthy members are no majority").await;
            put(client, "acknowledged", 0).await.unwrap();
            drop(held);
            Box::pin(await_mended(cluster, host)).await;
            assert!(exists(&mut Client::at(cluster, host.number), "acknowledged").await);

            flip(host);
            await_words(host.number, "it has done so before").await;
            host.drive.disk().remove(Path::new(&format!("{DATABASE}.damaged"))).unwrap();
            Box::pin(await_mended(cluster, host)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_second_fault_during_the_transfer_does_not_cost_the_quorum() {
    run_seeds(3, |case| {
        run(3, SNAPSHOTS, async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = followers[0];
            let _no_restart = host.hold();
            begin_slow_transfer(host).await;
            // In some runs, the third member confirms the copy before it fails.
            let delay_syncs = |delay| host.drive.0.with(|it| it.sync_delay = delay);
            swap(ms(200 * (case.seed % 3)), delay_syncs, ms(600), ms(0)).await;
            let held = followers[1].take_down();
            for _ in 0..20 {
                let client =
                    &mut Client { patience: ms(8000), ..Client::at(cluster, leader.number) };
                put(client, "key", 0).await.unwrap();
            }
            assert!(!file_has(host, ".damaged", WRONG), "the member has stopped");
            drop(held);
            Box::pin(under_load(cluster, &[leader], Box::pin(await_mended(cluster, host)))).await;
        });
    });
}

/// Gives two members the same wrong value. Only the checksums of `noticing` reveal the change.
fn restart_with_the_same_wrong_value(noticing: &Host, unaware: &Host) {
    noticing.kill();
    flip(noticing);
    restart_with_wrong_value(unaware);
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_takes_no_copy_that_the_majority_does_not_confirm() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            let hosts = cluster.hosts();
            restart_with_the_same_wrong_value(hosts[0], hosts[1]);
            // Poll often, and count the copies right after the first failure. The member soon asks for another copy.
            while times_told(1, "no majority has confirmed its hash") == 0 {
                sleep(ms(1)).await;
            }
            let copies: usize = (2..=3).map(|host| times_told(host, "sending a copy")).sum();
            // During an election, the damaged member's first request times out.
            // A healthy member may still start a copy for that request later.
            let abandoned = times_told(1, "the copy has not arrived");
            assert!(copies <= 1 + abandoned, "one start has fetched several copies");
            assert!(file_has(hosts[0], "", WRONG) && !file_has(hosts[0], ".damaged", WRONG));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_voter_with_a_damaged_file_confirms_no_copy_that_another_member_contradicts() {
    run_seeds(4, |_| {
        run(3, "", async |cluster| {
            let hosts = cluster.hosts();
            restart_with_the_same_wrong_value(hosts[0], hosts[1]);
            sleep(ms(40_000)).await;
            assert!(has_kept_its_file(hosts[0]) && !file_has(hosts[2], "", WRONG));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_whose_log_has_lost_entries_does_not_mend_itself() {
    run_seeds(1, |_| {
        run(3, "", async |cluster| {
            let host = cluster.any_host();
            host.kill();
            flip(host);
            let disk = host.drive.disk();
            disk.open(&first_segment(host)).unwrap().truncate(8192).unwrap();
            await_words(host.number, "remove this member from the cluster").await;
            sleep(ms(10_000)).await;
            assert!(file_has(host, "", WRONG) && !file_has(host, ".damaged", WRONG));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_loss_of_power_at_any_step_only_delays_the_mending() {
    // An upper limit for the directory changes during one start with mending.
    const STEPS: u32 = 24;
    run_seeds(STEPS.into(), |case| {
        run(3, "--snapshot-count=3", async |cluster| {
            let (host, step) = (cluster.any_host(), u32::try_from(case.seed).unwrap() % STEPS);
            host.kill();
            flip(host);
            crash_at(host, (Area::Names, step), false, ms(100)).await;
            assert!(step + 1 < STEPS || file_has(host, "", RIGHT), "the mending has more steps");
            Box::pin(await_mended(cluster, host)).await;
            await_health(cluster).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_running_member_with_a_hole_in_its_log_keeps_its_vote() {
    run_seeds(1, |_| {
        run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            let (host, disk) = (followers[0], followers[0].drive.disk());
            let _no_restart = host.hold();
            flip(host);
            disk.open(&first_segment(host)).unwrap().write_durably_at(&[0; 4096], 8192).unwrap();
            await_words(host.number, "cannot mend itself").await;
            let _held = followers[1].take_down();
            put(&mut Client::at(cluster, leader.number), "key", 0).await.unwrap();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_transfer_ends_before_it_fills_the_disk() {
    run_seeds(1, |_| {
        run(3, "", async |cluster| {
            let host = roles(cluster).1[0];
            begin_slow_transfer(host).await;
            host.drive.0.with(|it| it.full = Some(Area::Log));
            await_words(host.number, "the disk lacks room").await;
            host.drive.0.with(|it| it.full = None);
            Box::pin(await_mended(cluster, host)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_removed_member_gets_no_further_part_of_a_copy() {
    run_seeds(1, |_| {
        run(3, "--strict-reconfig-check=false", async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = followers[0];
            let id = status(cluster, host).await.header.unwrap().member_id;
            host.kill();
            // Destroy the file's header, so that the member cannot start. A running member would exit when it is removed.
            let mut file = host.drive.disk().open(Path::new(DATABASE)).unwrap();
            file.write_durably_at(&[0x55; 8192], 0).unwrap();
            begin_slow_transfer(host).await;
            hang(host, Area::State, ms(1000));
            host.is_leaving.set(true);
            let client = &mut Client::at(cluster, leader.number);
            client.command("Cluster/MemberRemove", &MemberIdRequest { id }).await.unwrap();
            await_words(host.number, "Try to change that before you replace the member").await;
            assert!(!file_has(host, ".damaged", WRONG));
        });
    });
}

/// Adds a learner, and removes it while `host` is down.
/// `host` then catches up by a snapshot, so its log has the addition but not the removal.
async fn miss_a_removal(cluster: &'static Cluster, leader: &Host, host: &'static Host) {
    let client = &mut Client::at(cluster, leader.number);
    let learner = retry(async || add_member(client, 4, true).await.ok()).await;
    await_service(cluster, host).await;
    let held = host.take_down();
    client.command("Cluster/MemberRemove", &learner).await.unwrap();
    write_past_snapshots(cluster, leader).await;
    drop(held);
    await_service(cluster, host).await;
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_that_is_damaged_at_its_start_forwards_renewals_during_the_transfer() {
    run_seeds(4, |case| {
        run(3, SNAPSHOTS, async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = followers[0];
            if case.seed % 2 == 0 {
                miss_a_removal(cluster, leader, host).await;
            }
            grant(&mut Client::at(cluster, leader.number), 7, 60).await;
            host.kill();
            network::with(|it| it.latency = ms(60));
            flip(host);
            let client = &mut Client::at(cluster, host.number);
            while renew(client, 7).await.is_err() {
                sleep(ms(5)).await;
            }
            assert!(has_kept_its_file(host), "the renewal has waited for the copy");
            assert!(client.read("account", "").await.is_err());
            Box::pin(await_mended(cluster, host)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_slow_copy_also_mends_damage_in_what_a_start_reads() {
    const FLIPS: [(&str, &str); 5] = [
        (":2380\"", ":2381\""),
        ("peerURLs", "peerUSLs"),
        ("consistent_index\0\0", "consistent_index\0\x02"),
        ("clusterVersion3", "clusterVersion7"),
        ("storageVersion3", "storageVersion7"),
    ];
    run_seeds(FLIPS.len() as u64, |case| {
        run(3, "", async |cluster| {
            let (right, wrong) = FLIPS[usize::try_from(case.seed).unwrap() % FLIPS.len()];
            let host = roles(cluster).1[0];
            host.kill();
            network::with(|it| it.latency = ms(60));
            assert!(file_has(host, "", right), "the file lacks {right:?}");
            flip_text(host, right, wrong);
            let _no_restart = restart_damaged(&[host]).await;
            Box::pin(await_mended(cluster, host)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_voter_ends_a_stream_of_renewals_that_requires_a_leader() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            grant(&mut Client::at(cluster, leader.number), 7, 60).await;
            let (host, _absent) = (followers[0], followers[1].take_down());
            let _no_restart = restart_damaged(&[host]).await;
            let client = &mut Client::at(cluster, host.number);
            retry(async || renew(client, 7).await.ok()).await;
            let strict = client.connect().await.unwrap().requiring_leader();
            let (requests, responses) = strict.begin("Lease/LeaseKeepAlive");
            requests.send(&LeaseKeepAliveRequest { id: 7 });
            let mut responses = responses.await.unwrap();
            responses.next::<()>().await.unwrap();
            let _no_leader = leader.take_down();
            let ended = within(ms(8000), "to end the stream", responses.next::<()>()).await;
            assert_eq!(ended.unwrap_err().message(), "etcdserver: no leader");
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_member_takes_no_copy_that_lacks_an_entry_of_its_log() {
    run_seeds(4, |_| {
        run(3, "", async |cluster| {
            supersede(cluster).await;
            let (leader, followers) = roles(cluster);
            let (host, behind) = (followers[0], followers[1].take_down());
            put(&mut Client::at(cluster, leader.number), "acknowledged", 0).await.unwrap();
            // After the leader stops, the damaged member is the only running member with the acknowledged write.
            let absent = leader.take_down();
            let _no_restart = restart_damaged(&[host]).await;
            drop(behind);
            await_service(cluster, followers[1]).await;
            assert!(exists(&mut Client::at(cluster, followers[1].number), "acknowledged").await);
            drop(absent);
            Box::pin(await_mended(cluster, host)).await;
            assert!(exists(&mut Client::at(cluster, host.number), "acknowledged").await);
        });
    });
}

/// Makes the value that `flip` changes an old revision, which no read of current keys returns.
async fn supersede(cluster: &'static Cluster) {
    put(&mut Client::at(cluster, roles(cluster).0.number), "account", 0).await.unwrap();
    sleep(ms(1000)).await;
}

/// Damages the databases of these members while they are down. No supervisor restarts them a second time.
async fn restart_damaged(hosts: &[&'static Host]) -> Vec<impl Sized + use<>> {
    for host in hosts {
        host.kill();
        flip(host);
    }
    sleep(ms(10)).await;
    hosts.iter().map(|host| host.hold()).collect()
}

fn has_kept_its_file(host: &Host) -> bool {
    file_has(host, "", WRONG) && !file_has(host, ".damaged", WRONG)
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_that_is_damaged_at_its_start_gives_the_healthy_one_a_quorum() {
    run_seeds(6, |case| {
        let checks = "--feature-gates=InitialCorruptCheck=true";
        run(3, if case.seed % 2 == 0 { checks } else { SNAPSHOTS }, async |cluster| {
            let (host, others) = roles(cluster);
            let (absent, late) = (others[0].take_down(), others[1].take_down());
            if case.seed % 3 == 0 {
                forbid_mending(host);
            }
            let _no_restart = restart_damaged(&[host]).await;
            sleep(ms(8000 * (case.seed % 2))).await;
            drop(late);
            await_service(cluster, others[1]).await;
            put(&mut Client::at(cluster, others[1].number), "acknowledged", 0).await.unwrap();
            let refusal = Client::at(cluster, host.number).read("account", "").await.unwrap_err();
            assert!(has_kept_its_file(host), "{refusal}");

            drop(absent);
            let _ = host.drive.disk().remove(Path::new(&format!("{DATABASE}.damaged")));
            Box::pin(await_mended(cluster, host)).await;
            assert!(exists(&mut Client::at(cluster, host.number), "acknowledged").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_file_stays_damaged_after_a_member_has_voted_with_it() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            let (healthy, followers) = roles(cluster);
            let (host, _absent) = (followers[0], followers[1].take_down());
            drop(restart_damaged(&[host]).await);
            for _ in 0..2 {
                sleep(ms(5000)).await;
                await_service(cluster, healthy).await;
                put(&mut Client::at(cluster, healthy.number), "key", 0).await.unwrap();
                let read = Client::at(cluster, host.number).read("account", "").await;
                assert!(read.unwrap_err().message().contains("damaged"));
                sleep(ms(1000)).await;
                host.lose_power();
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn of_two_members_the_damaged_one_takes_only_a_copy_with_its_own_keys() {
    run_seeds(4, |case| {
        run(2, "", async |cluster| {
            let (host, others) = roles(cluster);
            if case.seed % 2 == 0 {
                supersede(cluster).await;
                let _no_restart = restart_damaged(&[host]).await;
                return Box::pin(await_mended(cluster, host)).await;
            }
            // The damage is in the value of `b`, and the other member has a wrong `account`.
            restart_with_wrong_value(others[0]);
            host.kill();
            flip_text(host, "third", "thirt");
            await_words(host.number, "no majority has confirmed its hash").await;
            sleep(ms(10_000)).await;
            assert!(file_has(host, "", RIGHT) && !file_has(host, "", WRONG));
            put(&mut Client::at(cluster, others[0].number), "key", 0).await.unwrap();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn two_damaged_members_catch_up_the_third_which_is_behind_their_snapshots() {
    run_seeds(12, |case| {
        run(3, SNAPSHOTS, async |cluster| {
            let (leader, followers) = roles(cluster);
            let (damaged, healthy) = ([leader, followers[0]], followers[1]);
            let is_superseded = case.seed % 2 == 0;
            let behind = healthy.take_down();
            if is_superseded {
                supersede(cluster).await;
            }
            write_past_snapshots(cluster, leader).await;
            let _no_restart = if case.seed % 4 < 2 {
                restart_damaged(&damaged).await
            } else {
                damaged.into_iter().for_each(flip);
                for host in damaged {
                    await_incident(host.number, Incident::Damaged).await;
                }
                Vec::new()
            };
            sleep(ms(4000 * (case.seed % 3))).await;
            drop(behind);
            await_service(cluster, healthy).await;
            assert!(exists(&mut Client::at(cluster, healthy.number), "key149").await);
            if is_superseded {
                for host in damaged {
                    Box::pin(await_mended(cluster, host)).await;
                }
                return;
            }
            // The files of the two agree on a wrong value. They must not outvote the third.
            sleep(ms(15_000)).await;
            await_service(cluster, healthy).await;
            assert!(!file_has(healthy, "", WRONG));
            // After a start with those files, only the third vouches for its copy.
            assert!(case.seed % 4 >= 2 || damaged.into_iter().all(has_kept_its_file));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_member_that_must_not_mend_itself_lets_another_one_mend() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            supersede(cluster).await;
            let (_, followers) = roles(cluster);
            forbid_mending(followers[0]);
            drop(restart_damaged(&followers).await);
            Box::pin(await_mended(cluster, followers[1])).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn members_that_vote_with_a_damaged_file_change_no_member_and_revoke_no_lease() {
    run_seeds(2, |_| {
        run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            let (damaged, healthy) = ([leader, followers[0]], followers[1]);
            let client = &mut Client::at(cluster, leader.number);
            client.command("Lease/LeaseGrant", &LeaseGrantRequest { id: 7, ttl: 5 }).await.unwrap();
            put(client, "lock", 7).await.unwrap();
            let absent = healthy.take_down();
            let _no_restart = restart_damaged(&damaged).await;
            sleep(ms(15_000)).await;
            for host in damaged {
                let (client, id) = (&mut Client::at(cluster, host.number), 1);
                let removed = client.command("Cluster/MemberRemove", &MemberIdRequest { id }).await;
                assert!(removed.unwrap_err().message().contains("damaged"));
                assert!(status(cluster, host).await.errors.concat().contains("damaged"));
            }
            drop(absent);
            await_service(cluster, healthy).await;
            assert!(exists(&mut Client::at(cluster, healthy.number), "lock").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leaders_snapshot_ends_the_damage_of_a_voter() {
    run_seeds(2, |_| {
        run(3, SNAPSHOTS, async |cluster| {
            let (leader, followers) = roles(cluster);
            let (host, behind) = (followers[0], followers[0].take_down());
            flip(host);
            write_past_snapshots(cluster, leader).await;
            let _absent = followers[1].take_down();
            drop(behind);
            await_service(cluster, host).await;
            assert!(!file_has(host, "", WRONG) && !file_has(host, ".damaged", RIGHT));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_damaged_member_takes_the_copy_that_has_checksums() {
    run_seeds(6, |case| {
        run(3, "", async |cluster| {
            let (host, others) = roles(cluster);
            let is_superseded = case.seed % 2 == 0;
            if is_superseded {
                supersede(cluster).await;
            }
            let late = others[1].take_down();
            others[0].kill();
            flip(others[0]);
            erase_checksums(others[0]);
            let _no_restart = restart_damaged(&[host]).await;
            sleep(ms(4000)).await;
            drop(late);
            sleep(ms(20_000)).await;
            assert!(!file_has(others[1], "", WRONG) && !file_has(others[1], ".damaged", RIGHT));
            assert!(!is_superseded || !file_has(host, "", WRONG));
        });
    });
}
