//! Tests that a write which a member makes by itself has no effect after its reason has passed.

use super::calls::{
    alarms, assert_refused, await_next_leader, delete, exists, grant, must_fail, must_succeed, put,
    status,
};
use super::{roles, run_on_three};
use crate::clients::keys::plain_put;
use crate::cluster::{Client, Cluster, Host, retry, until, within};
use crate::machine::ms;
use crate::scenario::operator::await_health;
use crate::scenario::outages::{keep_down, split};
use raftwire_etcd::messages::{
    CampaignRequest, CampaignResponse, LockRequest, MoveLeaderRequest, ResignRequest, UnlockRequest,
};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

const LOCK: &str = "v3lockpb.Lock/Lock";
const CAMPAIGN: &str = "v3electionpb.Election/Campaign";

/// Calls `Lock` or `Campaign` for the queue `q`. The task returns whether the call has won.
fn enter(
    cluster: &'static Cluster,
    host: &Host,
    method: &'static str,
    lease: i64,
) -> JoinHandle<bool> {
    let mut client = Client { patience: ms(60_000), ..Client::at(cluster, host.number) };
    // A `CampaignRequest` without a value has the same bytes as a `LockRequest`.
    let request = CampaignRequest { name: "q".into(), lease, ..Default::default() };
    spawn_local(async move { client.command(method, &request).await.is_ok() })
}

/// Takes the lock with lease 1, and starts a call with lease 2 at `host`. Returns that waiting call.
async fn queue_up(client: &mut Client, host: &Host, method: &'static str) -> JoinHandle<bool> {
    for lease in 1..=3 {
        grant(client, lease, 600).await;
    }
    must_succeed(client, LOCK, LockRequest { name: "q".into(), lease: 1 }).await;
    let waiter = enter(client.cluster, host, method, 2);
    until(ms(3000), "for the key of the waiter", async || exists(client, "q/2").await).await;
    // The waiter's member may apply the key a heartbeat later.
    sleep(ms(300)).await;
    waiter
}

/// Separates `host` from the other members until `work` ends.
async fn cut_off(cluster: &Cluster, host: &Host, work: impl Future) {
    let others = cluster.hosts().into_iter().map(|it| it.number).filter(|it| *it != host.number);
    split(&[host.number], &Vec::from_iter(others), work).await;
}

/// The member that withdraws the key is the leader with even seeds, and otherwise a follower.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_waiter_that_gives_up_and_wins_elsewhere_stays_the_only_owner() {
    run_on_three(8, "", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let (first, second) = (if seed % 2 == 0 { leader } else { followers[1] }, followers[0]);
        let method = if seed % 4 < 2 { LOCK } else { CAMPAIGN };
        let mut client = Client { patience: ms(8000), ..Client::at(cluster, second.number) };
        let waiter = queue_up(&mut client, first, method).await;
        let rival = enter(cluster, second, method, 3);
        until(ms(3000), "for the key of the rival", async || exists(&mut client, "q/3").await)
            .await;

        cut_off(cluster, first, async {
            waiter.abort();
            await_next_leader(&mut client).await;
            delete(&mut client, "q/1".into()).await;
            assert!(enter(cluster, second, method, 2).await.unwrap());
        })
        .await;
        await_health(cluster).await;
        sleep(ms(8000)).await;
        assert!(!rival.is_finished(), "the lock has two owners");

        delete(&mut client, "q/2".into()).await;
        assert!(within(ms(3000), "for the rival", rival).await.unwrap());
    });
}

/// etcd's members and its `concurrency` package reuse a key without a write. A repeated withdrawal would delete it.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_withdrawal_that_is_lost_with_its_leader_is_not_repeated() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let mut client = Client { patience: ms(8000), ..Client::at(cluster, followers[0].number) };
        let waiter = queue_up(&mut client, leader, LOCK).await;
        cut_off(cluster, leader, async {
            waiter.abort();
            await_next_leader(&mut client).await;
            delete(&mut client, "q/1".into()).await;
        })
        .await;
        await_health(cluster).await;
        sleep(ms(8000)).await;
        assert!(exists(&mut client, "q/2").await, "the next leader has deleted the key");
    });
}

/// A key that stayed in the queue would block the lock for as long as its lease lives.
#[test]
#[ignore = "it is slow without optimisation"]
fn each_call_that_gives_up_withdraws_a_shared_key_that_waits() {
    // The limit for the transactions of clients must not apply to a withdrawal.
    run_on_three(2, "--max-txn-ops=1", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, leader.number);
        let first = queue_up(&mut client, followers[0], LOCK).await;
        let second = enter(cluster, followers[1], LOCK, 2);
        sleep(ms(500)).await;
        (if seed % 2 == 0 { first } else { second }).abort();
        until(ms(1000), "for the withdrawal", async || !exists(&mut client, "q/2").await).await;
    });
}

/// The withdrawal arrives when its key is first in the queue. No other call has used the key.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_late_withdrawal_deletes_a_key_that_nobody_owns() {
    run_on_three(2, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, leader.number);
        let waiter = queue_up(&mut client, followers[0], LOCK).await;
        cut_off(cluster, followers[0], async {
            waiter.abort();
            delete(&mut client, "q/1".into()).await;
        })
        .await;
        until(ms(5000), "for the withdrawal", async || !exists(&mut client, "q/2").await).await;
    });
}

/// A client sends `Unlock` or `Resign` to a leader that is cut off. It then wins again at another member.
#[test]
#[ignore = "it is slow without optimisation"]
fn a_release_that_is_lost_with_its_leader_is_not_repeated() {
    run_on_three(4, "", async |cluster, seed| {
        let (leader, followers) = roles(cluster);
        let at = |host: &Host| Client { patience: ms(20_000), ..Client::at(cluster, host.number) };
        let (mut lost, mut client) = (at(leader), at(followers[0]));
        grant(&mut client, 1, 600).await;
        let campaign = CampaignRequest { name: "q".into(), lease: 1, ..Default::default() };
        let CampaignResponse { leader: key, .. } = client.call(CAMPAIGN, &campaign).await.unwrap();
        let win_again = async {
            await_next_leader(&mut client).await;
            must_succeed(&mut client, CAMPAIGN, campaign).await;
        };
        let (_, released) = tokio::join!(cut_off(cluster, leader, win_again), async {
            if seed % 2 == 0 {
                lost.command("v3lockpb.Lock/Unlock", &UnlockRequest { key: "q/1".into() }).await
            } else {
                lost.command("v3electionpb.Election/Resign", &ResignRequest { leader: key }).await
            }
        });
        assert!(exists(&mut client, "q/1").await, "the owner has lost its key");
        assert_refused(released, "previous leader failure");
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_call_that_gives_up_during_a_handover_withdraws_its_key() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, leader.number);
        let waiter = queue_up(&mut client, leader, LOCK).await;
        let target_id = status(cluster, followers[0]).await.header.unwrap().member_id;
        // The handover waits for the successor, and the leader drops all proposals meanwhile.
        followers[0].process().unwrap().pause(ms(500));
        let request = MoveLeaderRequest { target_id };
        tokio::join!(must_succeed(&mut client, "Maintenance/MoveLeader", request), async {
            sleep(ms(200)).await;
            waiter.abort();
        });
        until(ms(3000), "for the withdrawal", async || !exists(&mut client, "q/2").await).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_call_that_gives_up_leaves_the_key_with_which_an_earlier_call_has_won() {
    run_on_three(2, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, leader.number);
        let first = queue_up(&mut client, leader, LOCK).await;
        let second = enter(cluster, followers[0], LOCK, 2);
        sleep(ms(500)).await;
        cut_off(cluster, followers[0], async {
            second.abort();
            delete(&mut client, "q/1".into()).await;
            assert!(first.await.unwrap());
        })
        .await;
        sleep(ms(8000)).await;
        assert!(exists(&mut client, "q/2").await, "the owner has lost its key");
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_call_that_gives_up_without_a_leader_withdraws_at_the_next_one() {
    run_on_three(2, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let mut client = Client::at(cluster, followers[0].number);
        let waiter = queue_up(&mut client, followers[0], LOCK).await;
        let down = |host| keep_down(host, Host::kill, ms(4000));
        tokio::join!(down(leader), down(followers[1]), async {
            sleep(ms(3500)).await;
            waiter.abort();
        });
        retry(async || put(&mut client, "a", 0).await.ok()).await;
        until(ms(3000), "for the withdrawal", async || !exists(&mut client, "q/2").await).await;
    });
}

/// An operator may free space before a repeated NOSPACE arrives. That alarm would stop all writes again.
#[test]
#[ignore = "it is slow without optimisation"]
fn an_alarm_that_is_lost_with_its_leader_is_not_repeated() {
    run_on_three(2, "--quota-backend-bytes=1000000", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let at = |host: &Host| Client { patience: ms(20_000), ..Client::at(cluster, host.number) };
        let (mut refused, mut client) = (at(leader), at(followers[0]));
        tokio::join!(cut_off(cluster, leader, sleep(ms(2500))), async {
            let too_large = plain_put("k", vec![7; 1_200_000]);
            must_fail(&mut refused, "KV/Put", too_large, "database space exceeded").await;
        });
        await_health(cluster).await;
        assert_eq!(alarms(&mut client).await, []);
    });
}
