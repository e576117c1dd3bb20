//! Early commits: the round trips that they save, and the guarantees for writes that the leader has not committed yet.

use super::calls::*;
use super::memory::flood;
use super::quorum::{read_locally, start_learner};
use super::{await_words, roles, run_seeds};
use crate::clients::keys::plain_put;
use crate::cluster::events::{ELECTED, installed_snapshots};
use crate::cluster::{Client, Cluster, Host, within};
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network};
use crate::plan::Plan;
use crate::scenario::ending::start_alone;
use crate::scenario::outages::{cut, hang, split};
use crate::scenario::with_cluster;
use raftwire_consensus::EarlyCommit;
use raftwire_mvcc::messages::RangeRequest;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// Returns the mean time of a call, in milliseconds.
async fn mean_ms(mut call: impl AsyncFnMut()) -> f64 {
    let mut sum = 0.0;
    for _ in 0..60 {
        // After this pause, the leader no longer relies on an earlier confirmation.
        sleep(ms(130)).await;
        let begin = now();
        call().await;
        sum += (now() - begin).as_secs_f64();
    }
    sum * 1000.0 / 60.0
}

/// Returns the round trips of a put, a read and a renewal at a follower, without those of the client.
async fn round_trips(cluster: &'static Cluster) -> [f64; 3] {
    let (_, followers) = roles(cluster);
    let follower = followers.iter().find(|it| Some(it.number) != cluster.plan.etcd_host).unwrap();
    let client = &mut Client::at(cluster, follower.number);
    grant(client, 1, 600).await;
    let local = RangeRequest { key: "none".into(), serializable: true, ..Default::default() };
    let own = mean_ms(async || client.command("KV/Range", &local).await.unwrap()).await;
    let put = mean_ms(async || write(client).await.unwrap()).await;
    let read = mean_ms(async || assert!(!exists(client, "none").await)).await;
    let renewal = mean_ms(async || assert_eq!(renew(client, 1).await.unwrap(), 600)).await;
    [put, read, renewal].map(|time| (time - own) / 40.0)
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_far_follower_saves_a_round_trip_unless_a_member_takes_no_part() {
    run_seeds(4, |case| {
        let (one, more, two) = (0.8..1.4, 1.2..1.75, 1.7..2.5);
        let (members, early_commit, etcd_host, expected) = match case.seed % 4 {
            0 => (3, EarlyCommit::Auto, None, [one.clone(), one.clone(), one]),
            1 => (5, EarlyCommit::Auto, None, [more.clone(), more.clone(), more]),
            2 => (3, EarlyCommit::Off, None, [two.clone(), one, two]),
            _ => (5, EarlyCommit::Auto, Some(5), [two.clone(), two.clone(), two]),
        };
        let plan = Plan { latency: ms(20), early_commit, etcd_host, ..Plan::quiet(members) };
        with_cluster(plan, async |cluster| {
            let measured = round_trips(cluster).await;
            let is_expected = expected.iter().zip(measured).all(|(range, it)| range.contains(&it));
            assert!(is_expected, "a put, a read and a renewal take {measured:.2?} round trips");
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_snapshot_over_a_link_of_20_mbit_causes_no_election() {
    // Run six seeds, because the runner turns on peer compression for the sixth seed.
    run_seeds(6, |_| {
        let plan = Plan { latency: ms(20), value_bytes_max: 1 << 19, ..Plan::quiet(3) };
        let plan = plan.with_flags("--snapshot-count=10 --snapshot-catchup-entries=5");
        with_cluster(plan, async |cluster| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client::at(cluster, leader.number);
            let held = followers[0].take_down();
            for key in 0..40 {
                let mut value = vec![0; cluster.plan.value_bytes_max];
                fastrand::fill(&mut value);
                must_succeed(client, "KV/Put", plain_put(format!("large/{key}"), value)).await;
            }
            let (term, begin) = (status(cluster, leader).await.raft_term, now());
            network::with(|it| it.byte_time = Duration::from_nanos(400));
            drop(held);
            within(ms(30_000), "to install the snapshot", async {
                while installed_snapshots(followers[0].number) == 0 {
                    must_succeed(client, "KV/Put", plain_put("small", vec![1])).await;
                }
            })
            .await;
            assert!(now() - begin > ms(8000), "20 MiB cannot cross the link so fast");
            assert_eq!(status(cluster, leader).await.raft_term, term);
        });
    });
}

fn plan(members: u8) -> Plan {
    // Without check-quorum, a leader that gets no answers does not step down.
    let plan = Plan {
        early_commit: EarlyCommit::Always,
        checks_all_receipts: true,
        checks_quorum: false,
        ..Plan::quiet(members)
    };
    plan.with_flags("--strict-reconfig-check=false")
}

/// Makes a call at a follower, while the other one is down. The leader gets the proposal, but never the follower's answer.
///
/// `check` runs a second later. It gets the leader, the call, and a function that lets the other follower start.
fn with_deaf_leader(
    call: impl AsyncFnOnce(&mut Client) + Send + 'static,
    check: impl AsyncFnOnce(&'static Cluster, &'static Host, JoinHandle<()>, Box<dyn FnOnce()>)
    + Send
    + 'static,
) {
    run_seeds(6, |_| {
        with_cluster(plan(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let mut client =
                Client { patience: ms(8000), ..Client::at(cluster, followers[0].number) };
            grant(&mut client, 1, 600).await;
            let held = followers[1].take_down();
            sleep(ms(2000)).await;
            hang(followers[0], Area::Log, ms(300));
            let call = spawn_local(async move { call(&mut client).await });
            sleep(ms(150)).await;
            cut(&[followers[0].number], &[leader.number], async {
                sleep(ms(1000)).await;
                check(cluster, leader, call, Box::new(move || drop(held))).await;
            })
            .await;
        });
    });
}

async fn put_key(client: &mut Client) {
    put(client, "early", 0).await.unwrap();
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_read_sees_a_write_that_the_leader_has_not_committed() {
    with_deaf_leader(put_key, async |cluster, leader, call, start_other| {
        within(ms(1), "to answer early", call).await.unwrap();
        // The other follower confirms the leader before it has the entry.
        start_other();
        assert!(exists(&mut Client::at(cluster, leader.number), "early").await);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_forced_start_of_the_leader_keeps_a_write_that_only_a_follower_has_committed() {
    with_deaf_leader(put_key, async |cluster, leader, call, _stays_down| {
        within(ms(1), "to answer early", call).await.unwrap();
        let _held = roles(cluster).1.into_iter().map(Host::take_down).collect::<Vec<_>>();
        if fastrand::bool() {
            leader.kill()
        } else {
            leader.lose_power()
        }
        start_alone(cluster, leader, leader.drive.disk()).await;
        assert!(exists(&mut Client::at(cluster, leader.number), "early").await);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_revocation_waits_for_the_leader() {
    with_deaf_leader(
        async |client| revoke(client, 1).await,
        async |_, _, call, start_other| {
            assert!(!call.is_finished(), "the leader could still renew the lease");
            start_other();
            call.await.unwrap();
        },
    );
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_change_of_members_waits_for_the_leader() {
    with_deaf_leader(
        async |client| _ = add_member(client, 4, true).await.unwrap(),
        async |_, _, call, start_other| {
            assert!(!call.is_finished(), "the follower has changed its voters before the leader");
            start_other();
            call.await.unwrap();
        },
    );
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_follower_waits_for_the_disk_of_the_leader() {
    run_seeds(4, |_| {
        with_cluster(plan(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client::at(cluster, followers[0].number);
            sleep(ms(2000)).await;
            // A sync takes at least half of this time. Other writes stay fast, so only the sync can delay the receipt.
            leader.drive.0.with(|it| it.sync_time = ms(60));
            let begin = now();
            put_key(client).await;
            assert!(now() - begin >= ms(30), "the leader has vouched before its sync");
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_and_a_follower_of_five_answer_nothing() {
    run_seeds(4, |_| {
        with_cluster(plan(5), async |cluster| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client::at(cluster, followers[0].number);
            grant(client, 1, 600).await;
            sleep(ms(1000)).await;
            let others: Vec<_> = followers[1..].iter().map(|it| it.number).collect();
            split(&[leader.number, followers[0].number], &others, async {
                let [writer, reader] = &mut [client.clone(), client.clone()];
                let answers = tokio::join!(renew(client, 1), reader.read("key", ""));
                assert!(matches!(answers, (Err(_), Err(_))), "{answers:?}");
                write(writer).await.unwrap_err();
            })
            .await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_learner_does_not_count_itself() {
    run_seeds(4, |_| {
        with_cluster(plan(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let (learner, _) = start_learner(cluster).await;
            let mut client = Client::at(cluster, followers[0].number);
            sleep(ms(1000)).await;
            let call = spawn_local(async move { put(&mut client, "key", 0).await });
            cut(&[leader.number], &[1, 2, 3], async {
                sleep(ms(300)).await;
                assert_eq!(read_locally(cluster, learner).await.unwrap().count, 0);
            })
            .await;
            call.await.unwrap().unwrap();
        });
    });
}

/// The check of all receipts fails this script if the new leader vouches for the old leader's entry.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_new_leader_vouches_for_no_entry_of_an_older_term() {
    run_seeds(4, |_| {
        with_cluster(plan(5), async |cluster| {
            let (old, _) = roles(cluster);
            let client =
                |host: &Host| Client { patience: ms(300), ..Client::at(cluster, host.number) };
            cut(&[1, 2, 3, 4, 5], &[old.number], async {
                put(&mut client(old), "old", 0).await.unwrap_err()
            })
            .await;
            let _held = old.take_down();
            within(ms(20_000), "to elect a leader", ELECTED.notified()).await;
            let (leader, mut followers) = roles(cluster);
            followers.retain(|it| it.number != old.number);
            cut(&[followers[1].number, followers[2].number], &[leader.number], async {
                sleep(ms(300)).await;
                put(&mut client(followers[0]), "new", 0).await.unwrap_err();
            })
            .await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn reads_outlive_a_proposer_while_the_third_voter_takes_no_entries() {
    run_seeds(1, |_| {
        let large = Plan {
            value_bytes_max: 1 << 20,
            segment_bytes: 8 << 20,
            memory_mib_max: 400,
            catch_up_bytes: 2 << 20,
            checks_all_receipts: false,
            ..plan(3)
        };
        with_cluster(large, async |cluster| {
            let (leader, followers) = roles(cluster);
            // A member whose database hangs answers heartbeats, but drops appends once its log is large.
            hang(followers[1], Area::State, ms(120_000));
            flood(cluster, leader, 20, 4, true).await;
            await_words(leader.number, "a member prevents early commits").await;
            hang(followers[0], Area::Log, ms(1000));
            let mut proposer =
                Client { patience: ms(300), ..Client::at(cluster, followers[0].number) };
            put(&mut proposer, "early", 0).await.unwrap_err();
            let _held = followers[0].take_down();
            assert!(!exists(&mut Client::at(cluster, leader.number), "early").await);
        });
    });
}
