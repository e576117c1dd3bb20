//! Our end of a link.

use super::digest::Digests;
use super::messages::Messages;
use raftwire::raftpb::{Dialect, Message};
use raftwire::tls::Tls;
use raftwire::transport::{
    Driver, Event, MessageHandler, PeerStats, PeerUrl, StreamKind, Transport, TransportConfig,
    Version,
};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::block_within;
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

pub(crate) const OURS: MemberId = MemberId(1);
pub(crate) const ETCDS: MemberId = MemberId(2);
pub(crate) const CLUSTER: ClusterId = ClusterId(0xcdf8_1819_4e3a_8c32);
pub(crate) const SEED: u64 = 7;

pub(crate) const STREAMS: [StreamKind; 2] = [StreamKind::MsgApp, StreamKind::Message];

/// The limit for each wait. On a busy machine an exchange takes more than a minute.
pub(crate) const PATIENCE: Duration = Duration::from_secs(240);

pub(crate) fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    block_within(PATIENCE, what, holds);
}

/// Takes the place of raft, and keeps digests of the messages and the events.
#[derive(Default)]
pub(crate) struct Inbox {
    pub(crate) received: Mutex<Digests>,
    events: Mutex<Vec<String>>,
    /// How many messages the transport reported as lost.
    pub(crate) lost: AtomicUsize,
}

impl MessageHandler<Message> for Inbox {
    fn message(&self, _: MemberId, message: Message) {
        if message.from != ETCDS {
            self.note(format!("a message from {}", message.from));
        }
        self.received.lock().unwrap().add(&message);
    }

    fn event(&self, event: &Event<'_>) {
        match event {
            _ if event.is_traffic() => {}
            Event::Lost { messages, .. } => {
                self.lost.fetch_add(*messages, Ordering::Relaxed);
            }
            _ => self.note(event.to_string()),
        }
    }
}

impl Inbox {
    pub(crate) fn note(&self, event: String) {
        self.events.lock().unwrap().push(event);
    }

    /// Returns the events since the last call, sorted.
    pub(crate) fn take_events(&self) -> Vec<String> {
        let mut events = std::mem::take(&mut *self.events.lock().unwrap());
        events.sort_unstable();
        events
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("last events: {:#?}", self.take_events());
        }
    }
}

/// Our end of the link.
pub(crate) struct Member {
    pub(crate) inbox: Arc<Inbox>,
    config: TransportConfig,
    messages: Messages,
    pub(crate) sent: Digests,
    /// Stays open, so that the next transport has the same port.
    pub(crate) listener: TcpListener,
    transport: Option<Transport<Message>>,
    pub(crate) driver: Driver,
}

impl Member {
    pub(crate) fn new(dialect: Dialect, tls: Option<Tls>) -> Self {
        let mut config = TransportConfig::new(OURS, CLUSTER);
        config.codec.dialect = dialect;
        // The digests are over the messages of a stream, so none may be posted.
        config.large_bytes = usize::MAX;
        // A busy machine answers probes late, and that is an event.
        config.timeouts.probe = Duration::ZERO;
        // If a request takes too long, we repeat it. Then etcd may answer the old one last, and use its connection for
        // the messages, which are lost.
        config.timeouts.connect = PATIENCE;
        config.timeouts.head = PATIENCE;
        config.timeouts.read = PATIENCE;
        config.timeouts.write = PATIENCE;
        config.version = match dialect {
            Dialect::V3_4 => Version::new(3, 4, 23),
            Dialect::V3_6 => Version::new(3, 6, 0),
            Dialect::V3_7 => Version::new(3, 7, 0),
            Dialect::RaftRs => unreachable!("no etcd writes it"),
        };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let address = listener.local_addr().unwrap();
        config.urls = vec![format!("{scheme}://{address}").parse().unwrap()];
        config.tls = tls;
        Self {
            inbox: Arc::default(),
            config,
            messages: Messages::new(OURS, ETCDS, SEED),
            sent: Digests::default(),
            listener,
            transport: None,
            driver: Driver::start().unwrap(),
        }
    }

    pub(crate) fn url(&self) -> &PeerUrl {
        &self.config.urls[0]
    }

    pub(crate) fn start(&mut self, etcd: &PeerUrl) {
        let transport = Transport::new(self.config.clone()).unwrap();
        transport.start(self.inbox.clone(), self.driver.handle()).unwrap();
        transport.add_peer(ETCDS, std::slice::from_ref(etcd)).unwrap();
        transport.serve(self.listener.try_clone().unwrap()).unwrap();
        self.transport = Some(transport);
    }

    pub(crate) fn transport(&self) -> &Transport<Message> {
        self.transport.as_ref().unwrap()
    }

    pub(crate) fn stats(&self) -> PeerStats {
        self.transport().peer(ETCDS).unwrap()
    }

    /// Waits until all four streams are open.
    pub(crate) fn wait_open(&self) {
        wait_until("four open streams", || {
            self.stats()
                .streams
                .iter()
                .all(|stream| stream.is_incoming_open && stream.is_outgoing_open)
        });
    }

    /// Sends `count` messages on each stream.
    pub(crate) fn send(&mut self, count: u64) {
        assert_eq!(self.try_send(count), 0, "messages were refused");
    }

    /// Sends `count` messages of each stream, and returns how many were refused.
    pub(crate) fn try_send(&mut self, count: u64) -> u64 {
        let mut refused = 0;
        for _ in 0..count {
            for kind in STREAMS {
                let message = self.messages.next(kind);
                self.sent.add(&message);
                refused += u64::from(self.transport().send(&message).is_err());
            }
        }
        refused
    }

    pub(crate) fn received(&self, kind: StreamKind) -> u64 {
        self.inbox.received.lock().unwrap().count(kind)
    }

    /// Closes all connections.
    pub(crate) fn cut(&mut self) {
        self.transport = None;
    }

    pub(crate) fn stop(&self) {
        self.driver.handle().block_on(self.transport().stop());
    }
}
