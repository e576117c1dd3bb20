//! What a node has in production: TLS, and a log with fsync. All networks get the same.
//!
//! Such a node is alone in its process, so both are statics.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{OnceLock, mpsc};

use raftwire::tls::{Tls, TlsConfig};
use tokio::sync::oneshot;

use crate::node::Outcome;

/// The log begins again at this size, so that a long run does not fill the disk. Nothing reads it.
const LOG_BYTES_MAX: u64 = 64 << 20;

pub(super) static TLS: OnceLock<Tls> = OnceLock::new();
pub(super) static DISK: OnceLock<Disk> = OnceLock::new();

/// Creates a certificate and a log in `folder`.
pub(super) fn start(folder: &Path) -> Outcome<()> {
    let tls = Tls::new(TlsConfig::self_signed(folder, &["127.0.0.1"], 1)?)?;
    let (file, (sender, records)) = (File::create(folder.join("log"))?, mpsc::channel());
    std::thread::spawn(move || {
        if let Err(error) = write_records(&file, &records) {
            eprintln!("cannot write the log: {error}");
        }
    });
    let are_set = TLS.set(tls).is_ok() && DISK.set(Disk(sender)).is_ok();
    Ok(are_set.then_some(()).ok_or("this process already has a node")?)
}

/// Returns the URL of a node for raftwire. The other networks keep `http`, and get TLS from their sockets.
pub(super) fn peer_url(url: &str) -> String {
    if TLS.get().is_some() { url.replacen("http:", "https:", 1) } else { url.to_owned() }
}

type Record = (Vec<u8>, oneshot::Sender<()>);

/// The thread that writes the log.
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
