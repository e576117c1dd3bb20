//! The database that is sent with a `MsgSnap`.
//!
//! The transport does not look into it. `send/snapshot` reads and sends it.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::pin::Pin;
use std::time::SystemTime;
use tokio::io::AsyncRead;

/// The database that [`send_snapshot`](crate::transport::Transport::send_snapshot) sends after the `MsgSnap`.
///
/// Its reader may take any time. But a snapshot that is not sent
/// [in parts](crate::transport::SnapshotLimits) may pause only for the peer's read timeout once it has begun.
pub struct SnapshotBody {
    pub(crate) source: Source,
    /// The exact length, if it is known.
    pub(crate) bytes: Option<u64>,
}

pub(crate) enum Source {
    /// The kernel can send a file without copying it to this process.
    File(UnchangedFile),
    Reader(Box<dyn Read + Send>),
    Async(Pin<Box<dyn AsyncRead + Send>>),
    Later(Pin<Box<dyn Future<Output = io::Result<SnapshotBody>> + Send>>),
}

impl SnapshotBody {
    /// Sends what `reader` returns, which must be exactly `bytes` long.
    ///
    /// If the reader fails or returns more or fewer bytes, the snapshot is lost and the peer discards it. The
    /// reader runs on its own thread and may block, unless [`uses_threads`](crate::transport::SnapshotLimits::uses_threads) is off.
    pub fn new(reader: impl Read + Send + 'static, bytes: u64) -> Self {
        Self { source: Source::Reader(Box::new(reader)), bytes: Some(bytes) }
    }

    /// Sends what `reader` returns until its end, for a body whose length is not known in advance.
    ///
    /// If the reader returns an error, the snapshot is lost and the peer discards it.
    pub fn until_end(reader: impl Read + Send + 'static) -> Self {
        Self { source: Source::Reader(Box::new(reader)), bytes: None }
    }

    /// Sends what an asynchronous `reader` returns, which must be exactly `bytes` long if that is given.
    ///
    /// The reader runs on the transport's task and must not block. It may wait for a task or a timer, also if
    /// [`uses_threads`](crate::transport::SnapshotLimits::uses_threads) is off.
    pub fn from_async(reader: impl AsyncRead + Send + 'static, bytes: Option<u64>) -> Self {
        Self { source: Source::Async(Box::pin(reader)), bytes }
    }

    /// Sends the body that `build` returns. The transport polls `build` only once the peer can take the snapshot.
    #[doc(hidden)]
    pub fn later(build: impl Future<Output = io::Result<Self>> + Send + 'static) -> Self {
        Self { source: Source::Later(Box::pin(build)), bytes: None }
    }

    /// Sends no database, because the message contains the whole snapshot.
    #[must_use]
    pub fn empty() -> Self {
        Self::new(io::empty(), 0)
    }

    /// Sends a file from its current position to its end.
    ///
    /// Over TCP the kernel copies it to the socket, unless the snapshot has a [rate](crate::transport::SnapshotLimits::bytes_per_second)
    /// or is sent [in parts](crate::transport::SnapshotLimits).
    ///
    /// If the time of its last change shows that the file was written meanwhile, the snapshot is lost and the peer discards it.
    /// If the kernel sends the file, this check misses a write while the last few MiB are in the socket.
    ///
    /// # Errors
    ///
    /// Fails if the system does not tell the length, the time or the position.
    pub fn file(mut file: File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        let bytes = metadata.len().saturating_sub(file.stream_position()?);
        let file = UnchangedFile { file, modified: metadata.modified()? };
        Ok(Self { source: Source::File(file), bytes: Some(bytes) })
    }
}

impl fmt::Debug for SnapshotBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotBody").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

/// A file that fails at its end if it was written meanwhile. The peer would get a mix of two states.
pub(crate) struct UnchangedFile {
    pub(crate) file: File,
    modified: SystemTime,
}

impl Read for UnchangedFile {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        match self.file.read(room)? {
            0 if self.file.metadata()?.modified()? != self.modified => {
                Err(io::Error::other("the file has changed while it was sent: send a copy of it"))
            }
            len => Ok(len),
        }
    }
}
