//! Takes a host, a link or a disk away for a while.

use crate::cluster::Host;
use crate::machine::counts::count;
use crate::machine::drive::{Area, Trap};
use crate::machine::ms;
use crate::machine::network::{self, Network};
use crate::machine::scheduler::now;
use crate::plan::Kind;
use crate::timeline::note;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// How long a fault waits for the election or the disk operation that triggers it.
pub(super) const AMBUSH_TIME_MAX: Duration = ms(6000);

pub(crate) async fn keep_down(host: &Host, end: fn(&Host), span: Duration) {
    let _held = host.hold();
    end(host);
    sleep(span).await;
}

/// Crashes the member after the given number of disk operations, and keeps it down for `span`.
pub(crate) async fn crash_at(
    host: &Host,
    (area, operations): (Area, u32),
    keeps_power: bool,
    span: Duration,
) {
    let (halt, halted) = oneshot::channel();
    host.drive.0.with(|it| it.trap = Some((area, operations, Trap::Halt(halt))));
    if timeout(AMBUSH_TIME_MAX, halted).await == Ok(Ok(())) {
        count(Kind::CrashAt(area, operations));
        note(
            host.number,
            "FAULT",
            if keeps_power { "is killed there" } else { "loses power there" },
        );
        keep_down(host, if keeps_power { Host::kill } else { Host::lose_power }, span).await;
    }
}

/// Blocks all changes to an area of the disk for the duration `span`.
pub(crate) fn hang(host: &Host, area: Area, span: Duration) {
    host.drive.0.with(|it| it.hang = Some((area, now() + span)));
}

/// Gives a setting a faulty value for a while.
pub(crate) async fn swap<T>(span: Duration, set: impl Fn(T), faulty: T, usual: T) {
    set(faulty);
    sleep(span).await;
    set(usual);
}

pub(crate) async fn split(one: &[u8], two: &[u8], end: impl Future) {
    cut(one, two, cut(two, one, end)).await;
}

pub(crate) async fn cut(senders: &[u8], receivers: &[u8], end: impl Future) {
    let links = senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to)));
    while_listed(|it| &mut it.cuts, links.collect(), end).await;
}

/// Resets the connections between a host and some others, and refuses new ones in both directions.
pub(crate) async fn reject(host: u8, others: &[u8], end: impl Future) {
    network::with(|it| it.reset_with(host, others));
    let links = others.iter().flat_map(|other| [(host, *other), (*other, host)]);
    while_listed(|it| &mut it.rejected, links.collect(), end).await;
}

/// Lets the proxies in front of some peer ports reset all connections, old and new.
pub(crate) async fn restart_proxies(hosts: &[u8], end: impl Future) {
    network::with(|it| hosts.iter().for_each(|host| it.reset_proxy(*host)));
    while_listed(|it| &mut it.restarting_proxies, hosts.to_vec(), end).await;
}

/// Keeps `items` in one of the network's lists of faults until `end`.
async fn while_listed<T: Copy + PartialEq>(
    list: fn(&mut Network) -> &mut Vec<T>,
    items: Vec<T>,
    end: impl Future,
) {
    network::with(|it| list(it).extend(&items));
    end.await;
    for item in items {
        network::with(|it| {
            let list = list(it);
            list.remove(list.iter().position(|listed| *listed == item).unwrap());
        });
    }
}
