//! A read that waits for the disk does not stop the other connections of its thread.

use futures_util::future::join_all;
use prost::Message;
use raftwire_bolt::File as Database;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{
    Cluster, Local, decode_pair, listen, range_request, txn_request, watch_request,
};
use raftwire_mvcc::messages::{RangeRequest, Request, TxnResponse, WatchResponse};
use raftwire_storage::disk::{Disk, DiskError, File, OsDisk};
use raftwire_testkit::until;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;
use tonic::Streaming;

/// A disk that has nothing of the database in the page cache.
#[derive(Debug, Default)]
struct ColdDisk {
    disk: OsDisk,
    gate: Arc<Gate>,
}

#[derive(Debug, Default)]
struct Gate {
    /// While this is set, reads hang. The test fails if the named thread reads.
    closed_by: Mutex<Option<ThreadId>>,
    waiting: AtomicUsize,
}

#[derive(Debug)]
struct ColdFile(Box<dyn Database>, Arc<Gate>);

impl Database for ColdFile {
    fn read_cached_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let closed_by = || *self.1.closed_by.lock().unwrap();
        assert_ne!(closed_by(), Some(thread::current().id()), "the thread of the clients reads");
        self.1.waiting.fetch_add(1, SeqCst);
        while closed_by().is_some() {
            thread::park_timeout(Duration::from_millis(1));
        }
        self.1.waiting.fetch_sub(1, SeqCst);
        self.0.read_at(buffer, offset)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.truncate(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

/// Passes methods on to the real disk.
macro_rules! forward {
    ($($name:ident($($path:ident),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($path: &Path),*) -> Result<$result, DiskError> {
            self.disk.$name($($path),*)
        })*
    };
}

impl Disk for ColdDisk {
    fn open_database(&self, path: &Path) -> Result<Box<dyn Database>, DiskError> {
        Ok(Box::new(ColdFile(self.disk.open_database(path)?, self.gate.clone())))
    }

    forward! {
        create(path) -> Box<dyn File>;
        open(path) -> Box<dyn File>;
        open_to_read(path) -> Box<dyn File>;
        list(dir) -> Vec<String>;
        rename(from, to) -> ();
        remove(path) -> ();
        create_dir(path) -> ();
        remove_dir_all(path) -> ();
        sync_dir(path) -> ();
    }
}

/// Opens the gate when it is dropped, so that a failed test ends.
struct Closed(Arc<Gate>);

impl Drop for Closed {
    fn drop(&mut self) {
        *self.0.closed_by.lock().unwrap() = None;
    }
}

/// Starts a member whose values are on the disk, and closes the gate. Returns two clients with their own connections.
async fn start() -> (Arc<ColdDisk>, [Client; 2], Cluster<Local>, Closed) {
    let (mut cluster, disk) = (Cluster::local(1, |_| {}), Arc::new(ColdDisk::default()));
    cluster[1].disk = disk.clone();
    cluster.start_member(1);
    let node = cluster[1].node();
    let address = listen(cluster[1].assemble()).await;
    let (client, other) = (Client::new(&address), Client::new(&address));
    until(|| node.status().leader).await;
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        client.set(key, key.repeat(100_000)).await.unwrap();
    }
    until(|| (node.machine().store().unsaved().0 == 0).then_some(())).await;

    let closed = Closed(disk.gate.clone());
    *disk.gate.closed_by.lock().unwrap() = Some(thread::current().id());
    (disk, [client, other], cluster, closed)
}

#[tokio::test]
async fn other_clients_go_on_while_a_range_a_transaction_and_a_watch_wait_for_the_disk() {
    let (disk, [client, other], _cluster, closed) = start().await;
    let range = RangeRequest { serializable: true, ..range_request("c", "") };
    let txn = client.call::<_, TxnResponse>("KV/Txn", txn_request([Request::Range(range)]));
    let watch = async {
        let mut watch: Streaming<WatchResponse> =
            client.open("Watch/Watch", vec![watch_request("e", 1)]).await;
        assert!(watch.message().await.unwrap().unwrap().created);
        watch.message().await.unwrap().unwrap().events.remove(0).kv
    };
    let meanwhile = async {
        until(|| (disk.gate.waiting.load(SeqCst) >= 3).then_some(())).await;
        assert_eq!(other.range("missing", true).await.unwrap().count, 0);
        drop(closed);
    };
    let (range, txn, event, ()) = tokio::join!(client.range("a", true), txn, watch, meanwhile);
    let value = |pair| decode_pair(&pair).value;
    assert_eq!(value(range.unwrap().kvs.remove(0)), "a".repeat(100_000));
    assert!(txn.unwrap().encoded_len() > 100_000);
    assert_eq!(value(event), "e".repeat(100_000));
}

#[tokio::test]
async fn a_connection_has_few_reads_from_the_disk() {
    let (disk, [client, other], _cluster, closed) = start().await;
    let waiting = || disk.gate.waiting.load(SeqCst);
    let burst = join_all((0..100).map(|_| client.range("a", true)));
    let meanwhile = async {
        until(|| (waiting() >= 8).then_some(())).await;
        // This answer shows that the member has begun the requests before it.
        client.range("missing", true).await.unwrap();
        let opened = async {
            until(|| (waiting() > 8).then_some(())).await;
            assert!(waiting() < 12, "one connection has taken the turns of all");
            drop(closed);
        };
        tokio::join!(other.range("c", true), opened).0.unwrap();
    };
    let (answers, ()) = tokio::join!(burst, meanwhile);
    assert!(answers.into_iter().all(|answer| answer.unwrap().count == 1));
}
