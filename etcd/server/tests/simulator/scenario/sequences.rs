//! Faults with several steps. Each step waits for an event, such as an election, which random timing would miss.

use super::operator::{await_service, move_leader};
use super::outages::{crash_at, cut, keep_down, split, swap};
use crate::clients::keys::{plain_put, put_many, txn_of};
use crate::clients::rights::Subject;
use crate::cluster::events::{ELECTED, LEADER, SENDING, installed_snapshots};
use crate::cluster::{Client, Cluster, Host};
use crate::machine::counts::count_if;
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network, one_in, up_to};
use crate::plan::Kind;
use crate::promise::ensure;
use crate::reach::Seen;
use crate::timeline::note;
use raftwire_mvcc::messages::{DeleteRangeRequest, Request};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a step waits for the cluster.
const STEP_TIME_MAX: Duration = ms(3000);

pub(super) async fn write_for_long(cluster: &'static Cluster, host: &Host, span: Duration) {
    let put = |number| plain_put(format!("big{number}"), cluster.unique().to_string());
    let mut client = Client::at(cluster, host.number);
    let _ = client.send(Request::Txn(txn_of((0..100).map(put)))).await;
    let write = async {
        let (begin, all) =
            (now(), DeleteRangeRequest { key: "b".into(), range_end: "c".into(), prev_kv: false });
        let is_long =
            client.send(Request::DeleteRange(all)).await.is_ok() && now() > begin + ms(1500);
        // In other plans, another fault may have delayed the write.
        count_if(is_long && cluster.plan.is_calm, Kind::LongWrite);
    };
    let set = |is_slow| host.process().into_iter().for_each(|it| it.apply_slowly(is_slow));
    tokio::join!(swap(span, set, true, false), write);
    sleep(ms(500)).await;
}

pub(super) async fn depose(cluster: &'static Cluster, host: &Host, others: &[u8], span: Duration) {
    let mut client = Client { patience: ms(500), ..Client::at(cluster, host.number) };
    // The others may never hear that this write is committed. Their reads must see it all the same.
    let _ = put_many(&mut client, 1).await;
    split(&[host.number], others, async {
        for other in others.iter().copied() {
            tokio::task::spawn_local(
                async move { Client::at(cluster, other).read("none", "").await },
            );
        }
        let (_, elected) =
            tokio::join!(put_many(&mut client, 60), timeout(STEP_TIME_MAX, ELECTED.notified()));
        count_if(elected.is_ok(), Kind::Depose);
        sleep(up_to(ms(300))).await;
    })
    .await;
    if one_in(2) {
        let winner = LEADER.with(|it| *it);
        note(winner, "FAULT", "is cut off in turn");
        let rest: Vec<_> = cluster.hosts().iter().map(|it| it.number).collect();
        split(&[winner], &rest, timeout(STEP_TIME_MAX, ELECTED.notified())).await;
    } else {
        sleep(up_to(ms(600))).await;
        note(host.number, "FAULT", "is killed after its return");
        keep_down(host, Host::kill, span).await;
    }
}

pub(super) async fn lag(cluster: &'static Cluster, host: &Host, others: &[u8], span: Duration) {
    let mut client = Client { patience: ms(8000), ..Client::at(cluster, host.number) };
    let _ = client.connect().await;
    let mut root = Client::at(cluster, *others.first().unwrap_or(&host.number));
    let mut subject = match cluster.plan.has_users {
        true => Subject::add(&mut root, Some(host.number)).await.ok(),
        false => None,
    };
    // The member learns the first rights from its log, and may keep them in a cache.
    change_roles(&mut subject, &mut root).await;
    if let Some(subject) = &mut subject {
        subject.check(4).await;
    }
    let installed = installed_snapshots(host.number);
    let fall_behind = async {
        cut(others, &[host.number], async {
            tokio::join!(sleep(ms(2000) + span), change_roles(&mut subject, &mut root));
            if let Some(other) = fastrand::choice(others).filter(|_| !one_in(3)) {
                move_leader(cluster, *other).await;
            }
            network::with(|it| it.reset_with(host.number, others));
        })
        .await;
        if timeout(STEP_TIME_MAX, SENDING.notified()).await.is_ok() {
            hinder_snapshot(cluster, host, span).await;
        }
    };
    // The others commit these writes, and the member learns that only from the snapshot.
    let _ = tokio::join!(fall_behind, put_many(&mut client, 2));
    if timeout(STEP_TIME_MAX, await_service(cluster, host)).await.is_err() {
        return;
    }
    let has_installed = installed_snapshots(host.number) > installed;
    count_if(has_installed, Kind::Lag);
    if let Some(subject) = &mut subject {
        count_if(subject.check(24).await >= 12 && has_installed, Seen::RightsAfterSnapshot);
    }
    if one_in(2) {
        move_leader(cluster, host.number).await;
    }
}

/// Drops the subject if the outcome of a change is unknown.
async fn change_roles(subject: &mut Option<Subject>, root: &mut Client) {
    for _ in 0..5 {
        if let Some(known) = subject
            && known.change(root).await.is_err()
        {
            *subject = None;
        }
    }
}

async fn hinder_snapshot(cluster: &Cluster, host: &Host, span: Duration) {
    match fastrand::u8(..6) {
        0 => {
            note(host.number, "FAULT", "has no room for a snapshot");
            let set = |full| host.drive.0.with(|it| it.full = full);
            swap(3 * span, set, Some(Area::State), None).await;
        }
        1 => {
            sleep(up_to(12 * (cluster.plan.latency + cluster.plan.sync_time))).await;
            note(host.number, "FAULT", "crashes during a snapshot");
            keep_down(host, if one_in(2) { Host::kill } else { Host::lose_power }, span).await;
        }
        2 => {
            note(host.number, "FAULT", "will crash while it installs a snapshot");
            crash_at(host, (Area::Names, fastrand::u32(..10)), one_in(2), span).await;
        }
        _ => {}
    }
}

/// Holds back the answers to a first read until a second one has begun. Nothing leaves the member after that.
///
/// So no other member can know of the second read, and it must fail even if its result would be right.
pub(super) async fn answer_late(
    cluster: &'static Cluster,
    host: &Host,
    others: &[u8],
    span: Duration,
) {
    // Members change one at a time, so at least two of three hosts have a vote.
    if others.len() < 2 {
        return;
    }
    // The longest delays outlast the 500 ms after which a member asks again.
    let (gap, delay) = (ms(20) + 8 * cluster.plan.latency, ms(30) + span.min(ms(2400)) / 4);
    let [mut first, mut second] =
        [(); 2].map(|()| Client { patience: delay + ms(500), ..Client::at(cluster, host.number) });
    if first.connect().await.and(second.connect().await).is_err() {
        return;
    }
    // This includes the hosts of members that join meanwhile.
    let (near, far) = ([host.number], Vec::from_iter(1..cluster.next_host() + 3));
    let leads = LEADER.with(|it| *it) == host.number;
    let case = if leads { Seen::LateAnswerToLeader } else { Seen::LateAnswerToFollower };
    let read_alone = async {
        sleep(gap).await;
        cut(&near, &far, async {
            let read = second.read("none", "").await;
            ensure!(FreshRead, read.is_err(), "m{} has answered a read on its own", host.number);
        })
        .await;
    };
    let ((), read, ()) =
        tokio::join!(cut(others, &near, sleep(gap + delay)), first.read("none", ""), read_alone);
    count_if(read.is_ok(), Kind::LateAnswers);
    count_if(read.is_ok(), case);
}
