//! Takes a host, a link or a disk away for a while.

use crate::cluster::Host;
use crate::machine::network;
use std::time::Duration;
use tokio::time::sleep;

pub(crate) async fn keep_down(host: &Host, end: fn(&Host), span: Duration) {
    let _held = host.hold();
    end(host);
    sleep(span).await;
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
    network::with(|it| it.cuts.extend(links.clone()));
    end.await;
    for link in links {
        network::with(|it| it.cuts.remove(it.cuts.iter().position(|cut| *cut == link).unwrap()));
    }
}
