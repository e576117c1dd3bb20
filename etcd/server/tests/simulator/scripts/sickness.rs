//! A member with a slow, hung or full disk reports that and comes back. A leader steps aside only if it cannot go on.

use super::calls::{
    add_member, assert_refused, exists, grant, lease, must_succeed, put, renew, status, write,
};
use super::damage::{self, flip};
use super::failover::{during_failure, under_load};
use super::memory::flood;
use super::quorum::read_locally;
use super::{assert_of_runs, await_words, roles, run_on_three, run_seeds};
use crate::clients::keys::plain_put;
use crate::cluster::events::{ELECTED, await_incident};
use crate::cluster::{Client, Cluster, Host, http, until, within};
use crate::machine::counts::Counted;
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network, one_in, one_of, up_to};
use crate::plan::Plan;
use crate::reach::Seen;
use crate::runner::variable;
use crate::scenario::operator::{self, await_health, await_service, move_leader};
use crate::scenario::outages::hang;
use crate::scenario::{with_cluster, with_judges};
use crate::timeline::has_told;
use futures_util::future::join_all;
use raftwire_etcd::messages::{
    HealthCheckResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest,
    ServingStatus,
};
use raftwire_etcd::world::Incident;
use raftwire_mvcc::messages::{DeleteRangeRequest, RangeRequest, WatchResponse};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SEEDS: u64 = 3;
/// Within this time, a member must act on a sickness.
const GOAL: Duration = ms(3000);
const OFTEN: &str = "--backend-batch-interval=100ms";

fn delay_syncs(hosts: &[&Host], delay: Duration) {
    hosts.iter().for_each(|host| host.drive.0.with(|it| it.sync_delay = delay));
}

fn plan_for_floods() -> Plan {
    Plan {
        value_bytes_max: 1 << 20,
        segment_bytes: 8 << 20,
        window_bytes: 8 << 20,
        memory_mib_max: 400,
        ..Plan::quiet(3)
    }
}

/// Returns whether a probe succeeds within half a second.
async fn passes(host: &Host, probe: &str) -> bool {
    passes_within(host, probe, ms(500)).await
}

async fn passes_within(host: &Host, probe: &str, limit: Duration) -> bool {
    let answer = timeout(limit, http::exchange(host.number, "GET", probe)).await;
    answer.is_ok_and(|it| it.unwrap().contains(" 200 OK"))
}

async fn has_metric(host: &Host, line: &str) -> bool {
    http::exchange(host.number, "GET", "/metrics").await.is_ok_and(|text| text.contains(line))
}

async fn has_cause(host: &Host, cause: &str) -> bool {
    let value = u8::from(cause != "none");
    has_metric(host, &format!("raftwire_member_sick{{cause=\"{cause}\"}} {value}")).await
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_slow_leader_reports_its_disk_and_no_call_fails() {
    run_seeds(SEEDS, |case| {
        let plan =
            Plan { sync_time: ms(1) / 10, ..Plan::quiet(if case.seed % 3 == 1 { 5 } else { 3 }) };
        with_judges(Plan { segment_bytes: 4 << 20, ..plan }, async |cluster| {
            let (all, (leader, _)) = (cluster.hosts(), roles(cluster));
            let effect = under_load(cluster, &all, async {
                delay_syncs(&[leader], ms(one_of(&[80, 300, 300])));
                until(GOAL, "to be slow", async || has_cause(leader, "slow_log").await).await;
                // The probe's read waits for one sync before it leaves, and for up to two until its entries are stored.
                assert!(passes_within(leader, "/readyz", ms(1000)).await);
                delay_syncs(&[leader], Duration::ZERO);
                until(GOAL, "to be well", async || has_cause(leader, "none").await).await;
            });
            assert_eq!(Box::pin(effect).await.new_terms, 0);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_with_slow_syncs_applies_many_slow_requests_in_each_sync() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let leader = roles(cluster).0;
            let client = || Client { patience: ms(30_000), ..Client::at(cluster, leader.number) };
            delay_syncs(&[leader], ms(300));
            // A new write arrives during each sync, so one sync follows the other.
            let writes = join_all((0..100).map(async |number| {
                sleep(ms(100 * number)).await;
                put(&mut client(), "steady", 0).await.unwrap();
            }));
            let deletions = async {
                sleep(ms(1000)).await;
                let (begin, key, range_end) = (now(), "none".into(), "nothing".into());
                let range = DeleteRangeRequest { key, range_end, ..Default::default() };
                join_all((0..40).map(async |_| {
                    must_succeed(&mut client(), "KV/DeleteRange", range.clone()).await
                }))
                .await;
                assert!(now() - begin < ms(2000), "{:?}", now() - begin);
            };
            tokio::join!(writes, deletions);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_renewal_waits_for_at_most_one_slow_sync_of_the_leader() {
    run_seeds(6, |case| {
        with_cluster(Plan::quiet(if case.seed % 2 == 1 { 5 } else { 3 }), async |cluster| {
            let (leader, followers) = roles(cluster);
            let sync = ms([700, 950, 1180][usize::try_from(case.seed % 3).unwrap()]);
            let renewer = &mut Client::at(cluster, followers[0].number);
            grant(renewer, 1, 5).await;
            // The first renewal that a follower forwards may wait for several syncs of the leader.
            // So the test renews once before it slows down the leader's disk.
            renew(renewer, 1).await.unwrap();
            delay_syncs(&[leader], sync);
            // A new write arrives during each sync.
            let late_write = async |number: u64| {
                sleep(ms(300 * number)).await;
                let writer = Client::at(cluster, leader.number);
                write(&mut Client { patience: ms(7000), ..writer }).await.unwrap();
            };
            let renewals = async {
                let end = now() + ms(15_000);
                while now() < end {
                    let renewed = within(sync + ms(200), "to renew", renew(renewer, 1)).await;
                    assert_eq!(renewed.unwrap(), 5);
                    sleep(up_to(ms(400))).await;
                }
            };
            tokio::join!(join_all((0..50).map(late_write)), renewals);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_hears_its_followers_between_two_slow_syncs() {
    run_seeds(SEEDS, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, _) = roles(cluster);
            delay_syncs(&[leader], ms(300));
            // A new write arrives during each sync, so raft's thread is never idle.
            let timed_write = async |number: u64| {
                sleep(ms(100 * number)).await;
                let begin = now();
                write(&mut Client::at(cluster, leader.number)).await.unwrap();
                now() - begin
            };
            let waits = join_all((0..12).map(timed_write)).await;
            assert!(waits[0] < ms(750), "{waits:?}");
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_read_ends_although_each_confirmation_is_late() {
    run_seeds(1, |_| {
        with_cluster(Plan::quiet(5), async |cluster| {
            let all = cluster.hosts();
            all.iter()
                .for_each(|host| _ = network::with(|it| it.delays.insert(host.number, ms(300))));
            sleep(ms(2000)).await;
            let host = roles(cluster).1[0].number;
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, host) };
            for _ in 0..5 {
                assert!(!exists(client, "none").await);
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_whose_database_hangs_loses_no_lease() {
    run_seeds(SEEDS, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let [old, other] = &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
            grant(other, 1, 3).await;
            let keep_alive = async {
                for _ in 0..24 {
                    assert_eq!(renew(other, 1).await.unwrap(), 3);
                    sleep(ms(500)).await;
                }
            };
            let fault = async {
                hang(leader, Area::State, ms(10_000));
                put(old, "leased", 1).await.unwrap();
                // The member still applies entries, so its clients stay.
                sleep(ms(9000)).await;
                write(old).await.unwrap();
                assert!(!passes(leader, "/readyz").await && !passes(leader, "/livez").await);
            };
            tokio::join!(Box::pin(keep_alive), Box::pin(fault));
            assert!(exists(old, "leased").await && passes(leader, "/livez").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_is_ready_while_its_database_is_slow_and_reads_succeed() {
    run_on_three(2, "", async |cluster, _| {
        let host = roles(cluster).1[0];
        hang(host, Area::State, ms(5000));
        write(&mut Client::at(cluster, host.number)).await.unwrap();
        sleep(GOAL).await;
        assert!(has_cause(host, "hung_database").await);
        assert!(passes(host, "/readyz").await && passes(host, "/health").await);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_that_cannot_apply_entries_hands_over_and_lets_its_writes_wait() {
    run_seeds(1, |_| {
        with_cluster(plan_for_floods(), async |cluster| {
            let (leader, followers) = roles(cluster);
            hang(leader, Area::State, ms(12_000));
            tokio::join!(flood(cluster, followers[0], 9, 8, true), sleep(ms(6000)));
            assert_eq!(roles(cluster).0.number, leader.number, "a handover prolongs all leases");
            sleep(GOAL).await;
            assert!(!passes(leader, "/readyz").await && roles(cluster).0.number != leader.number);
            let client = &mut patient_client(cluster, leader).await;
            call_without_disk(client).await;
            write(client).await.unwrap();
            await_health(cluster).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_stuck_leader_accepts_a_stalled_successor_only_after_30_s() {
    run_seeds(1, |_| {
        with_cluster(plan_for_floods(), async |cluster| {
            let (leader, followers) = roles(cluster);
            hang(leader, Area::State, ms(40_000));
            let stall_followers = async {
                for _ in 0..4 {
                    assert_eq!(roles(cluster).0.number, leader.number);
                    followers.iter().for_each(|host| hang(host, Area::State, ms(2500)));
                    write(&mut Client::at(cluster, followers[0].number)).await.unwrap();
                    sleep(ms(8500)).await;
                }
            };
            tokio::join!(flood(cluster, followers[0], 9, 8, true), stall_followers);
            assert_ne!(roles(cluster).0.number, leader.number);
        });
    });
}

/// Returns a client that outwaits the member's timeout. It requires a leader, as etcd's client does for its leases.
async fn patient_client(cluster: &'static Cluster, host: &Host) -> Client {
    let mut client = Client { patience: ms(9000), ..Client::at(cluster, host.number) };
    client.connection = Some(client.connect().await.unwrap().requiring_leader());
    client
}

/// Makes the calls that etcd answers from its memory.
async fn call_without_disk(client: &mut Client) {
    let calls = async {
        let range = RangeRequest { key: "none".into(), serializable: true, ..Default::default() };
        must_succeed(client, "KV/Range", range).await;
        for method in ["Lease/LeaseLeases", "Cluster/MemberList", "Maintenance/Status"] {
            must_succeed(client, method, ()).await;
        }
        client.connect().await.unwrap().watch_key("none").await;
        let health = client.call::<HealthCheckResponse>("grpc.health.v1.Health/Check", &()).await;
        assert_eq!(health.unwrap().status(), ServingStatus::Serving);
    };
    within(ms(500), "for calls that need no disk", Box::pin(calls)).await;
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_follower_whose_log_hangs_renews_leases_and_keeps_its_streams() {
    run_seeds(2, |case| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            network::with(|it| it.delays.insert(leader.number, ms(case.seed % 2 * 40)));
            let client = &mut patient_client(cluster, followers[0]).await;
            under_load(cluster, &followers, sleep(GOAL)).await;
            grant(client, 1, 3).await;
            put(client, "leased", 1).await.unwrap();
            let connection = client.connect().await.unwrap();
            let mut watch = connection.watch_key("later").await;
            let (renewals, responses) = connection.begin("Lease/LeaseKeepAlive");
            renewals.send(&LeaseKeepAliveRequest { id: 1 });
            let mut responses = responses.await.unwrap();

            hang(followers[0], Area::Log, ms(15_000));
            put(&mut Client::at(cluster, leader.number), "later", 0).await.unwrap();
            let end = now() + ms(17_000);
            while now() < end {
                let renewed =
                    within(ms(500), "to renew", responses.next::<LeaseKeepAliveResponse>());
                assert_eq!(renewed.await.unwrap().unwrap().ttl, 3);
                renewals.send(&LeaseKeepAliveRequest { id: 1 });
                assert_eq!(renew(client, 1).await.unwrap(), 3);
                assert_eq!(within(ms(250), "for the keys", lease(client, 1)).await.keys.len(), 1);
                sleep(ms(500)).await;
                // The list of leases waits for a read, unless the member knows that its log hangs.
                if now() < end - ms(2500) {
                    call_without_disk(client).await;
                }
            }
            assert!(exists(client, "leased").await);
            assert_eq!(watch.next::<WatchResponse>().await.unwrap().unwrap().events.len(), 1);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_stall_that_is_shorter_than_the_timeout_fails_no_call() {
    run_seeds(6, |case| {
        with_cluster(Plan::quiet(if case.seed % 3 == 2 { 1 } else { 3 }), async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = if case.seed % 3 == 0 { followers[0] } else { leader };
            let client = patient_client(cluster, host).await;
            hang(host, Area::Log, ms(if case.seed % 6 < 3 { 4000 } else { 6300 }));
            let call = async |number| {
                sleep(ms(100) * number).await;
                let [writer, reader] = &mut [client.clone(), client.clone()];
                let (written, read) = tokio::join!(write(writer), reader.revision());
                written.and(read).unwrap();
            };
            join_all((0..70).map(call)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_whose_log_hangs_is_not_ready_but_serves_what_needs_no_disk() {
    run_seeds(SEEDS, |case| {
        let plan =
            Plan::quiet(if case.seed % 3 == 2 { 1 } else { 3 }).with_flags("--enable-v2=true");
        with_cluster(Plan { has_v2: true, has_old_version: true, ..plan }, async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = if case.seed % 3 == 0 { followers[0] } else { leader };
            let client = &mut patient_client(cluster, host).await;
            until(ms(20_000), "for the v2 API", async || passes(host, "/v2/keys").await).await;
            sleep(up_to(ms(1000))).await;
            hang(host, Area::Log, ms(9000));
            let (writer, reader, begin) = (&mut client.clone(), &mut client.clone(), now());
            let probes = async {
                sleep(GOAL).await;
                assert!(!passes(host, "/readyz").await && passes(host, "/livez").await);
                assert!(has_cause(host, "hung_log").await && passes(host, "/v2/keys").await);
                assert_eq!(status(cluster, host).await.leader == 0, case.seed % 3 == 1);
                assert_eq!(has_metric(host, "is_leader 1").await, followers.is_empty());
                call_without_disk(client).await;
                for method in ["Maintenance/HashKV", "Maintenance/Hash"] {
                    must_succeed(client, method, ()).await;
                }
                let backup =
                    client.connect().await.unwrap().stream("Maintenance/Snapshot", &()).await;
                backup.unwrap().next::<()>().await.unwrap();
            };
            let writes = async {
                assert_refused(write(writer).await, "timed out");
                assert!((ms(6900)..ms(7200)).contains(&(now() - begin)));
                write(writer).await.unwrap();
            };
            let read = async {
                sleep(ms(1000)).await;
                reader.revision().await.unwrap();
            };
            tokio::join!(Box::pin(writes), Box::pin(read), Box::pin(probes));
            until(ms(1000), "to be ready", async || passes(host, "/readyz").await).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_that_stops_or_is_damaged_passes_over_a_sick_voter() {
    run_seeds(8, |case| {
        damage::run(3, "", async |cluster| {
            let (leader, followers) = roles(cluster);
            let term = status(cluster, leader).await.raft_term;
            hang(followers[0], Area::State, ms(30_000));
            write(&mut Client::at(cluster, leader.number)).await.unwrap();
            sleep(GOAL).await;
            tokio::join!(ELECTED.notified(), async {
                match case.seed % 2 {
                    0 => assert!(leader.stop(ms(10_000)).await),
                    _ => flip(leader),
                }
            });
            assert_eq!(roles(cluster).0.number, followers[1].number);
            assert_eq!(status(cluster, followers[1]).await.raft_term, term + 1);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn calls_wait_for_a_hung_log_if_no_other_member_can_serve_them() {
    run_seeds(SEEDS, |case| {
        with_cluster(Plan::quiet(u8::try_from(1 + case.seed % 3).unwrap()), async |cluster| {
            let (leader, followers) = roles(cluster);
            let _held = followers.get(1).map(|it| it.take_down());
            hang(leader, Area::Log, ms(4000));
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, leader.number) };
            let (written, ()) = tokio::join!(write(client), async {
                sleep(GOAL).await;
                assert!(!passes(leader, "/readyz").await);
            });
            written.unwrap();
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_without_a_leader_serves_what_needs_none() {
    run_seeds(1, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let _held = [leader, followers[0]].map(|it| it.take_down());
            sleep(GOAL).await;
            call_without_disk(&mut Client::at(cluster, followers[1].number)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_write_that_has_timed_out_during_a_stall_is_not_proposed_after_it() {
    run_seeds(2, |case| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = if case.seed % 2 == 0 { leader } else { followers[0] };
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, host.number) };
            hang(host, Area::Log, ms(9000));
            // The member notices the stall only when it writes.
            let _ = write(&mut Client { patience: ms(500), ..client.clone() }).await;
            put(client, "timed out", 0).await.unwrap_err();
            put(client, "waiting", 0).await.unwrap();
            assert!(!exists(client, "timed out").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_only_voter_commits_in_a_short_break_between_two_stalls() {
    run_seeds(SEEDS, |_| {
        with_cluster(Plan::quiet(1), async |cluster| {
            let (host, _) = roles(cluster);
            let client = &mut Client { patience: ms(9000), ..Client::at(cluster, host.number) };
            let stalls = async {
                hang(host, Area::Log, ms(5000));
                sleep(ms(5040)).await;
                hang(host, Area::Log, ms(5000));
            };
            let writes = async {
                // The member notices the stall only when it writes.
                write(&mut Client { patience: ms(500), ..client.clone() }).await.unwrap_err();
                put(client, "waiting", 0).await.unwrap();
            };
            tokio::join!(stalls, writes);
        });
    });
}

/// Fills an area of the disk, and writes at `writer` until the member waits for room.
async fn fill(cluster: &'static Cluster, host: &Host, area: Area, writer: &Host) {
    host.drive.0.with(|it| it.full = Some(area));
    let mut client = Client::at(cluster, writer.number);
    let is_full = async || {
        // A leader loses the put that fills its log.
        if let Err(error) = put(&mut client, &format!("{:9000}", cluster.unique()), 0).await {
            assert!(error.message().ends_with("previous leader failure"), "{error}");
        }
        probe_has(host, "/metrics", "cause=\"full_disk\"} 1").await
    };
    until(ms(20_000), "for a full disk", is_full).await;
    await_incident(host.number, Incident::AwaitsRoom).await;
    let refused = http::exchange(host.number, "GET", "/version").await.unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
}

/// A stopped member answers only on this port.
const PROBES: &str = "--listen-metrics-urls=http://127.0.0.1:2381";

async fn probe_has(host: &Host, path: &str, text: &str) -> bool {
    http::exchange_at(host.number, 2381, "GET", path).await.is_ok_and(|it| it.contains(text))
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_with_a_full_disk_is_replaced_and_returns_when_there_is_room() {
    run_seeds(SEEDS, |_| {
        with_judges(Plan::quiet(3).with_flags(OFTEN).with_flags(PROBES), async |cluster| {
            let (leader, followers) = roles(cluster);
            let _no_restart = leader.hold();
            for area in [Area::Log, Area::State, Area::Names] {
                move_leader(cluster, leader.number).await.unwrap();
                let filled = Box::pin(fill(cluster, leader, area, followers[0]));
                let effect = Box::pin(during_failure(cluster, &followers, filled)).await;
                assert!(effect.slowest_request < ms(1700), "{effect:?}");
                sleep(ms(5000)).await;
                assert!(probe_has(leader, "/readyz", " 503 ").await);
                assert!(probe_has(leader, "/livez", " 200 ").await);
                leader.drive.0.with(|it| it.full = None);
                within(GOAL, "to come back", await_service(cluster, leader)).await;
            }
            await_words(leader.number, "The disk is full").await;
            await_words(leader.number, "starts again by itself").await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_forced_member_keeps_its_new_peers_after_a_full_disk_and_stops_on_a_signal() {
    run_seeds(1, |_| {
        with_cluster(
            Plan::quiet(1).with_flags("--force-new-cluster").with_flags(PROBES),
            async |cluster| {
                for _ in 0..2 {
                    Box::pin(operator::add(cluster)).await;
                }
                let hosts = cluster.hosts();
                let _no_restart = hosts[0].hold();
                Box::pin(fill(cluster, hosts[0], Area::Log, hosts[1])).await;
                hosts[0].drive.0.with(|it| it.full = None);
                await_health(cluster).await;
                assert_eq!(
                    operator::list(&mut Client::at(cluster, 1), true).await.unwrap().len(),
                    3
                );
                Box::pin(fill(cluster, hosts[0], Area::Log, hosts[1])).await;
                assert!(hosts[0].stop(ms(100)).await);
            },
        );
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn without_a_port_for_metrics_a_member_exits_if_its_disk_stays_full() {
    run_seeds(2, |case| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let (host, client) = (followers[0], &mut Client::at(cluster, leader.number));
            let _no_restart = host.hold();
            host.drive.0.with(|it| it.full = Some(Area::Log));
            until(ms(20_000), "for a full disk", async || {
                put(client, &format!("{:9000}", cluster.unique()), 0).await.unwrap();
                http::exchange(host.number, "GET", "/version").await.is_err()
            })
            .await;
            sleep(ms(12_000)).await;
            if case.seed % 2 == 0 {
                host.drive.0.with(|it| it.full = None);
                within(GOAL, "to come back", await_service(cluster, host)).await;
            } else {
                until(ms(8000), "to exit", async || host.process().is_none()).await;
                await_words(host.number, "waits only 16 s").await;
                await_words(host.number, "needs --listen-metrics-urls").await;
            }
        });
    });
}

/// `RAFTWIRE_MINUTES` is the simulated time. A run takes an hour at most.
#[test]
#[ignore = "it is slow without optimisation"]
fn jitter_and_slow_disks_cause_no_election() {
    let minutes = || variable("RAFTWIRE_MINUTES").unwrap_or(6);
    let runs = run_seeds(minutes().div_ceil(60), move |_| {
        // A new segment takes several syncs in a row. On these disks that alone can outlast the election timeout.
        with_cluster(Plan { segment_bytes: 4 << 20, ..Plan::quiet(3) }, async |cluster| {
            let write_on = async {
                let client = &mut Client { patience: ms(8000), ..Client::new(cluster) };
                loop {
                    client.command("KV/Put", &plain_put("key", "")).await.unwrap();
                    sleep(up_to(ms(1000))).await;
                }
            };
            let disturb = async {
                loop {
                    for host in cluster.hosts() {
                        network::with(|it| it.delays.insert(host.number, up_to(ms(60))));
                        delay_syncs(&[host], up_to(ms(if one_in(3) { 400 } else { 20 })));
                    }
                    sleep(up_to(ms(20_000))).await;
                }
            };
            tokio::select! {
                () = Box::pin(write_on) => {}
                () = disturb => {}
                () = sleep(ms(60_000 * minutes().min(60))) => {}
            }
        });
    });
    let has_one_leader = runs.iter().all(|it| it[Seen::Election.name()] == 1);
    assert_of_runs(has_one_leader, "there were further elections");
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_renewal_at_a_hung_leader_outlasts_the_request_timeout() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let leader = roles(cluster).0;
            let client = &mut Client { patience: ms(13_000), ..Client::at(cluster, leader.number) };
            grant(client, 1, 60).await;
            hang(leader, Area::Log, ms(10_000));
            // The member notices the stall only when it writes.
            let _ = write(&mut Client { patience: ms(1500), ..client.clone() }).await;
            assert_eq!(renew(client, 1).await.unwrap(), 60);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_new_member_waits_for_the_only_voter_while_its_log_hangs() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(1), async |cluster| {
            let host = roles(cluster).0;
            let client = &mut Client { patience: ms(500), ..Client::at(cluster, host.number) };
            add_member(client, 2, true).await.unwrap();
            hang(host, Area::Log, ms(30_000));
            // The member notices the stall only when it writes.
            write(client).await.unwrap_err();
            let learner = cluster.add_host(&[1, 2], "existing");
            await_words(learner.number, "a member does not answer").await;
            let serves = async || read_locally(cluster, learner).await.is_ok();
            until(ms(40_000), "for the learner to serve", serves).await;
            assert!(!has_told(learner.number, "no member of --initial-cluster answers"));
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_only_voter_answers_about_leases_while_its_log_hangs() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(1), async |cluster| {
            let host = roles(cluster).0;
            let client = &mut Client { patience: ms(500), ..Client::at(cluster, host.number) };
            grant(client, 1, 60).await;
            hang(host, Area::Log, ms(30_000));
            // The member notices the stall only when it writes.
            write(&mut Client { patience: ms(3000), ..client.clone() }).await.unwrap_err();
            // The hang outlasts several request timeouts.
            for _ in 0..10 {
                let request = LeaseTimeToLiveRequest { id: 1, keys: false };
                must_succeed(client, "Lease/LeaseTimeToLive", request).await;
                assert_eq!(renew(client, 1).await.unwrap(), 60);
                sleep(ms(2000)).await;
            }
        });
    });
}
