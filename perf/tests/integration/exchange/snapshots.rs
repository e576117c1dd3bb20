//! Sends a database of 1 GiB from our transport to etcd's own rafthttp, and back, over loopback.

use super::member::{CLUSTER, ETCDS, OURS};
use super::rafthttp::Rafthttp;
use super::secure::Security;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType, Snapshot, SnapshotMetadata};
use raftwire::transport::{
    Driver, Event, MessageHandler, PeerUrl, SnapshotBody, SnapshotReader, Transport,
    TransportConfig,
};
use raftwire_testkit::process::folder_in;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

const PIECE_BYTES: usize = 1 << 20;
const PIECES: u32 = 1024;

/// The limit for each transfer.
const PATIENCE: Duration = Duration::from_secs(120);

/// Saves databases as etcd does.
struct Inbox {
    folder: PathBuf,
    /// Gets a line of text for each sent snapshot that succeeds or fails, and for each received message.
    events: Sender<String>,
}

impl MessageHandler<Message> for Inbox {
    fn message(&self, _: MemberId, message: Message) {
        let _ = self.events.send(format!("received {:?}", message.message_type));
    }

    fn save_snapshot(
        &self,
        _: MemberId,
        message: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        let index = message.snapshot.as_ref().unwrap().metadata.index;
        database.save(&saved(&self.folder, index)).map(drop)
    }

    fn event(&self, event: &Event<'_>) {
        if let Event::SnapshotWritten { .. } | Event::SnapshotLost { .. } = event {
            let _ = self.events.send(event.to_string());
        }
    }
}

fn saved(folder: &Path, index: u64) -> PathBuf {
    folder.join(format!("{index:016x}.snap.db"))
}

fn digest_of(path: &Path) -> String {
    let (mut file, mut hash) = (File::open(path).unwrap(), Sha256::new());
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match file.read(&mut piece).unwrap() {
            0 => return const_hex::encode(hash.finalize()),
            len => hash.update(&piece[..len]),
        }
    }
}

#[test]
#[ignore = "needs etcd's programs; run `.ci/run interop`"]
fn a_database_arrives_unchanged_in_both_directions() {
    // A tmpfs, if there is one.
    let memory = Path::new("/dev/shm");
    let folder = folder_in(if memory.is_dir() { memory.into() } else { std::env::temp_dir() });
    let path = folder.path().join("database");
    let mut file = File::create(&path).unwrap();
    let mut piece: Vec<u8> = (0..251).cycle().take(PIECE_BYTES).collect();
    for number in 0..PIECES {
        piece[..4].copy_from_slice(&number.to_be_bytes());
        file.write_all(&piece).unwrap();
    }
    let digest = digest_of(&path);

    let ways =
        ["3.6", "3.7"].into_iter().flat_map(|release| Security::each().map(|it| (release, it)));
    for (release, security) in ways {
        let driver = Driver::start().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if security.ours.is_some() { "https" } else { "http" };
        let url: PeerUrl =
            format!("{scheme}://{}", listener.local_addr().unwrap()).parse().unwrap();
        let (events, received) = channel();
        let inbox = Arc::new(Inbox { folder: folder.path().to_owned(), events });
        let mut config = TransportConfig::new(OURS, CLUSTER);
        config.tls = security.ours;
        let transport = Transport::new(config).unwrap();
        transport.start(inbox, driver.handle()).unwrap();
        transport.serve(listener).unwrap();
        let settings = json!({"snapshots": folder.path(), "tls": security.etcds});
        let mut etcd = Rafthttp::start(settings, release);
        transport.add_peer(ETCDS, &[etcd.url.clone()]).unwrap();
        etcd.connect(&url);

        let metadata = SnapshotMetadata { index: 16, term: 5, ..SnapshotMetadata::default() };
        let message = Message {
            message_type: MessageType::SNAP,
            from: OURS,
            to: ETCDS,
            term: 5,
            snapshot: Some(Box::new(Snapshot { data: None, metadata })),
            ..Message::default()
        };
        let body = SnapshotBody::file(File::open(&path).unwrap()).unwrap();
        transport.send_snapshot(&message, body).unwrap();
        assert_eq!(received.recv_timeout(PATIENCE).unwrap(), "wrote a snapshot to 2");
        assert_eq!(digest_of(&saved(folder.path(), 16)), digest, "to etcd {release}");

        etcd.ask(&json!({"op": "snapshot", "path": path, "index": 17}));
        assert_eq!(received.recv_timeout(PATIENCE).unwrap(), "received MsgSnap");
        assert_eq!(digest_of(&saved(folder.path(), 17)), digest, "from etcd {release}");

        for index in [16, 17] {
            fs::remove_file(saved(folder.path(), index)).unwrap();
        }
        driver.handle().block_on(transport.stop());
        etcd.stop();
    }
}
