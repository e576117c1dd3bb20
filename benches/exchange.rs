//! Two transports on one thread that exchange one append and its answer at a time.
//!
//! The sockets are in memory and the clock stands still, so each run takes the same instructions.

use bytes::Bytes;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::transport::{BoxSocket, Dial, DialFuture, PeerUrl, Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

/// Dials the other transport.
#[derive(Default)]
struct Other(OnceLock<Transport<Message>>);

impl Dial for Other {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let (near, far) = tokio::io::duplex(64 << 10);
        let accepted = self.0.get().expect("a peer").accept(Box::new(far), None);
        let dialed = accepted.map(|()| Box::new(near) as BoxSocket).map_err(io::Error::other);
        Box::pin(async { dialed })
    }
}

pub(crate) struct Exchange {
    runtime: Runtime,
    leader: Transport<Message>,
    append: Message,
    answered: Arc<Notify>,
}

impl Exchange {
    /// Returns two transports with open streams, after warm-up.
    pub(crate) fn new(has_groups: bool, is_duplex: bool) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime");
        let [(leader, to_follower), (follower, to_leader)] = [1, 2].map(|id| {
            let (mut config, other) =
                (TransportConfig::new(MemberId(id), ClusterId(7)), Arc::new(Other::default()));
            (config.has_groups, config.is_duplex) = (has_groups, is_duplex);
            config.dial = Some(other.clone());
            config.trusts_network = true;
            let transport = Transport::new(config).expect("valid settings");
            let url = "http://127.0.0.1:1".parse().expect("a URL");
            transport.add_peer(MemberId(3 - id), &[url]).expect("a peer");
            (transport, other)
        });
        to_follower.0.get_or_init(|| follower.clone());
        to_leader.0.get_or_init(|| leader.clone());
        let (answered, answering) = (Arc::new(Notify::new()), follower.clone());
        let notified = answered.clone();
        let on_answer = move |_: MemberId, _: Message| notified.notify_one();
        let on_append = move |to: MemberId, append: Message| {
            let (message_type, from) = (MessageType::APP_RESP, append.to);
            let (term, index) = (append.term, append.index + 1);
            let answer = Message { message_type, from, to, term, index, ..Message::default() };
            answering.send(&answer).expect("an open stream");
        };
        leader.start(Arc::new(on_answer), runtime.handle()).expect("a start");
        follower.start(Arc::new(on_append), runtime.handle()).expect("a start");
        runtime.block_on(async { tokio::time::sleep(Duration::from_secs(1)).await });
        let entry = Entry { term: 5, data: Some(Bytes::from(vec![7; 64])), ..Entry::default() };
        let append = Message {
            message_type: MessageType::APP,
            from: MemberId(1),
            to: MemberId(2),
            term: 5,
            log_term: 5,
            index: 1_000_000,
            entries: vec![entry].into(),
            ..Message::default()
        };
        let mut exchange = Self { runtime, leader, append, answered };
        exchange.run(8);
        exchange
    }

    pub(crate) fn run(&mut self, appends: usize) {
        self.runtime.block_on(async {
            for _ in 0..appends {
                self.append.index += 1;
                self.append.entries[0].index = self.append.index + 1;
                self.leader.send(&self.append).expect("an open stream");
                self.answered.notified().await;
            }
        });
    }
}
