//! What a node may have in production: TLS, a log with fsync, and several workers. All networks get the same.
//!
//! Such a node is alone in its process, so all three are statics.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{OnceLock, mpsc};

use raftwire::tls::{Tls, TlsConfig};
use raftwire_embedded::{Setup, WORKERS};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use crate::node::Outcome;

/// The log begins again at this size, so that a long run does not fill the disk. Nothing reads it.
const LOG_BYTES_MAX: u64 = 64 << 20;

pub(super) static TLS: OnceLock<Tls> = OnceLock::new();
pub(super) static DISK: OnceLock<Disk> = OnceLock::new();
pub(super) static RUNTIME: OnceLock<Runtime> = OnceLock::new();

const HAS_NODE: &str = "this process already has a node";

/// Creates what `setup` asks for.
pub(super) fn start(setup: &Setup) -> Outcome<()> {
    if setup.has_workers {
        let runtime = Builder::new_multi_thread().worker_threads(WORKERS).enable_all().build()?;
        RUNTIME.set(runtime).map_err(|_| HAS_NODE)?;
    }
    let Some(folder) = &setup.folder else { return Ok(()) };
    std::fs::create_dir_all(folder)?;
    if setup.has_tls {
        let tls = Tls::new(TlsConfig::self_signed(folder, &["127.0.0.1"], 1)?)?;
        TLS.set(tls).map_err(|_| HAS_NODE)?;
    }
    let (file, (sender, records)) = (File::create(folder.join("log"))?, mpsc::channel());
    std::thread::spawn(move || {
        if let Err(error) = write_records(&file, &records) {
            eprintln!("cannot write the log: {error}");
        }
    });
    Ok(DISK.set(Disk(sender)).map_err(|_| HAS_NODE)?)
}

/// Returns the URL of a node for raftwire. The other networks keep `http`, and get TLS from their sockets.
pub(super) fn peer_url(url: &str) -> String {
    if TLS.get().is_some() { url.replacen("http:", "https:", 1) } else { url.to_owned() }
}

type Record = (Vec<u8>, oneshot::Sender<()>);

/// The thread that writes the log.
#[derive(Clone)]
pub(super) struct Disk(mpsc::Sender<Record>);

impl Disk {
    /// Begins to write `bytes`. The future ends when they are on the disk.
    pub(super) fn write(&self, bytes: Vec<u8>) -> impl Future<Output = io::Result<()>> + use<> {
        let (done, synced) = oneshot::channel();
        drop(self.0.send((bytes, done)));
        async { synced.await.map_err(|_| io::Error::other("the log has failed")) }
    }
}

/// Writes all records that wait, and syncs them together.
fn write_records(file: &File, records: &mpsc::Receiver<Record>) -> io::Result<()> {
    let mut end = 0;
    for first in records {
        let batch: Vec<Record> = [first].into_iter().chain(records.try_iter()).collect();
        for (bytes, _) in &batch {
            file.write_all_at(bytes, end)?;
            end = (end + bytes.len() as u64) % LOG_BYTES_MAX;
        }
        file.sync_data()?;
        batch.into_iter().for_each(|(_, done)| _ = done.send(()));
    }
    Ok(())
}
