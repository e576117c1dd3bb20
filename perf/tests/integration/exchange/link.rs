//! Our transport and etcd's, connected by four streams.

use super::member::{Member, SEED, STREAMS, wait_until};
use super::rafthttp::Rafthttp;
use super::secure::Security;
use raftwire::raftpb::Dialect;
use raftwire::transport::PeerUrl;
use std::thread;

/// How many messages of each stream are sent at once. rafthttp queues 4096 received messages of both
/// streams together, and drops more.
const BURST: u64 = 2000;

/// Both ends, and how many messages each has sent on each stream.
pub(crate) struct Link {
    pub(crate) ours: Member,
    pub(crate) etcd: Rafthttp,
    pub(crate) exchanged: u64,
}

impl Link {
    pub(crate) fn open(security: &Security, release: &str, dialect: Dialect) -> Self {
        let (ours, etcd) = security.start(release, dialect);
        let urls = [ours.url().clone(), etcd.url.clone()];
        Self::connect(ours, etcd, urls)
    }

    /// Connects both ends. etcd reaches our end at the first URL, and our end reaches etcd at the second.
    pub(crate) fn connect(
        mut ours: Member,
        mut etcd: Rafthttp,
        [to_us, to_etcd]: [PeerUrl; 2],
    ) -> Self {
        ours.start(&to_etcd);
        etcd.connect(&to_us);
        ours.wait_open();
        Self { ours, etcd, exchanged: 0 }
    }

    /// Sends `count` messages on each stream, in both directions at the same time, and waits for them.
    pub(crate) fn exchange(&mut self, count: u64) {
        let until = self.exchanged + count;
        while self.exchanged < until {
            let burst = BURST.min(until - self.exchanged);
            let Self { ours, etcd, exchanged } = self;
            thread::scope(|scope| {
                scope.spawn(|| ours.send(burst));
                for kind in STREAMS {
                    etcd.send(kind, SEED, *exchanged, burst);
                }
            });
            *exchanged += burst;
            for kind in STREAMS {
                wait_until("all that etcd sent", || ours.received(kind) >= *exchanged);
                wait_until("all that we sent", || etcd.received(kind).count >= *exchanged);
            }
        }
        self.check();
    }

    /// Checks that each end received exactly what the other sent.
    fn check(&mut self) {
        let Self { ours, etcd, exchanged } = self;
        for kind in STREAMS {
            assert_eq!(ours.sent.count(kind), *exchanged);
            assert_eq!(etcd.received(kind), ours.sent.of(kind), "{kind}: from us to etcd");
            let received = ours.inbox.received.lock().unwrap().of(kind);
            assert_eq!(received, etcd.sent(kind), "{kind}: from etcd to us");
        }
        assert_eq!(etcd.dropped(), 0);
        wait_until("nothing queued", || {
            ours.stats().streams.iter().all(|stream| stream.queue.messages == 0)
        });
        assert_eq!(ours.stats().lost_messages(), 0);
        assert!(ours.stats().streams.iter().all(|stream| stream.rejected_messages == 0));
    }

    /// Checks the counters of our transport.
    pub(crate) fn check_counters(&self, since_start: u64) {
        for kind in STREAMS {
            let stream = || self.ours.stats().streams[kind as usize];
            wait_until("the counter of received messages", || {
                stream().received_messages >= since_start
            });
            let found = (stream().received_messages, stream().written_messages);
            assert_eq!(found, (since_start, since_start), "each took its own stream: {kind}");
        }
    }

    /// etcd's end closes the streams that it writes, and ours reconnects.
    pub(crate) fn etcd_cuts(&mut self) {
        self.etcd.kill_connections();
        self.etcd.connect(self.ours.url());
        self.ours.wait_open();
    }

    /// Our end closes all streams, and starts again at the same address.
    pub(crate) fn we_cut(&mut self) {
        self.ours.cut();
        // etcd notices a closed stream only when it writes. This makes it wait for new streams.
        self.etcd.kill_connections();
        self.ours.start(&self.etcd.url);
        self.etcd.connect(self.ours.url());
        self.ours.wait_open();
    }

    pub(crate) fn stop(&mut self) {
        self.ours.stop();
        self.etcd.stop();
    }
}
