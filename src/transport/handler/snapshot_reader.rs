//! Reads the database that follows a received `MsgSnap`.
//!
//! `snapshots/receive.rs` reads the message before it, and answers the request.

use crate::GroupId;
use crate::http::{Body, BodyError, BodyErrorKind};
use crate::transport::net::body::{BYTES_PER_TIMEOUT_MIN, BodyTimeout, SocketBody};
use crate::transport::net::first::{First, first};
use crate::transport::net::socket::set_read_threshold;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::{BoxSocket, ConnectionError};
use bytes::{Buf, BytesMut};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// How much is read at once while more than twice as much follows. Fewer and larger reads and writes cost less.
const READ_BYTES: usize = 1 << 20;

/// How much has to arrive before the reader wakes up. A peer that sends less in the time of a timeout is too slow.
const READ_THRESHOLD: usize = BYTES_PER_TIMEOUT_MIN as usize;

/// The database of a snapshot, as it arrives from the peer.
///
/// [`MessageHandler::save_snapshot`](crate::transport::MessageHandler::save_snapshot) receives it. The reader
/// returns the end of the file only if the database is complete. If the peer fails, stalls or is removed, or
/// if the transport stops, it returns an error.
pub struct SnapshotReader {
    pub(crate) group: GroupId,
    pub(crate) socket: BoxSocket,
    /// Bytes that were received and not parsed.
    pub(crate) unparsed: BytesMut,
    pub(crate) body: Body,
    /// Bytes of the database that were received and not read.
    pub(crate) piece: BytesMut,
    /// How many bytes of the database may still be read.
    pub(crate) bytes_left_max: u64,
    /// Whether a read has failed at that limit. The error cannot tell, because a handler may wrap or replace it.
    pub(crate) is_too_large: bool,
    /// Whether the socket wakes the reader only for large reads.
    pub(crate) reads_are_large: bool,
    pub(crate) counters: Arc<SnapshotCounters>,
    pub(crate) timeout: BodyTimeout,
    /// The runtime that reads the socket. `None` if the whole database is already in memory.
    pub(crate) runtime: Option<Handle>,
    /// Resolves when nobody waits for the snapshot anymore.
    pub(crate) canceled: oneshot::Receiver<()>,
    pub(crate) installation: Option<JoinHandle<io::Result<()>>>,
}

impl SnapshotReader {
    /// Returns the group of the snapshot. Without [groups](crate::transport::TransportConfig::has_groups) it is 0.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Saves the database as the file `path`, and returns its length. On Unix, only its owner may read it.
    ///
    /// After an error or a crash there is no such file, or still the old one. The file and its directory are
    /// synced to disk. A crash may leave a file behind whose name ends with `.tmp`. etcd names the file
    /// `0000000000000010.snap.db` after the index of the snapshot.
    ///
    /// # Errors
    ///
    /// The database is incomplete, or a file operation failed.
    pub fn save(&mut self, path: &Path) -> io::Result<u64> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".{:016x}.tmp", fastrand::u64(..)));
        let temporary = Temporary(PathBuf::from(temporary));
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.write(true).create_new(true).open(&temporary.0)?;
        let mut bytes = 0;
        loop {
            let piece = self.fill_buf()?;
            if piece.is_empty() {
                break;
            }
            file.write_all(piece)?;
            let len = piece.len();
            self.consume(len);
            bytes += len as u64;
        }
        file.sync_all()?;
        fs::rename(&temporary.0, path)?;
        // Other systems cannot open a directory.
        #[cfg(unix)]
        match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all()?,
            _ => File::open(".")?.sync_all()?,
        }
        Ok(bytes)
    }

    /// Makes the outcome of the snapshot wait for a task. So the handler need not block a thread for it.
    #[doc(hidden)]
    pub fn wait_for(&mut self, installation: JoinHandle<io::Result<()>>) {
        self.installation = Some(installation);
    }

    /// Receives the rest of the database into memory, so that no read has to wait.
    pub(crate) async fn receive_all(&mut self, bytes_max: u64) -> io::Result<()> {
        let Self { socket, unparsed, body, timeout, piece, .. } = self;
        let mut body = SocketBody { socket, unparsed, body, timeout };
        while piece.len() as u64 <= bytes_max {
            if piece.len() as u64 > self.bytes_left_max {
                self.is_too_large = true;
                return Err(too_large());
            }
            let Some(next) = body.next().await.map_err(io_error)? else {
                self.runtime = None;
                return Ok(());
            };
            piece.unsplit(next);
        }
        let text = format!(
            "without threads a database may have {bytes_max} bytes: raise message_bytes_max"
        );
        Err(io::Error::new(io::ErrorKind::FileTooLarge, text))
    }

    /// Reads and drops what is left.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        io::copy(self, &mut io::sink()).map(drop)
    }
}

/// Removes a file when it is dropped, unless the file was renamed.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl BufRead for SnapshotReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.piece.is_empty()
            && let Some(runtime) = &self.runtime
        {
            // Free the buffer, so that the next read can use it again.
            self.piece = BytesMut::new();
            let is_large = self.body.payload_left() > 2 * READ_BYTES as u64;
            if is_large != self.reads_are_large {
                set_read_threshold(&self.socket, if is_large { READ_THRESHOLD } else { 1 });
                self.reads_are_large = is_large;
            }
            if is_large {
                self.unparsed.reserve(READ_BYTES);
            }
            let Self { socket, unparsed, body, timeout, canceled, .. } = self;
            let mut body = SocketBody { socket, unparsed, body, timeout };
            let next = match runtime.block_on(first(canceled, body.next())) {
                First::Left(_) => Err(ConnectionError::Stopped),
                First::Right(next) => next,
            };
            self.piece = next.map_err(io_error)?.unwrap_or_default();
        }
        if self.piece.len() as u64 > self.bytes_left_max {
            self.is_too_large = true;
            return Err(too_large());
        }
        Ok(&self.piece)
    }

    fn consume(&mut self, len: usize) {
        self.counters.add_bytes(len as u64);
        self.piece.advance(len);
        self.bytes_left_max -= len as u64;
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(room)?;
        self.consume(len);
        Ok(len)
    }
}

fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, "the database is larger than this member allows")
}

fn io_error(error: ConnectionError) -> io::Error {
    let kind = match error {
        ConnectionError::Io(error) => return error,
        ConnectionError::SlowBody(_) => io::ErrorKind::TimedOut,
        ConnectionError::Body(BodyError { kind: BodyErrorKind::Truncated, .. }) => {
            io::ErrorKind::UnexpectedEof
        }
        ConnectionError::Stopped => io::ErrorKind::ConnectionAborted,
        _ => io::ErrorKind::InvalidData,
    };
    io::Error::new(kind, error)
}

impl fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader").finish_non_exhaustive()
    }
}
