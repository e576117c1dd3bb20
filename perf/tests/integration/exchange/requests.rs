//! Messages that are sent as requests while streams are closed. All bytes pass through proxies that split and join
//! them at random.

use super::link::Link;
use super::member::{Member, SEED, STREAMS, wait_until};
use super::rafthttp::Rafthttp;
use super::secure::{RELEASES, Security};
use raftwire::raftpb::Dialect;
use raftwire::transport::PeerUrl;
use raftwire_testkit::proxy::Proxy;
use std::sync::atomic::Ordering;

/// etcd queues 64 requests and drops more. This many messages of each stream fit.
const BURST: u64 = 30;

/// The proxies in front of both ends.
struct Proxies {
    before_us: Proxy,
    before_etcd: Proxy,
}

impl Proxies {
    fn start(ours: &Member, etcd: &Rafthttp) -> Self {
        let etcd = etcd.url.authority().parse().unwrap();
        let before_us = Proxy::start(ours.listener.local_addr().unwrap(), 1);
        Self { before_us, before_etcd: Proxy::start(etcd, 2) }
    }

    fn both(&self) -> [&Proxy; 2] {
        [&self.before_us, &self.before_etcd]
    }

    /// Returns the URLs at which etcd reaches us, and we reach etcd.
    fn urls(&self, ours: &Member) -> [PeerUrl; 2] {
        let scheme = if ours.url().is_tls() { "https" } else { "http" };
        self.both().map(|proxy| format!("{scheme}://{}", proxy.address).parse().unwrap())
    }
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn streams_may_be_split_anywhere() {
    for (release, dialect) in RELEASES {
        for security in Security::each() {
            let (ours, etcd) = security.start(release, dialect);
            let proxies = Proxies::start(&ours, &etcd);
            let urls = proxies.urls(&ours);
            let mut link = Link::connect(ours, etcd, urls);
            link.exchange(1000);
            link.stop();
        }
    }
}

/// Two ends without streams.
struct Posting {
    ours: Member,
    etcd: Rafthttp,
    proxies: Proxies,
    /// How many messages of each stream each end has sent.
    exchanged: u64,
    /// How many messages our transport refused to queue.
    refused: u64,
}

impl Posting {
    fn start(security: &Security, release: &str, dialect: Dialect) -> Self {
        let (mut ours, mut etcd) = security.start(release, dialect);
        let proxies = Proxies::start(&ours, &etcd);
        let [to_us, to_etcd] = proxies.urls(&ours);
        // A proxy cannot read requests over TLS. There, etcd refuses the streams of a remote.
        let is_remote = to_us.is_tls();
        proxies.both().into_iter().for_each(|proxy| proxy.refuse_streams(!is_remote));
        ours.start(&to_etcd);
        etcd.connect_without_streams(&to_us, is_remote);
        Self { ours, etcd, proxies, exchanged: 0, refused: 0 }
    }

    /// Returns how many messages arrived at etcd or were reported by us, and the same for the other direction.
    fn accounted(&mut self) -> [u64; 2] {
        let lost = self.ours.inbox.lost.load(Ordering::Relaxed) as u64 + self.refused;
        let at_etcd = STREAMS.map(|kind| self.etcd.received(kind).count);
        let at_us = STREAMS.map(|kind| self.ours.received(kind));
        [at_etcd.iter().sum::<u64>() + lost, at_us.iter().sum::<u64>() + self.etcd.dropped()]
    }

    /// Sends messages of all types in both directions, and waits until each has arrived or is reported.
    fn exchange(&mut self, cuts: bool) {
        let before = self.accounted();
        for kind in STREAMS {
            self.etcd.send(kind, SEED, self.exchanged, BURST);
        }
        self.refused += self.ours.try_send(BURST);
        self.exchanged += BURST;
        if cuts {
            self.proxies.both().into_iter().for_each(Proxy::cut);
        }
        wait_until("each message or a report", || {
            let accounted = self.accounted();
            (0..2).all(|end| accounted[end] - before[end] >= 2 * BURST)
        });
    }

    /// Returns how many messages are missing at etcd, and at our end. Panics if a message was altered.
    fn missing(&mut self) -> [usize; 2] {
        let mut missing = [0; 2];
        for kind in STREAMS {
            let at_us = self.ours.inbox.received.lock().unwrap().each(kind);
            let ways = [
                (self.ours.sent.each(kind), self.etcd.each("received", kind)),
                (self.etcd.each("sent", kind), at_us),
            ];
            for (missing, (mut sent, mut received)) in missing.iter_mut().zip(ways) {
                sent.sort_unstable();
                received.sort_unstable();
                *missing += sent.len() - received.len();
                let mut sent = sent.iter();
                assert!(received.iter().all(|one| sent.any(|sent| sent == one)), "{kind}: altered");
            }
        }
        missing
    }
}

fn posts(security: &Security, release: &str, dialect: Dialect) {
    println!("requests with etcd {release}, TLS {}", security.ours.is_some());
    let mut link = Posting::start(security, release, dialect);
    for _ in 0..30 {
        link.exchange(false);
    }
    assert_eq!(link.missing(), [0, 0]);
    for kind in STREAMS {
        // etcd posts on four connections, so only our messages keep their order.
        assert_eq!(link.etcd.received(kind), link.ours.sent.of(kind), "{kind}: from us to etcd");
    }
    for round in 0..30 {
        link.exchange(round % 2 == 0);
    }
    let missing = link.missing();
    println!(
        "etcd {}: {} messages of each stream each way, {missing:?} cut off",
        link.etcd.version, link.exchanged
    );
    assert!(missing.iter().all(|&missing| missing > 0), "nothing was cut");
    link.ours.stop();
    link.etcd.stop();
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn each_release_exchanges_requests() {
    for (release, dialect) in RELEASES {
        Security::each().iter().for_each(|security| posts(security, release, dialect));
    }
}
