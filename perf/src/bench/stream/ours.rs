//! raftwire's transport as a contender.

use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use raftwire::raftpb::{Message, MessageType, Snapshot, SnapshotMetadata};
use raftwire::transport::{
    Driver as OurDriver, Event, MessageHandler, PeerUrl, SnapshotBody, SnapshotReader, StreamStats,
    Transport as OurTransport, TransportConfig,
};
use raftwire::{ClusterId, MemberId};

use super::protocol::{SendSnapshot, Start};
use super::stub::Stub;
use super::tls::tls;
use super::transport::{Driver, Transport};
use crate::bench::shape::TERM;

pub(crate) const ABOUT: &str = "raftwire's transport with its defaults and `is_duplex`, with every \
    check, on its own Driver. Messages are sent by reference.";

const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Ours {
    raft: Arc<Raft>,
    peer: MemberId,
    outcomes: Receiver<bool>,
    driver: Driver,
    _ours: OurDriver,
}

struct Raft {
    /// The folder for received databases.
    snapshots: PathBuf,
    /// Whether the peer has saved a snapshot that this end has sent.
    outcomes: Sender<bool>,
    stub: Arc<Stub<Message>>,
    transport: OurTransport<Message>,
    refused: AtomicU64,
}

impl MessageHandler<Message> for Raft {
    fn message(&self, _: MemberId, message: Message) {
        if message.message_type != MessageType::SNAP {
            self.stub.handle(&message, |message| self.send(message));
        }
    }

    fn event(&self, event: &Event<'_>) {
        let _ = match event {
            Event::SnapshotWritten { .. } => self.outcomes.send(true),
            Event::SnapshotLost { .. } => self.outcomes.send(false),
            _ => return,
        };
    }

    fn save_snapshot(
        &self,
        _: MemberId,
        message: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        let index = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
        database.save(&self.snapshots.join(format!("{index:016x}.snap.db"))).map(drop)
    }
}

impl Raft {
    fn send(&self, message: &Message) {
        if self.transport.send(message).is_err() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Ours {
    /// Starts a variant of raftwire. `adjust` changes its settings.
    pub(crate) fn start_with(
        start: Start<'_>,
        stub: &Arc<Stub<Message>>,
        adjust: fn(&mut TransportConfig),
    ) -> Result<(Self, String), String> {
        let cluster = u64::from_str_radix(start.cluster, 16);
        let cluster = ClusterId(cluster.map_err(|error| format!("the cluster: {error}"))?);
        let mut config = TransportConfig::new(MemberId(start.id), cluster);
        config.is_duplex = true;
        adjust(&mut config);
        config.tls = start.tls.map(|certificates| tls(certificates.auto)).transpose()?;
        let scheme = if config.tls.is_some() { "https" } else { "http" };
        let ours = OurDriver::start().map_err(|error| error.to_string())?;
        let transport = OurTransport::new(config).map_err(|error| error.to_string())?;
        let (stub, refused) = (Arc::clone(stub), AtomicU64::new(0));
        let (sender, outcomes) = mpsc::channel();
        let snapshots = start.snapshots.into();
        let raft = Arc::new(Raft { snapshots, outcomes: sender, stub, transport, refused });
        let transport = &raft.transport;
        transport.start(raft.clone(), ours.handle()).map_err(|error| error.to_string())?;
        let listener = TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string())?;
        let address = listener.local_addr().map_err(|error| error.to_string())?;
        transport.serve(listener).map_err(|error| error.to_string())?;
        let driver = Driver::new(ours.handle().clone());
        let peer = MemberId(start.peer);
        let ours = Self { raft, peer, outcomes, driver, _ours: ours };
        Ok((ours, format!("{scheme}://{address}")))
    }

    fn lead(&self) {
        let raft = Arc::clone(&self.raft);
        self.driver.lead(Arc::clone(&self.raft.stub), move |message| raft.send(message));
    }
}

impl Transport for Ours {
    type Message = Message;

    fn start(start: Start<'_>, stub: &Arc<Stub<Message>>) -> Result<(Self, String), String> {
        Self::start_with(start, stub, |_| {})
    }

    fn connect(&mut self, url: &str) -> Result<(), String> {
        let url: PeerUrl = url.parse().map_err(|_| format!("invalid URL {url}"))?;
        let transport = &self.raft.transport;
        transport.add_peer(self.peer, &[url]).map_err(|error| error.to_string())?;
        let is_open = |stream: &StreamStats| stream.is_incoming_open && stream.is_outgoing_open;
        let connecting = Instant::now();
        while !transport.peer(self.peer).is_some_and(|peer| peer.streams.iter().all(is_open)) {
            if connecting.elapsed() > CONNECT_TIME_MAX {
                return Err(format!("no streams after {CONNECT_TIME_MAX:?}"));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        self.lead();
        Ok(())
    }

    fn connect_by_requests(&mut self, url: &str) -> Result<(), String> {
        let url: PeerUrl = url.parse().map_err(|_| format!("invalid URL {url}"))?;
        let added = self.raft.transport.add_remote(self.peer, &[url]);
        added.map_err(|error| error.to_string())?;
        self.lead();
        Ok(())
    }

    fn begin(&self) {
        self.driver.begin();
    }

    fn send_snapshot(&self, SendSnapshot { path, index }: SendSnapshot<'_>) -> Result<(), String> {
        let body = File::open(path).and_then(SnapshotBody::file).map_err(|it| it.to_string())?;
        let metadata = SnapshotMetadata { index, term: TERM, ..SnapshotMetadata::default() };
        let message = Message {
            message_type: MessageType::SNAP,
            to: self.peer,
            term: TERM,
            snapshot: Some(Box::new(Snapshot { data: None, metadata })),
            ..Message::default()
        };
        let sent = self.raft.transport.send_snapshot(&message, body);
        sent.map_err(|error| error.to_string())?;
        match self.outcomes.recv() {
            Ok(true) => Ok(()),
            _ => Err("the snapshot is lost".to_owned()),
        }
    }

    fn dropped(&self) -> u64 {
        let lost = self.raft.transport.peer(self.peer).map_or(0, |peer| peer.lost_messages());
        lost + self.raft.refused.load(Ordering::Relaxed)
    }
}
