//! Early commits: the round trips that they save, and the guarantees for writes that the leader has not committed yet.

use super::calls::*;
use super::memory::flood;
use super::quorum::{read_locally, start_learner};
use super::{await_words, roles, run_seeds};
use crate::clients::keys::plain_put;
use crate::cluster::events::{ELECTED, installed_snapshots};
use crate::cluster::{Client, Cluster, Host, until, within};
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network};
use crate::plan::Plan;
use crate::scenario::ending::start_alone;
use crate::scenario::operator::await_service;
use crate::scenario::outages::{cut, hang, split};
use crate::scenario::with_cluster;
use crate::timeline::{times_told, told_after};
use raftwire_consensus::EarlyCommit;
use raftwire_etcd::messages::HashKvRequest;
use raftwire_mvcc::messages::{PutResponse, RangeRequest, WatchResponse};
use std::assert_matches;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// Returns the mean time of a call, in milliseconds.
async fn mean_ms(mut call: impl AsyncFnMut()) -> f64 {
    let mut sum = 0.0;
    for _ in 0..60 {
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
    run_seeds(5, |case| {
        let (one, more, two) = (0.8..1.4, 1.2..1.75, 1.7..2.5);
        let (members, early_commit, etcd_host, expected) = match case.seed % 5 {
            0 => (3, EarlyCommit::Auto, None, [one.clone(), one.clone(), one]),
            1 => (5, EarlyCommit::Auto, None, [more.clone(), more, one]),
            2 => (3, EarlyCommit::Off, None, [two, one.clone(), one]),
            3 => (5, EarlyCommit::Off, None, [two, more, one]),
            _ => (5, EarlyCommit::Auto, Some(5), [two.clone(), two, one]),
        };
        let plan = Plan { latency: ms(20), early_commit, etcd_host, ..Plan::quiet(members) };
        with_cluster(plan, async |cluster| {
            let measured = round_trips(cluster).await;
            let is_expected = expected.iter().zip(measured).all(|(range, it)| range.contains(&it));
            assert!(is_expected, "a put, a read and a renewal take {measured:.2?} round trips");
            let hints = times_told(roles(cluster).1[0].number, "RAFTWIRE_EARLY_COMMIT=auto");
            assert_eq!(hints, usize::from(early_commit == EarlyCommit::Off));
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

#[test]
#[ignore = "it is slow without optimisation"]
fn repeated_probes_do_not_fill_the_slow_link_to_a_follower() {
    run_seeds(2, |_| {
        // The small window limits each connection to less than 1 MB/s.
        let (latency, window_bytes, value_bytes_max) = (ms(20), 16 << 10, 1 << 19);
        with_cluster(
            Plan { latency, window_bytes, value_bytes_max, ..Plan::quiet(3) },
            async |cluster| {
                let (leader, followers) = roles(cluster);
                let [near, far] =
                    &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
                let held = followers[0].take_down();
                let value: Vec<_> = (0..value_bytes_max).map(|_| fastrand::u8(..)).collect();
                must_succeed(near, "KV/Put", plain_put("large", value)).await;
                drop(held);
                within(ms(4000), "to catch up", await_service(cluster, followers[0])).await;
                for _ in 0..10 {
                    within(
                        ms(500),
                        "to write",
                        must_succeed(far, "KV/Put", plain_put("small", "")),
                    )
                    .await;
                }
            },
        );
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
                let late_renewal = async {
                    sleep(ms(1050)).await;
                    renew(client, 1).await
                };
                let answers = tokio::join!(late_renewal, reader.read("key", ""));
                assert_matches!(answers, (Err(_), Err(_)));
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
        // The second cut must begin before the new leader commits, even if this script wakes up late.
        with_cluster(Plan { latency: ms(20), ..plan(5) }, async |cluster| {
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
            hang(followers[0], Area::Log, ms(1000));
            let mut proposer =
                Client { patience: ms(300), ..Client::at(cluster, followers[0].number) };
            put(&mut proposer, "early", 0).await.unwrap_err();
            let _held = followers[0].take_down();
            assert!(!exists(&mut Client::at(cluster, leader.number), "early").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn no_read_and_no_renewal_waits_for_a_backlog() {
    run_seeds(2, |case| {
        let early_commit = if case.seed % 2 == 0 { EarlyCommit::Auto } else { EarlyCommit::Off };
        // The small window limits each connection to less than 1 MB/s.
        let (latency, window_bytes, value_bytes_max) = (ms(20), 16 << 10, 1 << 19);
        let plan = Plan { early_commit, latency, window_bytes, value_bytes_max, ..Plan::quiet(3) };
        with_cluster(plan, async |cluster| {
            let (leader, followers) = roles(cluster);
            let [near, far] = &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
            grant(far, 1, 600).await;
            sleep(ms(2000)).await;
            let send = |host: &Host, bytes| {
                let mut client = Client::at(cluster, host.number);
                let put =
                    plain_put("key", (0..bytes).map(|_| fastrand::u8(..)).collect::<Vec<_>>());
                spawn_local(async move { client.command("KV/Put", &put).await });
            };
            (0..6).for_each(|_| send(leader, value_bytes_max));
            sleep(ms(1500)).await;
            send(followers[0], 1);
            sleep(ms(300)).await;
            within(ms(500), "to read", exists(near, "none")).await;
            within(ms(500), "to renew", renew(far, 1)).await.unwrap();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_renewal_waits_for_no_quorum_however_far_that_is() {
    run_seeds(4, |case| {
        let members = if case.seed % 2 == 0 { 3 } else { 5 };
        let latency = ms(if case.seed % 4 < 2 { 20 } else { 65 });
        with_cluster(Plan { latency, ..Plan::quiet(members) }, async |cluster| {
            let (leader, followers) = roles(cluster);
            grant(&mut Client::at(cluster, leader.number), 1, 600).await;
            for (host, expected) in [(leader, -0.2..0.2), (followers[0], 0.8..1.4)] {
                let client = &mut Client::at(cluster, host.number);
                let local =
                    RangeRequest { key: "none".into(), serializable: true, ..Default::default() };
                let own = mean_ms(async || client.command("KV/Range", &local).await.unwrap()).await;
                let renewal =
                    mean_ms(async || assert_eq!(renew(client, 1).await.unwrap(), 600)).await;
                let round_trips = (renewal - own) / 2000.0 / latency.as_secs_f64();
                assert!(
                    expected.contains(&round_trips),
                    "a renewal takes {round_trips:.2} round trips"
                );
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_far_follower_renews_while_its_log_hangs() {
    run_seeds(1, |_| {
        with_cluster(Plan { latency: ms(20), ..Plan::quiet(3) }, async |cluster| {
            let (leader, followers) = roles(cluster);
            sleep(ms(2000)).await;
            hang(followers[0], Area::Log, ms(3000));
            grant(&mut Client::at(cluster, leader.number), 1, 600).await;
            let client = &mut Client::at(cluster, followers[0].number);
            assert_eq!(within(ms(700), "to renew", renew(client, 1)).await.unwrap(), 600);
        });
    });
}

/// Restarts a survivor. Returns the term and the index by which an operator chooses among the survivors.
async fn kept_end(host: &Host) -> Vec<u64> {
    const WORDS: &str = "the log ends at";
    let before = times_told(host.number, WORDS);
    host.lose_power();
    until(ms(20_000), "to restart", async || times_told(host.number, WORDS) > before).await;
    let line = told_after(host.number, WORDS).unwrap();
    line.split(' ').filter_map(|word| word.parse().ok()).collect()
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_chosen_survivor_has_a_write_that_a_lost_site_has_answered() {
    run_seeds(3, |case| {
        with_cluster(Plan { checks_quorum: true, ..plan(5) }, async |cluster| {
            let (leader, followers) = roles(cluster);
            let (neighbour, site) = (followers[0], &followers[1..]);
            let mut client = Client::at(cluster, site[0].number);
            sleep(ms(2000)).await;
            let is_deaf = case.seed % 3 > 0;
            network::with(|it| {
                it.cuts.extend(is_deaf.then_some((leader.number, neighbour.number)))
            });
            site.iter().for_each(|host| hang(host, Area::Log, ms(300)));
            let call = spawn_local(async move { put_key(&mut client).await });
            sleep(ms(150)).await;
            let numbers: Vec<_> = site.iter().map(|it| it.number).collect();
            let recover = async {
                call.await.unwrap();
                let _lost: Vec<_> = site.iter().map(|it| it.take_down()).collect();
                sleep(ms(3000)).await;
                let (mut chosen, mut other) = (neighbour, leader);
                // A neighbour that has heard the leader is as good as the leader.
                if is_deaf {
                    assert!(kept_end(leader).await > kept_end(neighbour).await);
                    (chosen, other) = (leader, neighbour);
                }
                let _stopped = other.take_down();
                chosen.kill();
                start_alone(cluster, chosen, chosen.drive.disk()).await;
                assert!(exists(&mut Client::at(cluster, chosen.number), "early").await);
            };
            cut(&numbers, &[leader.number, neighbour.number], recover).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_backup_warns_if_it_may_lack_an_answered_write() {
    with_deaf_leader(put_key, async |cluster, leader, _, _stays_down| {
        let connection = Client::at(cluster, leader.number).connect().await.unwrap();
        let mut parts = connection.stream("Maintenance/Snapshot", &()).await.unwrap();
        while parts.next::<()>().await.unwrap().is_some() {}
        await_words(leader.number, "this backup may lack writes").await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_leader_knows_the_revision_that_a_far_follower_has_answered() {
    run_seeds(2, |case| {
        let (usual, is_usual) = (Plan { latency: ms(2), ..Plan::quiet(3) }, case.seed % 2 == 0);
        with_cluster(if is_usual { usual } else { plan(3) }, async |cluster| {
            let (leader, followers) = roles(cluster);
            let [near, far] = &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
            network::with(|it| it.delays.extend(followers.iter().map(|it| (it.number, ms(100)))));
            sleep(ms(2000)).await;
            for _ in 0..20 {
                let put: PutResponse = far.call("KV/Put", &plain_put("key", "")).await.unwrap();
                let revision = put.header.unwrap().revision;
                if is_usual {
                    let mut watch = near.connect().await.unwrap().watch_key("key").await;
                    must_succeed(near, "KV/Put", plain_put("key", "")).await;
                    let next: WatchResponse = watch.next().await.unwrap().unwrap();
                    assert_eq!(
                        (next.header.unwrap().revision, next.events.len()),
                        (revision + 1, 1)
                    );
                }
                must_succeed(near, "Maintenance/HashKV", HashKvRequest { revision }).await;
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_far_follower_forwards_many_large_writes_in_one_round_trip() {
    run_seeds(2, |_| {
        let (latency, window_bytes, value_bytes_max) = (ms(70), 4 << 20, 100_000);
        let plan = Plan { latency, window_bytes, value_bytes_max, ..Plan::quiet(3) };
        with_cluster(plan, async |cluster| {
            let (follower, mut writes) = (roles(cluster).1[0].number, Vec::new());
            for _ in 0..40 {
                let mut client = Client::at(cluster, follower);
                writes.push(spawn_local(async move {
                    let put = plain_put("large", vec![7; value_bytes_max]);
                    within(ms(1500), "to write", must_succeed(&mut client, "KV/Put", put)).await;
                }));
                sleep(ms(20)).await;
            }
            for write in writes {
                write.await.unwrap();
            }
        });
    });
}

const LARGE_PUT_BYTES: usize = 300_000;

/// Returns a plan for three members whose links each carry about 1 MB/s.
fn slow_links() -> Plan {
    let (latency, window_bytes) = (ms(30), 64 << 10);
    Plan { latency, window_bytes, value_bytes_max: LARGE_PUT_BYTES, ..Plan::quiet(3) }
}

/// Starts `count` large puts at one member, and does not wait for their answers.
fn start_large_puts(cluster: &'static Cluster, host: u8, count: u32) {
    for _ in 0..count {
        let mut client = Client::at(cluster, host);
        let put = plain_put("large", vec![7; LARGE_PUT_BYTES]);
        spawn_local(async move { client.command("KV/Put", &put).await });
    }
}

/// Sends small puts one at a time until `span` has passed. Returns the highest latency.
async fn slowest_small_put(client: &mut Client, span: Duration) -> Duration {
    let (end, mut longest) = (now() + span, Duration::ZERO);
    while now() < end {
        let start = now();
        must_succeed(client, "KV/Put", plain_put("small", "")).await;
        longest = longest.max(now() - start);
    }
    longest
}

#[test]
#[ignore = "it is slow without optimisation"]
fn large_writes_that_have_waited_at_a_follower_do_not_hold_up_the_leaders_clients() {
    run_seeds(2, |_| {
        with_cluster(slow_links(), async |cluster| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, leader.number) };
            // Slow down the follower's link, so that the leader can replicate each write before the next one arrives.
            network::with(|it| it.delays.insert(followers[0].number, ms(30)));
            hang(followers[0], Area::Log, ms(900));
            must_succeed(client, "KV/Put", plain_put("small", "")).await;
            start_large_puts(cluster, followers[0].number, 20);
            let longest = slowest_small_put(client, ms(15_000)).await;
            assert!(longest < ms(1500), "a small write took {longest:?}");
            assert!(exists(client, "large").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn large_writes_that_are_lost_with_a_leader_do_not_hold_up_new_writes() {
    run_seeds(4, |_| {
        with_cluster(slow_links(), async |cluster| {
            let (leader, followers) = roles(cluster);
            let others = [followers[0].number, followers[1].number];
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, others[0]) };
            split(&[leader.number], &others, async {
                start_large_puts(cluster, others[0], 40);
                await_next_leader(client).await;
                let longest = slowest_small_put(client, ms(10_000)).await;
                assert!(longest < ms(3000), "a small write took {longest:?}");
                assert!(!exists(client, "large").await);
            })
            .await;
        });
    });
}
