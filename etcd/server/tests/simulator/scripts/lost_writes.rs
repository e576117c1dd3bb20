//! Tests that a write which is lost or given up neither returns later nor delays other writes.

use super::calls::{
    assert_refused, await_next_leader, exists, grant, must_fail, must_succeed, put, renew, revoke,
};
use super::{assert_of_runs, roles, run_on_three, run_seeds};
use crate::clients::keys::plain_put;
use crate::cluster::{Client, Cluster, Host, peer_url, within};
use crate::machine::counts::Counted;
use crate::machine::drive::Area;
use crate::machine::{ms, network};
use crate::plan::Plan;
use crate::reach::Seen;
use crate::scenario::operator::{await_health, move_leader};
use crate::scenario::outages::{hang, reject, split};
use crate::scenario::with_cluster;
use crate::timeline::Counts;
use futures_util::future::join_all;
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::DeleteRangeRequest;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

/// The time of a byte at 10 Mbit/s.
const SLOW_BYTE: Duration = Duration::from_nanos(800);

fn patient(cluster: &'static Cluster, host: &Host) -> Client {
    Client { patience: ms(20_000), ..Client::at(cluster, host.number) }
}

fn run_with_large_values(
    count: u64,
    script: impl AsyncFnOnce(&'static Cluster, u64) + Send + 'static,
) -> Vec<Counts> {
    run_seeds(count, move |case| {
        let plan = Plan {
            memory_mib_max: 256,
            value_bytes_max: 1_400_000,
            segment_bytes: 8 << 20,
            window_bytes: 256 << 10,
            ..Plan::quiet(3)
        };
        with_cluster(plan, async |cluster| script(cluster, case.seed).await);
    })
}

/// Sends `count` puts at once, on one connection. The task returns how many have succeeded.
async fn burst(client: &mut Client, count: usize, bytes: usize) -> JoinHandle<usize> {
    let (connection, put) = (client.connect().await.unwrap(), plain_put("k", vec![7; bytes]));
    spawn_local(async move {
        let answers = join_all((0..count).map(|_| connection.call::<()>("KV/Put", &put))).await;
        answers.iter().flatten().count()
    })
}

/// A member that is cut off does not notice that its client has given up. The test keeps the old call open to simulate that.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_that_was_cut_off_does_not_undo_newer_writes() {
    run_on_three(3, "", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let (mut lost, mut client) = (patient(cluster, leader), patient(cluster, followers[0]));
        grant(&mut lost, 1, 600).await;
        let go_on = async {
            await_next_leader(&mut client).await;
            revoke(&mut client, 1).await;
            grant(&mut client, 1, 600).await;
            must_succeed(&mut client, "KV/Put", plain_put("k", b"new".to_vec())).await;
            put(&mut client, "leased", 1).await.unwrap();
        };
        let (alone, others) = ([leader.number], [followers[0].number, followers[1].number]);
        let ((), answer) = tokio::join!(split(&alone, &others, go_on), async {
            let delete = DeleteRangeRequest { key: "k".into(), ..Default::default() };
            match seed % 3 {
                0 => lost.command("KV/Put", &plain_put("k", b"old".to_vec())).await,
                1 => lost.command("KV/DeleteRange", &delete).await,
                _ => lost.command("Lease/LeaseRevoke", &LeaseRevokeRequest { id: 1 }).await,
            }
        });
        let found = client.read("k", "").await.unwrap().kvs;
        assert!(found.iter().any(|pair| pair.ends_with(b"new")), "the newer value is gone");
        assert!(exists(&mut client, "leased").await, "the newer lease is gone");
        assert_refused(answer, "previous leader failure");
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_follower_that_was_cut_off_with_its_leader_does_not_undo_newer_writes() {
    run_seeds(3, |_| {
        with_cluster(Plan::quiet(5), async |cluster| {
            let (leader, followers) = roles(cluster);
            let [mut lost, mut client] = [0, 1].map(|at| patient(cluster, followers[at]));
            let go_on = async {
                await_next_leader(&mut client).await;
                must_succeed(&mut client, "KV/Put", plain_put("k", b"new".to_vec())).await;
            };
            let cut_off = [leader.number, followers[0].number];
            let others = [1, 2, 3].map(|at| followers[at].number);
            let old = plain_put("k", b"old".to_vec());
            let ((), answer) =
                tokio::join!(split(&cut_off, &others, go_on), lost.command("KV/Put", &old));
            let found = client.read("k", "").await.unwrap().kvs;
            assert!(found.iter().any(|pair| pair.ends_with(b"new")), "the newer value is gone");
            assert_refused(answer, "previous leader failure");
        });
    });
}

/// Puts, changes of users and changes of members wait in three different queues.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_write_that_is_given_up_during_a_slow_sync_never_leaves_its_member() {
    run_on_three(3, "--strict-reconfig-check=false", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, leader.number);
        let mut hasty = Client { patience: ms(200), ..Client::at(cluster, followers[0].number) };
        hang(followers[0], Area::Log, ms(800));
        put(&mut client, "a", 0).await.unwrap();
        sleep(ms(50)).await;
        let learner = MemberAddRequest { peer_urls: vec![peer_url(4)], is_learner: true };
        let answer = match seed % 3 {
            0 => put(&mut hasty, "late", 0).await,
            1 => hasty.command("Auth/RoleAdd", &AuthRoleAddRequest { name: "late".into() }).await,
            _ => hasty.command("Cluster/MemberAdd", &learner).await,
        };
        answer.unwrap_err();
        sleep(ms(2000)).await;
        assert!(!exists(&mut client, "late").await);
        let role = AuthRoleDeleteRequest { role: "late".into() };
        must_fail(&mut client, "Auth/RoleDelete", role, "role name not found").await;
        let list: MembersResponse = client.call("Cluster/MemberList", &()).await.unwrap();
        assert_eq!(list.members.len(), 3);
    });
}

/// The burst delays the answers to heartbeats, so the first leader steps down. The second one must stay.
#[test]
#[ignore = "it is slow without optimisation"]
fn large_writes_on_a_slow_link_cost_at_most_one_leader_and_no_lease() {
    let runs = run_with_large_values(4, async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let mut session = patient(cluster, if seed % 2 == 0 { leader } else { followers[0] });
        grant(&mut session, 1, 5).await;
        network::with(|it| it.byte_time = SLOW_BYTE);
        for follower in followers {
            burst(&mut patient(cluster, follower), 3, 1_400_000).await;
        }
        for _ in 0..10 {
            sleep(ms(1667)).await;
            assert_ne!(renew(&mut session, 1).await.ok(), Some(0), "the lease has ended");
        }
        assert_eq!(renew(&mut session, 1).await.unwrap(), 5);
    });
    let leaders = Vec::from_iter(runs.iter().map(|it| it[Seen::Election.name()]));
    assert_of_runs(leaders.iter().all(|count| *count <= 2), &format!("leaders: {leaders:?}"));
}

/// The burst has a few large writes with even seeds, and otherwise many small ones.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_burst_that_is_lost_with_its_leader_leaves_a_slow_link_to_new_writes() {
    run_with_large_values(4, async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let (count, bytes) = if seed % 2 == 0 { (3, 1_400_000) } else { (300, 15_000) };
        network::with(|it| it.byte_time = SLOW_BYTE);
        for follower in &followers {
            burst(&mut patient(cluster, follower), count, bytes).await;
        }
        sleep(ms(200)).await;
        let _down = leader.take_down();
        sleep(ms(2500)).await;
        let mut client = patient(cluster, followers[0]);
        for _ in 0..5 {
            let new = must_succeed(&mut client, "KV/Put", plain_put("new", "value"));
            within(ms(300), "for a new put", new).await;
            sleep(ms(200)).await;
        }
    });
}

/// Most writes of the larger burst still wait for the budget when the link breaks.
#[test]
#[ignore = "it is slow without optimisation"]
fn writes_that_are_lost_with_a_link_hold_up_no_later_write() {
    run_with_large_values(2, async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let mut client = patient(cluster, followers[0]);
        network::with(|it| it.byte_time = SLOW_BYTE);
        burst(&mut client, if seed % 2 == 0 { 20 } else { 50 }, 1_000_000).await;
        sleep(ms(300)).await;
        reject(followers[0].number, &[leader.number, followers[1].number], sleep(ms(1000))).await;
        network::with(|it| it.byte_time = Duration::ZERO);
        sleep(ms(500)).await;
        let later = must_succeed(&mut client, "KV/Put", plain_put("k", vec![7; 1_000_000]));
        within(ms(1000), "for a later put", later).await;
    });
}

/// A sick leader hands over where etcd would not. That must fail no write.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_handover_fails_no_large_write() {
    run_with_large_values(3, async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        network::with(|it| it.byte_time = Duration::from_nanos(20));
        let host = [leader, followers[0], followers[1]][usize::try_from(seed % 3).unwrap()];
        let puts = burst(&mut patient(cluster, host), 20, 200_000).await;
        sleep(ms(30)).await;
        move_leader(cluster, followers[0].number).await.unwrap();
        assert_eq!(puts.await.unwrap(), 20);
        await_health(cluster).await;
    });
}
