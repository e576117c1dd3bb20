//! Begins each fault at its time, and ends it. Faults overlap, except for losses of files.

use super::outages::{
    AMBUSH_TIME_MAX, crash_at, cut, keep_down, reject, restart_proxies, split, swap,
};
use super::{losses, operator, sequences};
use crate::cluster::events::{ELECTED, LEADER};
use crate::cluster::{Cluster, Host, within};
use crate::machine::counts::{count, count_if};
use crate::machine::drive::Trap;
use crate::machine::scheduler::{Interruptions, now};
use crate::machine::{ms, network, one_in, one_of, up_to};
use crate::plan::{Aim, Fault, Kind};
use crate::timeline::note;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::sync::{Mutex, RwLock};
use tokio::time::{sleep, timeout};

/// How long a change of members may take, while other faults come and go.
const CHANGE_TIME_MAX: Duration = ms(180_000);

/// Leaves out the faults with a bit in `skipped`.
pub(super) async fn run(cluster: &'static Cluster, faults: Vec<Fault>, skipped: u64) {
    let (alone, changing, sequence) = (RwLock::new(()), Mutex::new(()), Mutex::new(()));
    let run = async |(position, Fault { begin, span, kind, aim }): (usize, Fault)| {
        // Sleep even if the fault is skipped. The run is then identical to the original one up to this time.
        sleep(begin).await;
        if skipped >> position & 1 == 1 {
            return;
        }
        match kind {
            Kind::Lose(loss, is_needed) => {
                let _alone = alone.write().await;
                let replace = losses::run(cluster, targets(cluster, aim).await[0], loss, is_needed);
                within(CHANGE_TIME_MAX, "to replace a member", replace).await;
                count(kind);
            }
            Kind::AddMember | Kind::RemoveMember => {
                let _guards = (alone.read().await, changing.lock().await);
                let host = targets(cluster, aim).await[0];
                match (kind, cluster.hosts().len()) {
                    (Kind::AddMember, ..7) | (_, ..3) => {
                        within(CHANGE_TIME_MAX, "to add a member", operator::add(cluster)).await;
                        count(Kind::AddMember);
                    }
                    _ => {
                        let remove = operator::remove(cluster, host);
                        within(CHANGE_TIME_MAX, "to remove a member", remove).await;
                        count(Kind::RemoveMember);
                    }
                }
            }
            _ => {
                let is_sequence =
                    matches!(kind, Kind::Depose | Kind::Lag | Kind::LateAnswers | Kind::LongWrite);
                let _turn = if is_sequence { Some(sequence.lock().await) } else { None };
                let _together = alone.read().await;
                let hosts = targets(cluster, aim).await;
                join_all(hosts.into_iter().map(|host| strike(cluster, host, kind, span))).await;
            }
        }
    };
    tokio::join!(join_all(faults.into_iter().enumerate().map(run)), sleep(cluster.plan.span));
}

async fn targets(cluster: &Cluster, aim: Aim) -> Vec<&'static Host> {
    if matches!(aim, Aim::Winner) && timeout(AMBUSH_TIME_MAX, ELECTED.notified()).await.is_ok() {
        sleep(up_to(3 * (cluster.plan.latency + cluster.plan.sync_time))).await;
    }
    let (hosts, leader) = (cluster.hosts(), LEADER.with(|it| *it));
    let position = match aim {
        Aim::Leader | Aim::Winner => hosts.iter().position(|it| it.number == leader).unwrap_or(0),
        Aim::Follower => hosts.iter().rposition(|it| it.number != leader).unwrap_or(0),
        Aim::Any(position) => position % hosts.len(),
        Aim::All => return hosts,
    };
    vec![hosts[position]]
}

async fn strike(cluster: &'static Cluster, host: &Host, kind: Kind, span: Duration) {
    note(host.number, "FAULT", format_args!("{kind:?} for {span:?}"));
    let (number, drive, plan) = (host.number, &host.drive.0, &cluster.plan);
    let others: Vec<_> =
        cluster.hosts().iter().map(|it| it.number).filter(|it| *it != number).collect();
    // A fault counts only if the member was running. Faults that wait for an event return early, and do their own counting.
    let was_running = host.process().is_some();
    match kind {
        Kind::Kill => keep_down(host, Host::kill, span).await,
        Kind::PowerLoss => keep_down(host, Host::lose_power, span).await,
        Kind::KillThenPowerLoss => {
            host.kill();
            sleep(up_to(ms(one_of(&[50, 1000])))).await;
            keep_down(host, Host::lose_power, span).await;
        }
        Kind::Stop => {
            let _held = host.hold();
            host.stop(ms(10_000)).await;
            sleep(span).await;
        }
        Kind::CrashAt(area, operations) => {
            return crash_at(host, (area, operations), one_in(3), span).await;
        }
        Kind::Pause => {
            host.process().inspect(|it| it.pause(span));
            sleep(span).await;
        }
        Kind::Stalls => {
            let long = Interruptions {
                steps_max: one_of(&[300, 3000]),
                time_max: ms(one_of(&[200, 4000])),
            };
            let set = |value| host.process().into_iter().for_each(|it| it.set_interruptions(value));
            swap(span, set, long, plan.interruptions).await;
            sleep(long.time_max).await;
        }
        Kind::ClockJump(seconds) => {
            host.clock_error.set(host.clock_error.get() + seconds);
            host.process().inspect(|it| it.set_clock_error(host.clock_error.get()));
        }
        Kind::Isolate => split(&[number], &others, sleep(span)).await,
        Kind::Mute => cut(&[number], &others, sleep(span)).await,
        Kind::Deafen => cut(&others, &[number], sleep(span)).await,
        Kind::Split(mask, is_whole) => {
            let (far, mut near): (Vec<u8>, _) =
                others.iter().partition(|it| mask >> (*it % 8) & 1 == 1);
            near.retain(|_| is_whole);
            near.push(number);
            note(number, "FAULT", format_args!("{near:?} are cut off from {far:?}"));
            split(&near, &far, sleep(span)).await;
        }
        Kind::Resets => {
            for _ in 0..4 {
                network::with(|it| it.reset_some(number));
                sleep(span / 4).await;
            }
        }
        Kind::ProxyRestart => restart_proxies(&[number], sleep(span)).await,
        Kind::Reject => {
            if plan.etcd_host == Some(number) {
                // Only a leader renews leases.
                operator::move_leader(cluster, number).await;
                sleep(ms(500)).await;
            }
            reject(number, &others, sleep(span)).await;
        }
        Kind::SlowLink => {
            let set = |delay| network::with(|it| *it.delays.entry(number).or_default() = delay);
            swap(span, set, ms(one_of(&[100, 1500])), Duration::ZERO).await;
        }
        Kind::SlowDisk => {
            let set = |time| drive.with(|it| it.sync_time = time);
            swap(span, set, ms(one_of(&[50, 300])), plan.sync_time).await;
        }
        Kind::HungDisk(area) => {
            swap(span, |hang| drive.with(|it| it.hang = hang), Some((area, now() + span)), None)
                .await
        }
        Kind::DiskError(area, operations) => {
            let set = |trap| drive.with(|it| it.trap = trap);
            swap(span, set, Some((area, operations, Trap::Error)), None).await;
        }
        Kind::FullDisk(area) => {
            swap(span, |full| drive.with(|it| it.full = full), Some(area), None).await
        }
        Kind::BrokenDisk(area) => {
            swap(span, |broken| drive.with(|it| it.broken = broken), Some(area), None).await;
            // Restart the member. If it has ignored a write error, data is now missing.
            host.kill();
        }
        Kind::LongWrite => return sequences::write_for_long(cluster, host, span).await,
        Kind::Depose => return sequences::depose(cluster, host, &others, span).await,
        Kind::Lag => return sequences::lag(cluster, host, &others, span).await,
        Kind::LateAnswers => return sequences::answer_late(cluster, host, &others, span).await,
        Kind::MoveLeader => {
            let (from, to) = (LEADER.with(|it| *it), cluster.any_host().number);
            let has_moved = operator::move_leader(cluster, to).await.is_some();
            return count_if(has_moved && from != to, kind);
        }
        Kind::AddMember | Kind::RemoveMember | Kind::Lose(..) => {
            unreachable!("`run` handles these")
        }
    }
    count_if(was_running, kind);
}
