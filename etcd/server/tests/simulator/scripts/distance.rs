//! Early commits: the round trips that they save, and the guarantees for writes that the leader has not committed yet.

use super::calls::*;
use super::{roles, run_seeds};
use crate::cluster::{Client, Cluster, Host, within};
use crate::machine::drive::Area;
use crate::machine::ms;
use crate::machine::scheduler::now;
use crate::plan::Plan;
use crate::scenario::ending::start_alone;
use crate::scenario::outages::{cut, hang, split};
use crate::scenario::with_cluster;
use raftwire_consensus::EarlyCommit;
use raftwire_mvcc::messages::RangeRequest;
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

fn plan(members: u8) -> Plan {
    // Without check-quorum, a leader that gets no answers does not step down.
    let plan =
        Plan { early_commit: EarlyCommit::Always, checks_quorum: false, ..Plan::quiet(members) };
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
        leader.kill();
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
            hang(leader, Area::Log, ms(500));
            let begin = now();
            put_key(client).await;
            assert!(now() - begin >= ms(490), "the leader has vouched before its sync");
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
