//! Tests that failover is fast, that no election happens without a reason, and that no write is applied twice.

use super::calls::{status, write};
use super::{assert_of_runs, roles, run_on_three, run_seeds};
use crate::cluster::events::{ELECTED, installed_snapshots};
use crate::cluster::{Client, Cluster, Host, until, within};
use crate::machine::counts::Counted;
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network, one_in, one_of, up_to};
use crate::plan::Plan;
use crate::promise::Promise;
use crate::reach::Seen;
use crate::runner::variable;
use crate::scenario::operator::{await_health, move_leader};
use crate::scenario::outages::{cut, hang, keep_down, reject};
use crate::scenario::{with_cluster, with_judges};
use futures_util::future::join_all;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const SEEDS: u64 = 6;

/// The highest request latency and the number of new raft terms during a fault.
#[derive(Debug)]
pub(super) struct Effect {
    pub(super) slowest_request: Duration,
    pub(super) new_terms: u64,
}

/// Writes and reads at `hosts` during a fault. No request may fail.
pub(super) async fn under_load(
    cluster: &'static Cluster,
    hosts: &[&Host],
    fault: impl Future,
) -> Effect {
    load(cluster, hosts, 0, fault).await
}

/// Does the same while the leader fails. Each writer may lose the one write that it has sent to that leader.
pub(super) async fn during_failure(
    cluster: &'static Cluster,
    hosts: &[&Host],
    fault: impl Future,
) -> Effect {
    load(cluster, hosts, 1, fault).await
}

async fn load(
    cluster: &'static Cluster,
    hosts: &[&Host],
    lost_max: u32,
    fault: impl Future,
) -> Effect {
    let term = status(cluster, hosts[0]).await.raft_term;
    let (slowest, is_over) = (Cell::new(Duration::ZERO), Cell::new(false));
    let ask = async |host: u8, is_writer: bool| {
        let (mut client, mut lost) = (Client::at(cluster, host), 0);
        while !is_over.get() {
            let begin = now();
            let answer = if is_writer {
                write(&mut client).await
            } else {
                client.read("none", "").await.map(drop)
            };
            if let Err(error) = answer {
                lost += 1;
                let is_lost = is_writer && error.message().ends_with("previous leader failure");
                assert!(is_lost && lost <= lost_max, "a request has failed: {error}");
            }
            slowest.set(slowest.get().max(now() - begin));
            sleep(up_to(ms(10))).await;
        }
    };
    let clients = hosts.iter().flat_map(|host| [ask(host.number, true), ask(host.number, false)]);
    tokio::join!(join_all(clients), async {
        sleep(ms(100) + up_to(ms(100))).await;
        fault.await;
        is_over.set(true);
    });
    Effect {
        slowest_request: slowest.get(),
        new_terms: status(cluster, hosts[0]).await.raft_term - term,
    }
}

/// Runs a script with the hosts of the leader and of its two followers. Checks all responses and files.
fn run(
    script: impl AsyncFnOnce(&'static Cluster, &'static Host, Vec<&'static Host>) + Send + 'static,
) {
    run_seeds(SEEDS, |_| {
        with_judges(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            script(cluster, leader, followers).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn one_election_replaces_a_killed_leader() {
    let runs = run_seeds(2 * SEEDS, |_| {
        let plan = Plan { has_proxies: one_in(2), ..Plan::quiet(one_of(&[3, 3, 5])) };
        with_judges(plan, async |cluster| {
            let (leader, followers) = roles(cluster);
            let effect =
                under_load(cluster, &followers, keep_down(leader, Host::kill, ms(2000))).await;
            assert!(effect.new_terms == 1 && effect.slowest_request < ms(1700), "{effect:?}");
        });
    });
    let is_checked = runs.iter().all(|counts| counts.contains_key(Promise::OnDisk.name()));
    assert_of_runs(is_checked, "a run has compared no message with the disk");
}

#[test]
#[ignore = "it is slow without optimisation"]
fn one_election_replaces_a_silent_leader_after_14_ticks() {
    run_seeds(2 * SEEDS, |_| {
        with_judges(Plan::quiet(one_of(&[3, 3, 5])), async |cluster| {
            let (leader, followers) = roles(cluster);
            let pause = async {
                leader.process().unwrap().pause(ms(3000));
                sleep(ms(100)).await;
            };
            let effect = under_load(cluster, &followers, pause).await;
            assert!(
                effect.new_terms == 1 && (ms(1200)..ms(1700)).contains(&effect.slowest_request),
                "{effect:?}"
            );
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_whose_log_hangs_is_replaced() {
    run(async |cluster, leader, followers| {
        hang(leader, Area::Log, ms(12_000));
        let mut client = Client { patience: ms(11_000), ..Client::at(cluster, leader.number) };
        let (written, effect) =
            tokio::join!(write(&mut client), during_failure(cluster, &followers, sleep(ms(100))));
        assert_eq!(written.unwrap_err().message(), "etcdserver: request timed out");
        assert!(effect.new_terms == 1 && effect.slowest_request < ms(1700), "{effect:?}");
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_does_not_hand_over_to_a_silent_member() {
    run(async |cluster, leader, followers| {
        followers[0].process().unwrap().pause(ms(3000));
        // Without a write, the leader notices the silence only at its next check of the quorum.
        under_load(cluster, &[leader], sleep(ms(300))).await;
        tokio::join!(within(ms(250), "to hand over", ELECTED.notified()), leader.stop(ms(10_000)));
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_handover_that_is_given_up_fails_no_request() {
    run(async |cluster, leader, followers| {
        let _held = followers[0].take_down();
        let handover = async {
            tokio::task::spawn_local(move_leader(cluster, followers[0].number));
            sleep(ms(500)).await;
        };
        let effect = under_load(cluster, &[leader, followers[1]], handover).await;
        assert!(
            effect.new_terms == 0 && (ms(800)..ms(1300)).contains(&effect.slowest_request),
            "{effect:?}"
        );
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_write_that_has_waited_out_a_cut_is_not_lost_on_a_dead_stream() {
    run(async |cluster, leader, followers| {
        let (alone, others) = ([followers[0].number], [leader.number, followers[1].number]);
        let knows_leader = async || status(cluster, followers[0]).await.leader != 0;
        let fault = cut(&alone, &others, async {
            cut(&others, &alone, sleep(ms(3000))).await;
            until(ms(2000), "for the leader", knows_leader).await;
            sleep(ms(50)).await;
            reject(alone[0], &others, async {}).await;
        });
        tokio::join!(fault, async {
            sleep(ms(2500)).await;
            assert!(!knows_leader().await);
            write(&mut Client { patience: ms(9000), ..Client::at(cluster, alone[0]) })
                .await
                .unwrap();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_firewall_that_rejects_one_follower_causes_no_election() {
    run_seeds(SEEDS, |case| {
        let plan = Plan::quiet(3).with_flags(&format!("--pre-vote={}", case.seed % 3 > 0));
        with_judges(Plan { checks_quorum: case.seed % 3 != 1, ..plan }, async |cluster| {
            let (leader, followers) = roles(cluster);
            let before = status(cluster, leader).await;
            for follower in followers.repeat(3) {
                reject(follower.number, &[leader.number], sleep(ms(200) + up_to(ms(300)))).await;
                for pause in [0, 1000] {
                    sleep(ms(pause)).await;
                    let after = status(cluster, follower).await;
                    assert_eq!((after.leader, after.raft_term), (before.leader, before.raft_term));
                }
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_without_a_quorum_admits_that_it_has_no_leader() {
    run_on_three(SEEDS, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let _held = [leader, followers[0]].map(Host::take_down);
        sleep(ms(2000)).await;
        assert_eq!(status(cluster, followers[1]).await.leader, 0);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_proposal_that_reaches_an_old_leader_late_does_not_run_twice() {
    run(async |cluster, leader, followers| {
        // The broken link delays the proposal to the old leader. Meanwhile the follower sends it again, to the new leader.
        let (near, far) = ([followers[0].number], [leader.number]);
        let delay = cut(&near, &far, async {
            sleep(ms(100)).await;
            move_leader(cluster, followers[1].number).await.unwrap();
            sleep(ms(100)).await;
        });
        let mut client = Client::at(cluster, near[0]);
        let answer = within(ms(200), "to answer during the cut", write(&mut client));
        tokio::join!(delay, answer).1.unwrap();
        sleep(ms(500)).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_write_that_returns_within_a_snapshot_does_not_run_twice() {
    run_seeds(SEEDS, |_| {
        let plan = Plan::quiet(3).with_flags("--snapshot-count=10 --snapshot-catchup-entries=5");
        with_judges(plan, async |cluster| {
            let (leader, followers) = roles(cluster);
            let (deaf, others) = ([followers[0].number], [leader.number, followers[1].number]);
            let fall_behind = cut(&others, &deaf, async {
                under_load(cluster, &[leader], sleep(ms(300))).await;
                move_leader(cluster, others[1]).await.unwrap();
                under_load(cluster, &[leader], sleep(ms(2000))).await;
                network::with(|it| it.reset_with(deaf[0], &others));
            });
            let mut client = Client { patience: ms(8000), ..Client::at(cluster, deaf[0]) };
            let ((), written) = tokio::join!(fall_behind, write(&mut client));
            let error = written.expect_err("the member cannot know the outcome");
            assert!(error.message().contains("timed out"), "{error}");
            until(ms(5000), "for a snapshot", async || installed_snapshots(deaf[0]) > 0).await;
        });
    });
}

/// Every 4 s, changes the delays of all links, and stalls a member. That is the leader most of the time.
async fn stall_members(cluster: &'static Cluster, seed: u64, minutes: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    for _ in 0..minutes * 15 {
        for host in cluster.hosts() {
            network::with(|it| it.delays.insert(host.number, ms(random.u64(20..=80))));
        }
        // A stall of less than 0.7 s causes no election. Each further 0.2 s makes a stall half as likely.
        let stall = ms(700) + ms(200).mul_f64(-(1.0 - random.f64()).log2());
        let host = if random.u8(..4) == 0 { cluster.any_host() } else { roles(cluster).0 };
        host.process().unwrap().pause(stall);
        sleep(ms(4000)).await;
    }
    await_health(cluster).await;
}

/// `RAFTWIRE_MINUTES` is the simulated time for each kind of timeouts.
#[test]
#[ignore = "it is slow without optimisation"]
fn jitter_and_stalls_cause_no_more_elections_than_random_timeouts_do() {
    // A follower remembers a stall for an hour, so longer runs would show nothing new.
    fn pairs_and_minutes() -> (u64, u64) {
        let minutes = variable("RAFTWIRE_MINUTES").unwrap_or(20);
        let pairs = minutes.div_ceil(60).max(4);
        (pairs, minutes.div_ceil(pairs))
    }
    let runs = run_seeds(2 * pairs_and_minutes().0, |case| {
        let (pair, has_random_timeouts) = (case.seed / 2, case.seed % 2 == 1);
        let plan = Plan { has_random_timeouts, ..Plan::quiet(if pair % 4 == 3 { 5 } else { 3 }) };
        with_cluster(plan, async |cluster| {
            stall_members(cluster, pair, pairs_and_minutes().1).await
        });
    });
    let [fixed, random]: [u64; 2] = [0, 1].map(|kind| {
        runs.iter().skip(kind).step_by(2).map(|it| it[Seen::Election.name()] - 1).sum()
    });
    println!("{fixed} elections with fixed timeouts, {random} with random ones");
    assert_of_runs(random > 0, "the stalls have caused no election");
    assert_of_runs(fixed <= random, "fixed timeouts cause more elections");
}
